"""Tests programs that use workflows, on a server of their own.

pytest finds the fixture `lh_server` automatically: an empty server for each test. All workers and clients use it during
the test, regardless of the environment:

    async def test_an_order_is_shipped(lh_server):
        async with lh_server.workers(order), AsyncClient() as client:
            run = await client.start(order, "tea")
            await lh_server.async_skip(hours=24)  # everything that is due within a day happens now
            assert await run.result(timeout=10) == "shipped"

A server starts once per session, in a temporary folder. `until` and `async_until` wait for conditions.
"""

from littlehorse.testing.conditions import async_until, until
from littlehorse.testing.server import Server

__all__ = ["Server", "async_until", "until"]
