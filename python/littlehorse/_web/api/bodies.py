"""Parses the JSON of requests, within limits that keep one request from delaying other requests."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from littlehorse._values.readers.json_text import DEPTH_MAX, is_too_deep, read_json
from littlehorse._web.api.responses import Problem

INLINE_BYTES_MAX = 16 * 1024
"""Maximum size of a body that is converted on the event loop. It takes about 20 ms if it is all small numbers."""


# Large bodies are converted one at a time, because a parsed body can take thirty times its size.
_LARGE_BODIES = ThreadPoolExecutor(1, thread_name_prefix="large body")


def parse_json(body: bytes) -> Any:
    """Parses a body. Raises Problem with the cause, also for a name that occurs twice in an object, and for NaN."""
    # Editors and shells of Windows write UTF-16, which may be valid UTF-8 with NUL characters.
    if b"\0" in body[:4]:
        raise Problem(400, "The body is not UTF-8, but UTF-16 or UTF-32: send UTF-8")
    try:
        content = read_json(body.decode())
    except UnicodeDecodeError as error:
        raise Problem(400, f"The body is not UTF-8 from byte {error.start + 1} on") from error
    except ValueError as error:
        raise Problem(400, f"The body cannot be read as JSON: {error}") from error
    if body.count(b"[") + body.count(b"{") > DEPTH_MAX and is_too_deep(content):
        raise Problem(400, f"The body cannot be read as JSON: its brackets are nested more than {DEPTH_MAX} deep")
    return content


async def process[T](body: bytes, work: Callable[[], T]) -> T:
    """Returns the result of `work`, whose cost grows with the body. For a large one, it runs in a thread."""
    if len(body) <= INLINE_BYTES_MAX:
        return work()
    return await asyncio.get_running_loop().run_in_executor(_LARGE_BODIES, work)
