"""Replaces the calls of `receive`, `ask` and `ask_signed` that have the keyword `timeout` (03/E-6405).

The compiler chooses these functions for such calls, because the code of the others is in released digests.
"""

from __future__ import annotations

from asyncio import timeout as within
from datetime import timedelta
from typing import Any

from littlehorse.durable.library.primitives import ask as _ask
from littlehorse.durable.library.primitives import receive as _receive
from littlehorse.durable.library.signed_forms import ask_signed as _ask_signed


def seconds_in(timeout: Any) -> float | None:
    """Returns the seconds of a timeout. Direct calls execute this, too. Raises TypeError and ValueError."""
    if isinstance(timeout, timedelta):
        return timeout.total_seconds()
    if timeout is not None and (isinstance(timeout, bool) or not isinstance(timeout, (int, float))):
        raise TypeError(f"timeout is a number of seconds, a timedelta or None, not {type(timeout).__name__}")
    if timeout != timeout:
        raise ValueError("timeout is NaN")
    return timeout


async def receive(*args: Any, timeout: Any, **options: Any) -> Any:
    async with within(seconds_in(timeout)):
        return await _receive(*args, **options)


async def ask(*args: Any, timeout: Any, **options: Any) -> Any:
    async with within(seconds_in(timeout)):
        return await _ask(*args, **options)


async def ask_signed(*args: Any, timeout: Any, **options: Any) -> Any:
    async with within(seconds_in(timeout)):
        return await _ask_signed(*args, **options)
