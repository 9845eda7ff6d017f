"""Tests programs that use workflows, on a server of their own.

pytest finds the fixture `lh_server` automatically: an empty server for each test. All workers and clients use it during
the test, regardless of the environment:

    def test_an_order_is_shipped(lh_server):
        with lh_server.workers(order), Client() as client:
            run = client.start(order, "tea")
            lh_server.skip(hours=24)  # everything that is due within a day happens now
            assert run.result(timeout=10) == "shipped"

A server starts once per session, in a temporary folder. `until` and `async_until` wait for conditions.
"""

from littlehorse.testing.conditions import async_until, until
from littlehorse.testing.server import Server

__all__ = ["Server", "async_until", "until"]
