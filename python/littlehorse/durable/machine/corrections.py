"""Provides the functions that frozen code calls after `format/corrections.py` has patched it.

A worker patches the code whenever it loads a bundle, so no stored bundle or row names these functions.

The patches fix faults in the code that earlier compilers have frozen. They are unrelated to an operator's corrections
of variables.
"""

from __future__ import annotations

import enum
import sys
from collections.abc import Callable
from types import CoroutineType
from typing import Any

from littlehorse._text.forgotten_awaits import explanation
from littlehorse.durable.machine.catchers import QUESTION as QUESTION  # patched handlers read it here
from littlehorse.durable.machine.frames import Coroutine
from littlehorse.durable.machine.futures import Future
from littlehorse.durable.machine.operations import Call
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.machine.unstarted import UnstartedCall

_LAZY_CALLS = frozenset((Call, Coroutine))


def _count_references(value: object) -> int:
    return sys.getrefcount(value)


_REFERENCES_OF_ARGUMENT = _count_references(object())
"""The reference count of an argument to which nothing else refers. It depends on the version of Python."""


def next_item(method: Callable[[], Any]) -> Any:
    """Calls an `__anext__` method, and returns its awaitable.

    A method without `async` may raise StopAsyncIteration before anything is awaited. That exception is returned inside
    a future, so that it is raised at the `await`, where the lowered `async for` expects it.
    """
    try:
        return method()
    except StopAsyncIteration as end:
        ended = Future()
        ended.set_exception(end)
        return ended


def kept(result: Any) -> Any:
    """Records the result of a call if that is itself a call, which the code may await later. Returns the result."""
    if type(result) in _LAZY_CALLS and result.is_unstarted():
        scope.current.unstarted.setdefault(id(result), UnstartedCall(result, sys._getframe(1)))
    return result


def kept_items(result: Any) -> Any:
    """Like `kept`, for the items of a collection."""
    for item in result if type(result) in (list, tuple, set) else ():
        if type(item) in _LAZY_CALLS and item.is_unstarted():
            scope.current.unstarted.setdefault(id(item), UnstartedCall(item, sys._getframe(1)))
    return result


def returned(result: Any) -> Any:
    """Like `kept`, for a call in the `return` statement of a lowered function."""
    if type(result) in _LAZY_CALLS and result.is_unstarted():
        scope.current.unstarted.setdefault(id(result), UnstartedCall(result, sys._getframe(1))).is_returned = True
    return result


def discarded(result: object) -> None:
    """Records that `await helper()` ignores a result, if the helper has returned a call without awaiting it."""
    record = None if result is None else scope.current.unstarted.get(id(result))
    if record is not None and record.is_returned:
        record.uses.add((sys._getframe(1).f_code, ()))


def check_caught(error: BaseException | None = None) -> None:
    """Raises Fault if an `except` clause has caught a read of the variable of a skipped step (03/E-7505)."""
    error = sys.exception() if error is None else error
    if isinstance(error, NameError) and scope.task is not None:
        scope.host.on_unbound(error)
        if scope.fault is not None:
            raise scope.fault


class _CheckedBody:
    """The innermost manager of a `with` statement, which does the same before another one can suppress the error."""

    def __enter__(self) -> None:
        pass

    def __exit__(self, cls: object, error: BaseException | None, traceback: object) -> None:
        if error is not None:
            check_caught(error)


CHECKED_BODY = _CheckedBody()


def unawaited(result: Any, in_all_versions: bool = False) -> Any:
    """Checks a call that the code does not await, and returns its result.

    If the result is a coroutine or an operation that has not begun, and nothing else refers to it, the `await` was
    forgotten, and the work would silently never happen. The function then raises a Fault with the line of the call.
    A version that keeps the rules of 0.4.0 fails only at the calls that this release has checked too (03/E-6450).
    """
    is_native = type(result) is CoroutineType
    if not (is_native or (type(result) in _LAZY_CALLS and result.is_unstarted())):
        return result
    has_record = id(result) in scope.current.unstarted
    if sys.getrefcount(result) > _REFERENCES_OF_ARGUMENT + has_record:  # the function has also kept it for later
        return result
    caller = sys._getframe(1)
    if not in_all_versions and scope.has_earlier_rules():
        if not is_native:  # the end of the activation warns of it
            scope.current.unstarted.setdefault(id(result), UnstartedCall(result, caller))
        return result
    if is_native:
        result.close()  # or else Python would warn of it too
    name = result.__name__ if is_native else result.callee_name()
    raise Fault(f"{caller.f_code.co_filename}:{caller.f_lineno}: {explanation(name)}")


UNKNOWN_MEMBERS = "__unknown_members__"
"""The attribute of a frozen enum with the names of the members that a later release has added, by their ids."""


def unknown_member_text(name: str) -> str:
    """Returns the error of a run whose code examines a member that its version lacks (03/E-2460)."""
    return (
        f"{name} is newer than the code of this run, which therefore cannot decide what it means. Move the run to a "
        "version that knows it: `lh runs rescue --migrate`"
    )


def is_same(left: object, right: object) -> bool:
    """Evaluates `left is right`. Raises Fault if that compares an unknown member with another one of its enum."""
    cls = type(left)
    if cls is type(right) and left is not right and isinstance(cls, enum.EnumType):
        unknown = vars(cls).get(UNKNOWN_MEMBERS, {})
        if name := unknown.get(id(left)) or unknown.get(id(right)):
            raise Fault(unknown_member_text(name))
    return left is right
