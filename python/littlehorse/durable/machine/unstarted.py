"""Records the calls that a workflow has made but not started, and whether it has used them as results (03/E-6420).

    def is_eligible(customer):
        return has_good_credit(customer)        # a task

    if is_eligible(customer): ...               # true for every customer

The usual `await charge(order)` starts its call at once, and is never recorded. `activation/unstarted_calls.py` decides
at the end of an activation what becomes of the other calls.
"""

from __future__ import annotations

import sys
from types import CodeType, FrameType

from littlehorse.durable.machine.scope import scope


class UnstartedCall:
    """A call with the place at which it was made, as far as that is known."""

    __slots__ = ("call", "code", "instruction", "is_excused", "is_returned", "uses")

    def __init__(self, call: LazyCall, caller: FrameType | None) -> None:
        self.call = call
        self.code = None if caller is None else caller.f_code
        self.instruction = 0 if caller is None else caller.f_lasti  # `f_lineno` would decode the whole line table
        self.is_returned = self.is_excused = False
        self.uses: set[tuple[CodeType, tuple[str, ...]]] = set()
        """Each function that has tested, compared, formatted or ignored the call, with the variables that held it."""

    @property
    def place(self) -> str:
        """`FILE:LINE: ` for a message; empty if the place is unknown."""
        if self.code is None:
            return ""
        line = next(line for start, end, line in self.code.co_lines() if start <= self.instruction < end)
        return f"{self.code.co_filename}:{line}: "


class LazyCall:
    """The base of the calls that do nothing until they are awaited. They behave like the coroutines of CPython."""

    __slots__ = ()

    def is_unstarted(self) -> bool:
        """Returns whether nothing has awaited or closed it yet."""
        raise NotImplementedError

    def callee_name(self) -> str:
        """Returns the name of its function."""
        raise NotImplementedError

    def _describe(self) -> str:
        raise NotImplementedError

    def __bool__(self) -> bool:
        _note_use(self)
        return True

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, LazyCall):  # as in `if call in calls`
            _note_use(self)
        return True if self is other else NotImplemented

    __hash__ = object.__hash__

    def __repr__(self) -> str:
        _note_use(self)
        return self._describe()


class _UndeployedCall(LazyCall):
    """Stands for the coroutine that the worker's own function of a task or a workflow has returned."""

    __slots__ = ("_name",)

    def __init__(self, name: str) -> None:
        self._name = name

    def is_unstarted(self) -> bool:
        return True

    def callee_name(self) -> str:
        return self._name


def note_undeployed_call(name: str, caller: FrameType) -> None:
    """Records a call by code that a workflow executes, but that is not frozen with it. No run can await that call."""
    current = scope.current
    if current.task is not None and current.host.forbids_losses:
        record = UnstartedCall(_UndeployedCall(name), caller)
        record.is_excused = True  # it is no open duty, and fails the run at the end of this activation
        record.uses.add((caller.f_code, ()))
        current.unstarted[id(record.call)] = record


def note_unchecked_call(call: LazyCall, caller: FrameType) -> None:
    """Records a call by code that is not frozen, and so has no checks, such as a method of the worker's own class."""
    if not str(caller.f_globals.get("__name__")).startswith("littlehorse."):
        scope.current.unstarted[id(call)] = UnstartedCall(call, caller)


def _note_use(call: LazyCall) -> None:
    """Records that the caller of a special method takes a call for its result."""
    current = scope.current
    caller = sys._getframe(2)
    if current.callback is None or not call.is_unstarted():
        return
    if str(caller.f_globals.get("__name__")).startswith("littlehorse."):  # frozen code has other module names
        return
    user = _users_frame(caller)
    record = current.unstarted.get(id(call))
    if record is None or record.code is None:  # the place of this use must stand for that of the call
        record = current.unstarted[id(call)] = UnstartedCall(call, user)
    user = user or caller
    record.uses.add((user.f_code, tuple(name for name, value in user.f_locals.items() if value is call)))


def _users_frame(frame: FrameType | None) -> FrameType | None:
    """Returns the innermost frame of frozen code that is not part of `library/`."""
    while frame is not None and ("_rt_" not in frame.f_globals or frame.f_code.co_filename.startswith("<littlehorse")):
        frame = frame.f_back
    return frame
