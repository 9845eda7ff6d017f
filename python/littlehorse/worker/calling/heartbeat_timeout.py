"""Chooses the heartbeat timeout of a function by whether it can be cancelled (04/TW-54d, E-2820)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

import littlehorse.worker.settings as settings
from littlehorse.worker.calling.traits import is_coroutine_function, traits_of

SECONDS_MIN, SECONDS_MAX = 2, 86_400
"""The heartbeat timeouts that a server accepts."""


class HeartbeatTimeouts(NamedTuple):
    """How long the worker of an attempt may be out of contact, in seconds; 0 = until the attempt times out."""

    silence: float = 0
    """Time without heartbeats after which the function is cancelled."""
    absence: float = 0
    """Time in which the worker must return after its connection was closed.

    If it is set, `silence` applies only to attempts that a retry could follow.
    """


def checked_heartbeat_timeout(seconds: float) -> float:
    """Returns its argument. Raises TypeError or ValueError if that is no heartbeat timeout."""
    if isinstance(seconds, bool) or not isinstance(seconds, int | float):
        raise TypeError(f"The heartbeat timeout is {seconds!r}: give a number of seconds")
    if seconds != 0 and not SECONDS_MIN <= seconds <= SECONDS_MAX:
        raise ValueError(f"The heartbeat timeout is {seconds} s: give {SECONDS_MIN} to {SECONDS_MAX:,}, or 0 for none")
    return seconds


def heartbeat_timeouts_of(function: Callable[..., Any], is_in_process: bool, given: float | None) -> HeartbeatTimeouts:
    """Returns the timeouts that a function has declared, or that are `given` for all functions, or the defaults.

    Silence does not end the attempt of a function in a thread, which would continue while another worker repeats its
    task. That is harmless to an activation, which takes effect only with its report.
    """
    traits = traits_of(function)
    if traits.heartbeat_timeout is not None:
        return HeartbeatTimeouts(silence=traits.heartbeat_timeout)
    seconds = settings.SESSION_TIMEOUT_SECONDS if given is None else given
    if not (is_in_process or is_coroutine_function(function) or traits.activations):
        return HeartbeatTimeouts(absence=seconds)
    if given is not None or traits.activations:
        return HeartbeatTimeouts(silence=seconds)
    return HeartbeatTimeouts(silence=seconds, absence=seconds)
