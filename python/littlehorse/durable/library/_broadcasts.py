"""Replaces the calls of `receive` that have the keyword `broadcast`, which only marks their nodes (05/E-7050).

The compiler chooses this function for such calls, because the code of the others is in released digests.
"""

from __future__ import annotations

from typing import Any

from littlehorse.durable.library._timed_waits import receive as _receive_within
from littlehorse.durable.library.primitives import receive as _receive


async def receive(*args: Any, broadcast: bool, **options: Any) -> Any:
    return await (_receive_within if "timeout" in options else _receive)(*args, **options)
