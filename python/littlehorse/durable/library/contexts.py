"""Replaces the context managers of `contextlib` and `decimal`."""

from __future__ import annotations

import abc
import decimal
import functools
import sys
from typing import Any

from littlehorse.durable.machine.runtime import entered, leaving


class _GeneratorContext:
    def __init__(self, function: Any, args: Any, kwargs: Any) -> None:
        self.gen, self._call = function(*args, **kwargs), (function, args, kwargs)

    def _is_suppressed(self, error: BaseException, raised: BaseException, stop: type) -> bool:
        """Returns whether the generator, which ended with `raised`, has suppressed `error`. Raises any other error."""
        if isinstance(raised, stop):
            return raised is not error
        if raised is error or (isinstance(error, (StopIteration, stop)) and raised.__cause__ is error):
            return False
        raise raised


class _Context(_GeneratorContext):
    def __enter__(self) -> Any:
        try:
            return next(self.gen)
        except StopIteration:
            raise RuntimeError("generator didn't yield") from None

    def __exit__(self, cls: Any, error: Any, traceback: Any) -> bool:
        error = cls() if error is None and cls is not None else error
        try:
            next(self.gen) if error is None else self.gen.throw(error)
        except BaseException as raised:
            return self._is_suppressed(error, raised, StopIteration) and error is not None
        self.gen.close()
        raise RuntimeError("generator didn't stop" + " after throw()" * (error is not None))

    def __call__(self, function: Any) -> Any:
        @functools.wraps(function)
        def inner(*args: Any, **kwargs: Any) -> Any:
            with _Context(*self._call):
                return function(*args, **kwargs)

        return inner


class AsyncContextDecorator:
    def _recreate_cm(self) -> Any:
        return self

    def __call__(self, function: Any) -> Any:
        @functools.wraps(function)
        async def inner(*args: Any, **kwargs: Any) -> Any:
            async with self._recreate_cm():
                return await function(*args, **kwargs)

        return inner


class _AsyncContext(_GeneratorContext, AsyncContextDecorator):
    async def __aenter__(self) -> Any:
        try:
            return await self.gen.__anext__()
        except StopAsyncIteration:
            raise RuntimeError("generator didn't yield") from None

    async def __aexit__(self, cls: Any, error: Any, traceback: Any) -> bool:
        error = cls() if error is None and cls is not None else error
        try:
            await (self.gen.__anext__() if error is None else self.gen.athrow(error))
        except BaseException as raised:
            return self._is_suppressed(error, raised, StopAsyncIteration) and error is not None
        await self.gen.aclose()
        raise RuntimeError("generator didn't stop" + " after athrow()" * (error is not None))

    def _recreate_cm(self) -> Any:
        return _AsyncContext(*self._call)


def contextmanager(function: Any) -> Any:
    return functools.wraps(function)(lambda *args, **kwargs: _Context(function, args, kwargs))


def asynccontextmanager(function: Any) -> Any:
    return functools.wraps(function)(lambda *args, **kwargs: _AsyncContext(function, args, kwargs))


class AbstractAsyncContextManager(abc.ABC):
    __slots__ = ()

    def __class_getitem__(cls, item: Any) -> Any:
        return cls

    async def __aenter__(self) -> Any:
        return self

    @abc.abstractmethod
    async def __aexit__(self, *error: Any) -> Any:
        return None

    @classmethod
    def __subclasshook__(cls, other: type) -> Any:
        has_methods = getattr(other, "__aenter__", None) and getattr(other, "__aexit__", None)
        return bool(has_methods) if cls is AbstractAsyncContextManager else NotImplemented


class nullcontext:
    def __init__(self, enter_result: Any = None) -> None:
        self.enter_result = enter_result

    def __enter__(self) -> Any:
        return self.enter_result

    def __exit__(self, *error: Any) -> None:
        return None

    async def __aenter__(self) -> Any:
        return self.enter_result

    async def __aexit__(self, *error: Any) -> None:
        return None


class aclosing:
    def __init__(self, thing: Any) -> None:
        self.thing = thing

    async def __aenter__(self) -> Any:
        return self.thing

    async def __aexit__(self, *error: Any) -> None:
        await self.thing.aclose()


class localcontext:
    def __init__(self, ctx: decimal.Context | None = None, **fields: Any) -> None:
        self._context = (ctx or decimal.getcontext()).copy()
        for name, value in fields.items():
            setattr(self._context, name, value)

    def __enter__(self) -> decimal.Context:
        self._before = decimal.getcontext()
        decimal.setcontext(self._context)
        return self._context

    def __exit__(self, *error: Any) -> None:
        decimal.setcontext(self._before)


class _Stack:
    def __init__(self) -> None:
        self._exits: list[tuple[bool, Any]] = []
        """The exit functions, each after a flag that says whether its result must be awaited."""

    def pop_all(self) -> Any:
        other = type(self)()
        other._exits, self._exits = self._exits, []
        return other

    def push(self, exit: Any) -> Any:
        self._exits.append((False, getattr(exit, "__exit__", exit)))
        return exit

    def enter_context(self, cm: Any) -> Any:
        if not (hasattr(type(cm), "__enter__") and hasattr(type(cm), "__exit__")):
            raise TypeError(
                f"'{type(cm).__module__}.{type(cm).__qualname__}' object does not support the context manager protocol"
            )
        result = cm.__enter__()
        self._exits.append((False, entered(cm.__exit__)))
        return result

    def callback(self, callback: Any, /, *args: Any, **kwds: Any) -> Any:
        def call(*_: Any) -> None:
            callback(*args, **kwds)

        self._exits.append((False, call))
        return callback


def _details(error: BaseException | None) -> tuple[Any, Any, Any]:
    return (None, None, None) if error is None else (type(error), error, error.__traceback__)


def _chained(raised: BaseException, current: BaseException | None, outer: BaseException | None) -> BaseException:
    """Gives the exception of an exit function the context that nested `with` statements would give it."""
    link = raised
    while link.__context__ is not None and link.__context__ is not current and link.__context__ is not outer:
        link = link.__context__
    if raised is not current and link.__context__ is outer:
        link.__context__ = current
    return raised


def _finish(first: BaseException | None, last: BaseException | None) -> bool:
    if last is None or last is first:
        return last is not first
    context = last.__context__
    try:
        raise last
    finally:
        last.__context__ = context


class ExitStack(_Stack):
    def __enter__(self) -> Any:
        return self

    def __exit__(self, cls: Any, error: Any, traceback: Any) -> bool:
        current, outer = error, sys.exception()
        while self._exits:
            try:
                current = None if leaving(self._exits.pop()[1])(*_details(current)) else current
            except BaseException as raised:
                current = _chained(raised, current, outer)
        return _finish(error, current)

    def close(self) -> None:
        self.__exit__(None, None, None)


class AsyncExitStack(_Stack):
    async def __aenter__(self) -> Any:
        return self

    async def enter_async_context(self, cm: Any) -> Any:
        if not (hasattr(type(cm), "__aenter__") and hasattr(type(cm), "__aexit__")):
            name = f"{type(cm).__module__}.{type(cm).__qualname__}"
            raise TypeError(f"'{name}' object does not support the asynchronous context manager protocol")
        result = await cm.__aenter__()
        self._exits.append((True, cm.__aexit__))
        return result

    def push_async_exit(self, exit: Any) -> Any:
        self._exits.append((True, getattr(exit, "__aexit__", exit)))
        return exit

    def push_async_callback(self, callback: Any, /, *args: Any, **kwds: Any) -> Any:
        async def call(*_: Any) -> None:
            await callback(*args, **kwds)

        self._exits.append((True, call))
        return callback

    async def __aexit__(self, cls: Any, error: Any, traceback: Any) -> bool:
        current, outer = error, sys.exception()
        while self._exits:
            is_async, exit = self._exits.pop()
            try:
                answer = leaving(exit)(*_details(current))
                current = None if (await answer if is_async else answer) else current
            except BaseException as raised:
                current = _chained(raised, current, outer)
        return _finish(error, current)

    async def aclose(self) -> None:
        await self.__aexit__(None, None, None)
