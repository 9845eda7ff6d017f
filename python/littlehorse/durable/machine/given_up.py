"""Marks the errors that a cancellation has made irrelevant (03/E-8001, E-8005).

Code that cancels a branch no longer cares whether its step fails, or has just failed. It does care whether the
`finally` blocks of that branch have done their work. The mark tells the two apart, wherever the exception goes.
"""

from __future__ import annotations

from typing import Any

from littlehorse.durable.machine.async_generators import Advance
from littlehorse.durable.machine.failures import SOURCE
from littlehorse.durable.machine.frames import Awaiting, Frame
from littlehorse.durable.machine.tracking import mark_changed

GIVEN_UP = "_lh_given_up"
"""The attribute of such an exception. The TaskGroups and timeouts of `library/` set and remove it by this name."""


def give_up(error: BaseException) -> None:
    """Marks an exception."""
    vars(mark_changed(error))[GIVEN_UP] = True


def give_up_pending(coroutine: Any) -> None:
    """Marks the exceptions for which the frames of a task are in an `except` or `finally` block."""
    while isinstance(coroutine, Frame | Awaiting | Advance):
        for kind, action in coroutine.blocks if isinstance(coroutine, Frame) else ():
            if kind == "interrupted" and action[0] == "raise" and isinstance(action[1], Exception):
                give_up(action[1])
        coroutine = coroutine.generator if isinstance(coroutine, Advance) else coroutine.inner


def has_failed_work(error: BaseException) -> bool:
    """Returns whether an exception reports a step that has failed or timed out, and that nothing has given up."""
    if GIVEN_UP in vars(error):
        return False
    if SOURCE in vars(error) or isinstance(error, TimeoutError):
        return True
    members = error.exceptions if isinstance(error, BaseExceptionGroup) else ()
    return any(map(has_failed_work, [*members, *filter(None, [error.__cause__])]))
