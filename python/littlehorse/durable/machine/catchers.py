"""Decides whether a `try` or `with` statement could handle a cancellation (03/E-2901).

    try:
        await charge()          # succeeds, although the run has been cancelled
    except BaseException:
        await refund()
        raise

A task may finish before its cancellation reaches it. The workflow then gets the result, and the cancellation is
*postponed* to the next `await`. Here that would be too late: the code would leave the `try` statement, and never refund
the charge. So a frame raises a postponed cancellation before it leaves a statement that could handle it.

A statement that would only pass the cancellation on is left normally, because the code after it may have to record the
result for a later cleanup.
"""

from __future__ import annotations

import contextlib
from asyncio import CancelledError
from types import MethodType
from typing import TYPE_CHECKING

from littlehorse.durable.machine.scope import scope

if TYPE_CHECKING:
    from littlehorse.durable.machine.frames import Frame

QUESTION = object()
"""Sent to the block of a handler to ask what it catches. The block then returns its exception classes or its exit
function, and does not run its body. `format/corrections.py` adds that code."""

_LIBRARY = "<littlehorse"


def could_handle_cancellation(frame: Frame, handler: int) -> bool:
    """Returns whether the handler with this number in a frame would give a CancelledError to the user's code."""
    if frame.step.__code__.co_filename.startswith(_LIBRARY):
        return False
    pc = frame.pc
    frame.pc = handler
    try:
        catchers = frame.step(frame, QUESTION)
    except Exception:  # the handler raises this error again when it evaluates the clause
        return True
    finally:
        frame.pc = pc
    return catchers is None or _catches(catchers)


def _catches(catcher: object) -> bool:
    """Returns whether an exception class, the exit function of a `with`, or a tuple of these handles CancelledError."""
    if isinstance(catcher, tuple):
        return any(map(_catches, catcher))
    if isinstance(catcher, type):
        return issubclass(CancelledError, catcher)
    manager = catcher.__self__ if isinstance(catcher, MethodType) else None
    if isinstance(manager, contextlib.suppress):
        return _catches(vars(manager)["_exceptions"])
    code = getattr(catcher, "__code__", None)
    if code is None:
        return False
    if not code.co_filename.startswith(_LIBRARY):
        return manager is None or scope.host.is_own_class(type(manager))
    generator: Frame | None = getattr(manager, "gen", None)  # `contextmanager` and `asynccontextmanager`
    if generator is not None:
        return _is_guarded(generator)
    return any(_catches(function) for _, function in getattr(manager, "_exits", ()))  # the exit stacks


def _is_guarded(generator: Frame) -> bool:
    """Returns whether the `yield` at which a generator waits is inside a statement that could handle a cancellation."""
    blocks = getattr(generator, "blocks", ())  # the generator of an installed package has none
    return any(kind == "except" and could_handle_cancellation(generator, handler) for kind, handler in blocks)
