"""Chooses the heartbeat timeout of a function by whether it can be cancelled (04/TW-54d)."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import littlehorse.worker.settings as settings
from littlehorse.worker.calling.traits import is_coroutine_function, traits_of

SECONDS_MIN, SECONDS_MAX = 2, 86_400
"""The heartbeat timeouts that a server accepts."""


def checked_heartbeat_timeout(seconds: float) -> float:
    """Returns its argument. Raises TypeError or ValueError if that is no heartbeat timeout."""
    if isinstance(seconds, bool) or not isinstance(seconds, int | float):
        raise TypeError(f"The heartbeat timeout is {seconds!r}: give a number of seconds")
    if seconds != 0 and not SECONDS_MIN <= seconds <= SECONDS_MAX:
        raise ValueError(f"The heartbeat timeout is {seconds} s: give {SECONDS_MIN} to {SECONDS_MAX:,}, or 0 for none")
    return seconds


def heartbeat_timeout_of(function: Callable[..., Any], is_in_process: bool, default: float | None) -> float:
    """Returns the heartbeat timeout that a function has declared, or else the default; 0 = none.

    A function in a thread gets no default: it would continue while another worker repeats its task. That
    does no harm to an activation, which takes effect only with its report.
    """
    traits = traits_of(function)
    if traits.heartbeat_timeout is not None:
        return traits.heartbeat_timeout
    if not (is_in_process or is_coroutine_function(function) or traits.activations):
        return 0
    return settings.SESSION_TIMEOUT_SECONDS if default is None else default
