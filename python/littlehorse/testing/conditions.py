"""Waits for conditions. Tests that sleep for a fixed time are slow, or fail on a busy machine."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Iterator

SECONDS = 10.0
"""Default time limit, after which the test fails."""

_POLL_SECONDS_MIN = 0.005
_POLL_SECONDS_MAX = 0.1


def until[T](look: Callable[[], T], what: str = "", seconds: float = SECONDS) -> T:
    """Calls `look` until it returns something true, and returns that. Raises AssertionError on timeout.

    Args:
        look: Called repeatedly, such as `lambda: run.waits_for("approval")`.
        what: Description of the condition, for the error message.
        seconds: The timeout.
    """
    delays = _delays(seconds)
    while True:
        result = look()
        if result:
            return result
        time.sleep(_next_delay(delays, what, result))


async def async_until[T](look: Callable[[], Awaitable[T]], what: str = "", seconds: float = SECONDS) -> T:
    """Like `until`, for an asynchronous function.

    Args:
        look: Called repeatedly, such as `lambda: run.waits_for("approval")`.
        what: Description of the condition, for the error message.
        seconds: The timeout.
    """
    import asyncio  # slow to import, and pytest loads the plugin in every project

    delays = _delays(seconds)
    while True:
        result = await look()
        if result:
            return result
        await asyncio.sleep(_next_delay(delays, what, result))


def _delays(seconds: float) -> Iterator[float]:
    """Yields the delays between two calls, until the time limit."""
    end, delay = time.monotonic() + seconds, _POLL_SECONDS_MIN
    while time.monotonic() < end:
        yield delay
        delay = min(delay * 1.5, _POLL_SECONDS_MAX)


def _next_delay(delays: Iterator[float], what: str, result: object) -> float:
    """Returns the next delay; raises AssertionError on timeout."""
    delay = next(delays, None)
    if delay is None:
        raise AssertionError(
            f"timed out while waiting for {what or 'the condition of the test'}; last seen: {result!r}"
        )
    return delay
