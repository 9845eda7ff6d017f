"""Executes lowered coroutines and generators.

A lowered function returns a frame, whose `step` executes the block with the number `pc` and returns an action:

| Action | Meaning |
|---|---|
| `("jump", pc, depth)` | continues at a block, after leaving all but `depth` of the open `try` statements |
| `("await", value, pc)`, `("yieldfrom", value, pc)`, `("yield", value, pc)` | suspends; the block gets the result |
| `("return", value)`, `("raise", error)` | ends the function, after leaving all `try` statements |

The variables are the cells of `step`. So a suspended call is only a number, some cells and a list of open `try`
statements, all of which a run can store. `format/README.md` shows the blocks of a small workflow.

`Frame.resume` collects the frames that await each other in a stack, and `_run` executes that stack. In each round,
`Frame._advance` gets an action from the innermost frame. For a wait, `_run` sets that frame's `inner`. For a jump, a
return or an exception, `Frame._unwind` finds the `except` or `finally` clause that must run, or ends the frame.

A *block* is a numbered part of a lowered function, but the attribute `blocks` lists open `try` statements. A *handler*
is an `except` or `finally` clause here, and never the handler of an event.
"""

from __future__ import annotations

import gc
import inspect
import sys
from collections import abc
from types import CellType, CoroutineType, FunctionType, GeneratorType
from typing import Any, NoReturn, Self

from littlehorse._text.forgotten_awaits import task_line
from littlehorse._values.classes import is_installed
from littlehorse.durable.machine.catchers import could_handle_cancellation
from littlehorse.durable.machine.scope import Fault, ScopeState, scope
from littlehorse.durable.machine.starts import note_failure
from littlehorse.durable.machine.tracking import Tracked, touch
from littlehorse.durable.machine.unstarted import LazyCall, note_unchecked_call

Action = tuple[Any, ...]


class Frame(Tracked):
    """One call of a lowered function.

    `pc` is the number of the next block, and None once the call has ended. `inner` is the awaitable or the iterator
    that the frame waits for. `is_awaiting` says whether its latest suspension was an `await`, as opposed to a `yield`
    or `yield from`. `is_running` is set while the frame is in the stack of a call of `resume`.

    `blocks` is the stack of its open `try` statements, outermost first:

    * `("except", pc)` and `("finally", pc)` mean that the frame is in the body of a `try` whose handler begins at `pc`.
    * `("interrupted", action)` means that a handler is running. `action` is the jump, return or exception that has led
      into the handler, and that may continue after it.
    """

    __slots__ = ("blocks", "inner", "is_awaiting", "is_running", "pc", "step")
    noun = "coroutine"

    def __init__(self, step: FunctionType) -> None:
        self.step = step
        self.pc: int | None = 0
        self.blocks: tuple[tuple[str, Any], ...] = ()
        self.inner: Any = None
        self.is_awaiting = self.is_running = False

    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        # CPython's own messages, such as that of an AttributeError, have the name of the class.
        cls.__name__ = cls.noun.replace(" ", "_")  # type: ignore[method-assign, assignment]

    def __repr__(self) -> str:
        return f"<{self.noun} object {self.step.__code__.co_qualname} at {id(self):#x}>"

    @property
    def __name__(self) -> str:
        return self.step.__code__.co_name

    def cells(self) -> dict[str, CellType]:
        """Returns the cells of the local variables by their names."""
        return dict(zip(self.step.__code__.co_freevars, self.step.__closure__ or (), strict=True))

    def pin(self, name: str) -> None:
        """Counts an assignment to a variable, and restores the variable's correction if this assignment overwrote it.

        A rescue repeats the activation that has failed. If an operator has corrected `total`, the statement
        `total = ...` would compute the wrong value again. So the request says how often the failed activation assigned
        `total`, and the last of these assignments is replaced by the corrected value.
        """
        current = scope.current
        assignments = current.assignments
        count = assignments[name] = assignments.get(name, 0) + 1
        if (name, count) in current.pinned:
            self.cells()[name].cell_contents = current.pinned[name, count]

    def resumed_action(self) -> Action:
        """Ends a handler, and returns the action that it has interrupted."""
        action: Action = self.blocks[-1][1]
        self.blocks = self.blocks[:-1]
        _count_handlers(scope.current, -1)
        return action

    def resume(self, value: Any, error: BaseException | None) -> tuple[str, Any]:
        """Runs until the next suspension, and returns its kind ("await", "yield" or "return") and its value.

        The frame continues with `value`, or with `error` raised where it waits. If it awaits other frames, they are
        collected in a stack, and the innermost frame runs first.
        """
        current = scope.current
        if self.is_running:
            raise ValueError(f"{self.noun} already executing")
        if self.pc is None:
            if self.noun == "coroutine" and not isinstance(error, GeneratorExit):
                raise RuntimeError("cannot reuse already awaited coroutine")
            return ("return", None) if error is None else throw(error)
        if self.pc == 0 and value is not None:
            raise TypeError(f"can't send non-None value to a just-started {self.noun}")
        # GeneratorExit is raised in this frame itself, after `_send` has closed the awaited frames.
        is_closing = error is not None and isinstance(error, GeneratorExit)
        stack = [self._entered()]
        while isinstance(inner := stack[-1].inner, _Delegate) and not is_closing:
            stack.append(inner._entered())
        # An innermost frame without `inner` has stopped at a `yield`, or has not begun. The task leaves the running
        # handlers at such a stop (see the end of this method), and enters them again here.
        if (inner is None or is_closing) and (self.blocks or len(stack) > 1):
            _count_open_handlers(current, stack, 1)
        if self.inner is None:
            current.begun.add(id(self))
            current.unstarted.pop(id(self), None)  # the record would keep its variables alive after its end
        stacks = current.stacks
        stacks.append(stack)
        try:
            suspension = _run(current, stack, value, error)
        finally:
            stacks.pop()
            for frame in stack:
                frame.is_running = False
        if stack[-1].inner is None and (self.blocks or len(stack) > 1):
            _count_open_handlers(current, stack, -1)
        return suspension

    def _entered(self) -> Frame:
        """Marks the frame as running, and records that it and its parts may change. Returns the frame."""
        touch(self).is_running = True
        touch(self.blocks)
        touch(self.inner)
        touch(self.step)
        return self

    def _advance(self, current: ScopeState, value: Any, error: BaseException | None, is_in_handler: bool) -> Action:
        """Resumes `inner` with a value or an error, executes the blocks that follow, and returns the next action.

        The action is `("suspended", value)` if `inner` is still waiting. A jump that leaves no `try` statement is
        followed here, which saves a return to `_run`. That is not done inside a handler, because any block may end the
        handler, and `_run` must then change the exception that is being handled.
        """
        if (inner := self.inner) is not None:
            self.inner = None
            try:
                if isinstance(inner, Resumable) and (error is None or not isinstance(error, GeneratorExit)):
                    kind, value = inner.resume(value, error)
                else:
                    kind, value = "await", _send(inner, value, error)
            except StopIteration as stop:
                value, error = stop.value, None
            except BaseException as raised:
                error = raised.with_traceback(_without_machine(raised))
            else:
                if kind != "return":
                    self.inner = inner
                    return "suspended", value
                error = None
        if error is not None:
            host = getattr(scope, "host", None)
            if host is None:
                return "raise", error.with_traceback(None)
            host.on_interrupted(self, is_own_error=False)
            return "raise", error.with_traceback(host.traceback(self.step.__code__, self.pc or 0, error.__traceback__))
        step = self.step
        try:
            action: Action = step(self, value)
            while action[0] == "jump" and len(self.blocks) <= action[2] and not is_in_handler and current.fault is None:
                self.pc = action[1]
                action = step(self, None)
        except BaseException as raised:
            if isinstance(raised, Exception):
                current.raised[current.task] = raised
                if isinstance(raised, NameError) and current.task is not None:
                    current.host.on_unbound(raised.with_traceback(_without_machine(raised)))
                # A `raise` in a handler excuses nothing: the handler may have made calls that undo something.
                if not is_in_handler and current.task is not None:
                    current.host.on_interrupted(self, is_own_error=True)
            return "raise", self._as_in_cpython(raised.with_traceback(_without_machine(raised)))
        return action

    def _unwind(self, current: ScopeState, action: Action) -> bool:
        """Leaves `try` statements for a jump, a return or an exception. Returns False if that ends the frame.

        It stops at the first statement whose handler must run, sets `pc` to that handler, and keeps the action in
        `blocks` until the handler ends.
        """
        while len(self.blocks) > (action[2] if action[0] == "jump" else 0):
            kind, label = self.blocks[-1]
            self.blocks = self.blocks[:-1]
            if kind == "except" and action[0] != "raise":
                action = self._cancellation_for(current, label) or action
            if kind == "finally" or (kind == "except" and action[0] == "raise"):
                self.blocks += (("interrupted", action),)
                self.pc = label
                _count_handlers(current, 1)
                return True
            if kind == "interrupted":
                _count_handlers(current, -1)
        self.pc = action[1] if action[0] == "jump" else None
        return self.pc is not None

    def _cancellation_for(self, current: ScopeState, handler: int) -> Action | None:
        """Returns an action that raises the task's postponed cancellation, if the handler could catch it; else None.

        The frame is about to leave the `try` statement of that handler, which would then miss the cancellation.
        `catchers.py` has an example (03/E-2901).
        """
        task = current.task
        # A `deferral` of 0 means that a cancellation is postponed, and that the task is not in a cleanup.
        if task is None or task.deferral != 0 or not could_handle_cancellation(self, handler):
            return None
        task.deferral = None
        return "raise", task.cancelled_error()

    def _as_in_cpython(self, error: BaseException) -> BaseException:
        """Converts the NameError for an unassigned local variable to the UnboundLocalError that CPython would raise.

        Lowering has made the locals free variables of `step`, for which CPython raises NameError instead.
        """
        frames = error.__traceback__
        if type(error) is not NameError or error.name not in self.cells() or frames is None or frames.tb_next:
            return error
        local = UnboundLocalError(
            f"cannot access local variable '{error.name}' where it is not associated with a value"
        )
        local.__context__ = error.__context__
        return local.with_traceback(frames)


# A class statement or `setattr` would take this property for the name of the class, so it goes straight into the dict
# behind `vars`. With a `__getattr__` instead, CPython would read every attribute of a frame on its slow path.
gc.get_referents(vars(Frame))[0]["__qualname__"] = property(lambda self: self.step.__code__.co_qualname)


def _count_handlers(current: ScopeState, change: int) -> None:
    """Records that the current task enters or leaves an `except` or `finally` block.

    The count matters only for a postponed cancellation, which must not interrupt such a cleanup: see `Task.deferral`.
    """
    if (task := current.task) is not None and (task.deferral is not None or current.new_handlers is not None):
        task.count_handlers(change)


def _count_open_handlers(current: ScopeState, stack: list[Frame], sign: int) -> None:
    """Records that the current task enters (`sign` is 1) or leaves (-1) all running handlers of some frames.

    A generator may `yield` inside a handler. The task is outside that handler until it resumes the generator.
    """
    if (task := current.task) is not None and (task.deferral is not None or current.new_handlers is not None):
        _count_handlers(current, sign * sum(kind == "interrupted" for frame in stack for kind, _ in frame.blocks))


def _without_machine(error: BaseException) -> Any:
    """Returns the traceback of an exception without its leading entries from this package."""
    frames = error.__traceback__
    while frames is not None and frames.tb_frame.f_globals.get("__package__") == __package__:
        frames = frames.tb_next
    return frames


def _send(inner: Any, value: Any, error: BaseException | None) -> Any:
    """Passes a value or an error to an iterator as `yield from` does, and returns what the iterator yields next."""
    if error is None:
        return next(inner) if value is None and hasattr(inner, "__next__") else inner.send(value)
    if isinstance(error, GeneratorExit):
        # `tuple` serves as a function that does nothing, for an iterator without `close`.
        getattr(inner, "close", tuple)()
    elif hasattr(inner, "throw"):
        return inner.throw(error)
    raise error


def _handled(stack: list[Frame]) -> BaseException | None:
    """Returns the exception of the innermost running handler."""
    handled: BaseException | None = None
    for frame in stack:
        for kind, action in frame.blocks:
            if kind == "interrupted" and action[0] == "raise":
                handled = action[1]
    return handled


def _advance_in_handler(frame: Frame, handled: BaseException, value: Any, error: BaseException | None) -> Action:
    """Advances a frame inside a real `except` block for `handled`.

    CPython then treats `handled` as the current exception, so a bare `raise`, `sys.exception()` and `__context__` work
    as in the original function.
    """
    before = handled.__traceback__, handled.__context__
    try:
        raise handled
    except BaseException:
        handled.__traceback__, handled.__context__ = before
        return frame._advance(scope.current, value, error, True)


def _run(current: ScopeState, stack: list[Frame], value: Any, error: BaseException | None) -> tuple[str, Any]:
    """Executes a stack of frames, each of which awaits the next, until it is suspended or its first frame ends.

    An awaited frame is pushed onto the stack instead of being called, so deep chains of `await` need no recursion. The
    result is that of `Frame.resume`.
    """
    while True:
        frame = stack[-1]
        handled = _handled(stack) if frame.blocks or len(stack) > 1 else None
        if handled is None:
            action = frame._advance(current, value, error, False)
        else:
            action = _advance_in_handler(frame, handled, value, error)
        kind = action[0]
        value = error = None
        if (fault := current.fault) is not None:
            if current.task is None or (cancellation := current.host.cancellation_for(fault)) is None:
                raise fault
            frame.inner = None
            kind, action = "raise", ("raise", cancellation)
        if kind == "suspended":
            return "await" if stack[0].is_awaiting else "yield", action[1]
        if kind == "await" and isinstance(action[1], Resumable):  # such as the call of a task
            frame.pc = action[2]
            frame.is_awaiting = True
            frame.inner = action[1]
        elif kind in ("await", "yieldfrom"):
            error = _delegate(stack, action)
        elif kind == "yield":
            frame.pc = action[2]
            frame.is_awaiting = False
            return "await" if stack[0].is_awaiting else "yield", action[1]
        elif not frame._unwind(current, action):
            if kind == "return":
                value = action[1]
            else:
                error = _leaving(frame, action[1])
                note_failure(error)
            if len(stack) == 1:
                return ("return", value) if error is None else throw(error)
            stack.pop().is_running = False
            stack[-1].inner = None


def _delegate(stack: list[Frame], action: Action) -> BaseException | None:
    """Makes the innermost frame wait for the operand of `await` or `yield from`.

    If the operand is a frame too, it is pushed onto the stack. Returns the exception to raise in the waiting frame if
    the operand cannot be awaited or iterated, and otherwise None.
    """
    kind, operand, pc = action
    frame = stack[-1]
    frame.pc = pc
    frame.is_awaiting = kind == "await"
    try:
        frame.inner = awaitable(operand) if frame.is_awaiting else iter(operand)
        if len(stack) > sys.getrecursionlimit():
            raise RecursionError("maximum recursion depth exceeded")
    except BaseException as error:
        frame.inner = None
        return error.with_traceback(None)
    while isinstance(inner := stack[-1].inner, _Delegate) and inner.pc is not None and not inner.is_running:
        stack.append(inner._entered())
        current = scope.current
        current.begun.add(id(inner))
        current.unstarted.pop(id(inner), None)
    return None


def _leaving(frame: Frame, error: BaseException) -> BaseException:
    """Returns the exception with which a frame ends. As PEP 479 demands, a StopIteration becomes a RuntimeError."""
    ends = (StopIteration, StopAsyncIteration) if frame.noun == "async generator" else StopIteration
    if not isinstance(error, ends):
        return error
    replaced = RuntimeError(f"{frame.noun} raised {type(error).__name__}")
    replaced.__cause__ = replaced.__context__ = error
    return replaced


def throw(error: BaseException) -> NoReturn:
    """Raises an existing exception again, without letting Python replace its `__context__`."""
    context = error.__context__
    try:
        raise error
    finally:
        error.__context__ = context or error.__context__


def _is_call_of_mock(coroutine: CoroutineType[Any, Any, Any]) -> bool:
    """Returns whether a coroutine comes from an `AsyncMock`, or from the wrapper that `autospec` puts around it."""
    variables = getattr(coroutine.cr_frame, "f_globals", {})
    return variables.get("__name__") == "unittest.mock" or "_checksig_" in variables


def _await_mock(coroutine: CoroutineType[Any, Any, Any]) -> abc.Generator[None, None, object]:
    """Executes the call of a mock without suspending, so that the run never has to store it (09/E-2503)."""
    yield from ()  # makes this function a generator
    try:
        coroutine.send(None)
    except StopIteration as stop:
        return stop.value
    coroutine.close()
    raise Fault("The side effect of a helper's mock cannot wait: replace the helper with an `async` function instead")


def _advice_for_undeployed(coroutine: CoroutineType[Any, Any, Any]) -> str:
    """Returns the advice for a workflow that awaits a coroutine whose code is not frozen in its version.

    A common cause is a method of a subclass: a version has only the classes that its code and its annotations name.
    """
    as_task = f"make it a task, as in `{task_line(f'client.{coroutine.__name__}')}`"
    cls = type(getattr(coroutine.cr_frame, "f_locals", {}).get("self"))
    if is_installed(cls):
        return as_task
    return (
        f"if the object is a result or an input, name {cls.__name__} in the annotation, as in "
        f"`{cls.__name__} | Other`, instead of a base class or a protocol. Otherwise, {as_task}"
    )


def awaitable(value: Any) -> Any:
    """Returns the iterator that `await value` drives."""
    if isinstance(value, CoroutineType):
        if _is_call_of_mock(value):
            return _await_mock(value)
        advice = _advice_for_undeployed(value)
        value.close()
        raise Fault(f"A workflow cannot await {value.__qualname__}(), which is not deployed with it: {advice}")
    if isinstance(value, Coroutine):
        if value.pc is None:
            raise RuntimeError("cannot reuse already awaited coroutine")
        if value.inner is not None:
            raise RuntimeError("coroutine is being awaited already")
        return value
    if isinstance(value, Generator) and value.step.__code__.co_flags & inspect.CO_ITERABLE_COROUTINE:
        return value
    if not hasattr(type(value), "__await__"):
        name = "generator" if isinstance(value, GeneratorType) else getattr(value, "noun", type(value).__name__)
        raise TypeError(_NOT_AWAITABLE.format(name))
    return value.__await__()


_NOT_AWAITABLE = "'{}' object can't be awaited"


def as_exception(error: Any, value: Any = None) -> BaseException:
    """Returns the exception that the arguments of `throw` describe."""
    found: BaseException = value if isinstance(value, BaseException) else error
    return (error() if value is None else error(value)) if isinstance(found, type) else found


class Resumable(Tracked):
    """The protocol of generators and coroutines, for a class that has `resume`."""

    __slots__ = ()
    noun = "coroutine"

    def resume(self, value: Any, error: BaseException | None) -> tuple[str, Any]:
        """As `Frame.resume`."""
        raise NotImplementedError

    def _next(self, value: Any, error: BaseException | None) -> Any:
        kind, out = self.resume(value, error)
        if kind == "return":
            raise StopIteration if out is None else StopIteration(out)
        return out

    def __await__(self) -> Self:
        return self

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Any:
        return self._next(None, None)

    def send(self, value: Any) -> Any:
        """Continues with a value."""
        return self._next(value, None)

    def throw(self, error: Any, value: Any = None, traceback: Any = None) -> Any:
        """Continues with an exception."""
        return self._next(None, as_exception(error, value))

    def close(self) -> None:
        """Runs the `finally` blocks."""
        try:
            self._next(None, GeneratorExit())
        except GeneratorExit, StopIteration:
            return
        raise RuntimeError(f"{self.noun} ignored GeneratorExit")


class _Delegate(Frame):
    """A frame that `_run` can push onto its stack when another frame awaits it or yields from it."""

    __slots__ = ()
    _next, send, throw, close = Resumable._next, Resumable.send, Resumable.throw, Resumable.close


class Coroutine(LazyCall, _Delegate):
    """The call of a lowered `async def`."""

    __slots__ = ()
    _describe = Frame.__repr__

    def __init__(self, step: FunctionType) -> None:
        Frame.__init__(self, step)
        caller = sys._getframe(2)  # that of the lowered function
        if "_rt_" not in caller.f_globals:
            note_unchecked_call(self, caller)

    def is_unstarted(self) -> bool:
        """See `LazyCall`."""
        return self.pc == 0 and not self.is_running

    def callee_name(self) -> str:
        """See `LazyCall`."""
        return self.__name__

    def __await__(self) -> Awaiting:
        return Awaiting(self)


class Generator(_Delegate):
    """The call of a lowered function with `yield`."""

    __slots__ = ()
    noun = "generator"
    __iter__, __next__ = Resumable.__iter__, Resumable.__next__

    def __init__(self, step: FunctionType) -> None:
        super().__init__(step)
        scope.generators.add(id(self))

    def __del__(self) -> None:
        """Runs the `finally` blocks of an abandoned generator, unless it belongs to another activation."""
        if id(self) in scope.generators:
            scope.generators.remove(id(self))
            if self.blocks and scope.task is not None and scope.fault is None:
                Resumable.close(self)  # type: ignore[arg-type]


class Awaiting(Resumable):
    """Awaits `inner`. If that raises one of the exception classes in `ends`, the result is `default` instead."""

    __slots__ = ("default", "ends", "inner")

    def __init__(self, inner: Any, ends: Any = (), default: Any = None) -> None:
        self.inner, self.ends, self.default = awaitable(inner), ends, default

    def resume(self, value: Any, error: BaseException | None) -> tuple[str, Any]:
        """As `Frame.resume`."""
        try:
            return "await", _send(touch(self.inner), value, error)
        except StopIteration as stop:
            return "return", stop.value
        except self.ends:
            return "return", touch(self.default)
