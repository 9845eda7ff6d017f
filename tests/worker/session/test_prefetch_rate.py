"""The rates at which a worker with the default settings polls in advance (04/TW-34m)."""

import asyncio
from types import SimpleNamespace

import pytest

from littlehorse.worker import settings
from littlehorse.worker.concurrency.prefetch import Prefetch


@pytest.mark.parametrize(("per_second", "extra_polls"), [(10, 0), (60, 56), (100, 56), (1000, 56)])
def test_only_rare_tasks_are_not_prefetched(per_second: int, extra_polls: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """A saturated process may finish only 100 tasks per second for each of its functions."""
    now = 0.0
    monkeypatch.setattr("littlehorse.worker.concurrency.prefetch.time", SimpleNamespace(monotonic=lambda: now))
    prefetch = Prefetch(on_change=lambda: None)
    prefetch.is_possible = True

    async def finish_tasks() -> None:
        nonlocal now
        for _ in range(settings.PREFETCH_TASKS):
            now += 1 / per_second
            prefetch.count(seconds=0.0001)

    asyncio.run(finish_tasks())
    assert prefetch.extra_polls == extra_polls
