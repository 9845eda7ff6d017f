"""Tests programs that use workflows, in memory or on a server of their own.

The fixture `world` runs workflows in memory (`in_memory/`), and `explore` repeats such a test with each combination of
a few faults (`exploring/`).

pytest finds the fixture `lh_server` automatically: an empty server for each test. All workers and clients use it during
the test, regardless of the environment:

    def test_an_order_is_shipped(lh_server):
        with lh_server.workers(order), Client() as client:
            run = client.start(order, "tea")
            lh_server.skip(hours=24)  # everything that is due within a day happens now
            assert run.result(timeout=10) == "shipped"

A server starts once per session, in a temporary folder. `until` and `async_until` wait for conditions.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from littlehorse.testing.conditions import async_until, until
from littlehorse.testing.server import Server

if TYPE_CHECKING:
    from littlehorse.testing.exploring.decorator import explore
    from littlehorse.testing.in_memory.handles import WorldRun
    from littlehorse.testing.in_memory.tasks import Effect, TaskNotAllowed
    from littlehorse.testing.in_memory.world import World

__all__ = ["Effect", "Server", "TaskNotAllowed", "World", "WorldRun", "async_until", "explore", "until"]

_LATE_NAMES = {
    "explore": "exploring.decorator",
    "Effect": "in_memory.tasks",
    "TaskNotAllowed": "in_memory.tasks",
    "World": "in_memory.world",
    "WorldRun": "in_memory.handles",
}

if not TYPE_CHECKING:

    def __getattr__(name: str) -> object:
        """Imports the worker's code on first use, because pytest loads this package in every project."""
        if name not in _LATE_NAMES:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(f"{__name__}.{_LATE_NAMES[name]}"), name)
