"""Executes lowered asynchronous generators."""

from __future__ import annotations

from typing import Any, Self

from littlehorse.durable.machine.frames import Frame, Resumable, as_exception
from littlehorse.durable.machine.scope import scope
from littlehorse.durable.machine.tracking import touch


class AsyncGenerator(Frame):
    """The call of a lowered `async def` with `yield`."""

    __slots__ = ()
    noun = "async generator"

    def __aiter__(self) -> Self:
        return self

    def __anext__(self) -> Advance:
        return Advance(self, None, None)

    def asend(self, value: Any) -> Advance:
        """Returns an awaitable that continues with a value."""
        return Advance(self, value, None)

    def athrow(self, error: Any, value: Any = None, traceback: Any = None) -> Advance:
        """Returns an awaitable that continues with an exception."""
        return Advance(self, None, as_exception(error, value))

    def aclose(self) -> Advance:
        """Returns an awaitable that runs the `finally` blocks."""
        return Advance(self, None, GeneratorExit(), is_closing=True)


class Advance(Resumable):
    """The awaitable that `__anext__`, `asend`, `athrow` and `aclose` return. It runs the generator to its next `yield`.

    `first` has the value or the exception that the generator gets when this object is first resumed, and is None
    afterwards.
    """

    __slots__ = ("first", "generator", "is_closing")

    def __init__(
        self, generator: AsyncGenerator, value: Any, error: BaseException | None, is_closing: bool = False
    ) -> None:
        self.generator, self.is_closing = generator, is_closing
        self.first: tuple[Any, BaseException | None] | None = (value, error)

    def resume(self, value: Any, error: BaseException | None) -> tuple[str, Any]:
        """As `Frame.resume`."""
        generator = self.generator
        if (first := touch(touch(self).first)) is not None:
            if generator.inner is not None or generator.is_running:
                method = "aclose" if self.is_closing else "anext"
                raise RuntimeError(f"{method}(): asynchronous generator is already running")
            if generator.pc is None and first[1] is not None:
                return "return", None
            self.first, value, error = None, first[0], error or first[1]
        try:
            kind, out = generator.resume(value, error)
        except GeneratorExit:
            if not self.is_closing:
                raise
            kind, out = "return", None
        finally:
            scope.loop.set_neglected(generator, bool(generator.blocks) and not self.is_closing)
        if kind == "await":
            return kind, out
        if self.is_closing and kind == "yield":
            raise RuntimeError("async generator ignored GeneratorExit")
        if kind == "return" and not self.is_closing:
            raise StopAsyncIteration
        return "return", out
