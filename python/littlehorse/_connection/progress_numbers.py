"""Lets an attempt of a task start its progress again, which followers treat like a retry (11/E-6615).

A server accepts progress only for real attempts, and only with growing numbers. The upper half of a message's number
therefore counts the restarts, and followers turn it into another attempt.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from littlehorse._connection.admin.admin_pb2 import TaskProgress

_NUMBERS_PER_RESTART = 2**32
"""More messages than an attempt can send."""

_ATTEMPTS_PER_RESTART = 1000
"""More attempts than the task of an agent has, so that a restart does not get the number of a later attempt."""


def after_restart(last_number: int) -> int:
    """Returns the number that precedes the first message after a restart."""
    return (last_number // _NUMBERS_PER_RESTART + 1) * _NUMBERS_PER_RESTART


def without_withdrawn(messages: Iterable[TaskProgress]) -> list[TaskProgress]:
    """Leaves out the messages after which their task has started its report again."""
    valid: list[TaskProgress] = []
    for message in messages:
        if message.number > _NUMBERS_PER_RESTART and followed_number(message) == 1:
            valid = [each for each in valid if each.task_run_id != message.task_run_id]
        valid.append(message)
    return valid


def followed_attempt(message: TaskProgress) -> int:
    """Returns the attempt of a message as followers see it."""
    return message.attempt_number + message.number // _NUMBERS_PER_RESTART * _ATTEMPTS_PER_RESTART


def followed_number(message: TaskProgress) -> int:
    """Returns the number of a message within its `followed_attempt`."""
    return message.number % _NUMBERS_PER_RESTART
