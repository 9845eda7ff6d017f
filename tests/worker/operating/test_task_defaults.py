"""A program sets the options of all its tasks in one place (09/E-2350)."""

from __future__ import annotations

from typing import Any

import pytest

from littlehorse.client import AsyncClient, RunFailed
from littlehorse.durable import CONTEXT, Backoff, set_task_defaults, task, task_defaults, workflow
from littlehorse.testing import Server
from littlehorse.worker import WorkerContext


@pytest.fixture(autouse=True)
def new_program(monkeypatch: pytest.MonkeyPatch) -> None:
    """The process has no defaults and no tasks yet."""
    monkeypatch.setattr(task_defaults, "_defaults", {})
    monkeypatch.setattr(task_defaults, "_defined_tasks", {})


@pytest.mark.anyio
async def test_the_defaults_apply_to_jobs_and_steps_unless_a_task_has_its_own(lh_server: Server) -> None:
    """09/E-2350."""
    set_task_defaults(retries=2, backoff=Backoff(initial=0.01), no_retry=KeyError)

    @task
    async def flaky(failures: int, context: WorkerContext = CONTEXT) -> int:
        if context.attempt_number < abs(failures):
            raise ConnectionError if failures > 0 else KeyError("final")
        return context.attempt_number

    @task(retries=0)
    async def pay() -> None:
        raise ConnectionError("only once")

    @workflow
    async def order() -> int:
        return await flaky(2)

    async with lh_server.workers(order, pay), AsyncClient() as client:
        assert await (await client.start(order)).result(timeout=60) == 2
        assert await (await client.run_task(flaky, 2)).result(timeout=60) == 2
        for failing in (await client.run_task(flaky, -1), await client.run_task(pay)):
            with pytest.raises(RunFailed, match=r"final|only once"):
                await failing.result(timeout=60)
            assert "attempt 2" not in await failing.explain()


def test_a_late_call_names_the_tasks_that_it_misses() -> None:
    """09/E-2350."""

    @task
    def early() -> None: ...

    with pytest.raises(RuntimeError, match=r"would not affect .*early"):
        set_task_defaults(retries=1)


@pytest.mark.parametrize(
    ("options", "message"),
    [({"retry": 1}, "has no option retry"), ({"retries": -1}, "retries is -1"), ({"timeout": "1m"}, "timeout")],
)
def test_bad_options_are_refused_at_once(options: dict[str, Any], message: str) -> None:
    with pytest.raises((TypeError, ValueError), match=message):
        set_task_defaults(**options)
    assert task_defaults.defaults_for("any") == {}
