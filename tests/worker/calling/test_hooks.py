"""Hooks around tasks, with a real server."""

from __future__ import annotations

import asyncio
import contextlib
import functools
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from typing import Any

import pytest

from littlehorse.client import AsyncClient
from littlehorse.worker import TaskInfo, Workers
from littlehorse.worker.attempt import RunningAttempt
from tests.worker import functions
from tests.worker.runs import SECONDS, attempts, start, until

pytestmark = pytest.mark.usefixtures("lh_server")


async def in_loop(what: str) -> str:
    return functions.noted(what)


@functools.wraps(in_loop)
def decorated(what: str) -> Any:
    return in_loop(what)


@contextlib.asynccontextmanager
async def awaiting(task: TaskInfo) -> AsyncIterator[None]:
    functions.note("awaiting")
    yield


@pytest.mark.parametrize("kind", ["async", "decorated", "thread", "process"])
def test_hooks_run_where_the_function_runs(kind: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """09/PY-38b: in order, once for each attempt. They see an exception, but cannot turn it into a success."""
    notes = tmp_path / "notes"
    monkeypatch.setenv("NOTES", str(notes))
    function = {"async": in_loop, "decorated": decorated}.get(kind, functions.noted)
    hooks: list[Any] = [functions.outer, awaiting, functions.inner]
    between = ["inner", "function"] if function is functions.noted else ["awaiting", "inner", "function"]

    async def scenario() -> None:
        workers = Workers({"job": function}, hooks=hooks, in_processes=["job"] if kind == "process" else [])
        async with workers, AsyncClient() as client:
            await workers.ready()
            for what, status, last in (("return", "COMPLETED", "after"), ("raise", "ERROR", "caught")):
                run = await start(client, what)
                assert await run.wait(SECONDS) == status
                texts, places = zip(*map(str.split, notes.read_text().splitlines()), strict=True)
                assert list(texts) == [f"job:{run.wf_run_id.id}:0", *between, last]
                assert len(set(places)) == 1
                notes.unlink()
            assert "LookupError: no such order" in await run.explain()

    asyncio.run(scenario())


def test_a_stop_does_not_interrupt_the_hooks_of_a_finished_function(monkeypatch: pytest.MonkeyPatch) -> None:
    """04/TW-55a: the function would run a second time."""
    monkeypatch.setattr("littlehorse.worker.HAND_BACK_SECONDS", SECONDS)

    async def scenario() -> None:
        is_cleaning, cancel = asyncio.Event(), RunningAttempt.cancel
        is_cancelled = asyncio.Event()
        monkeypatch.setattr(RunningAttempt, "cancel", lambda *arguments: (cancel(*arguments), is_cancelled.set()))

        @contextlib.asynccontextmanager
        async def cleaning(task: TaskInfo) -> AsyncIterator[None]:
            yield
            is_cleaning.set()
            await is_cancelled.wait()

        async def job(value: str) -> str:
            return value

        async with AsyncClient() as client:
            async with Workers({"job": job}, hooks=[cleaning], drain_seconds=0) as workers:
                await workers.ready()
                run = await start(client, "paid")
                await until(is_cleaning.is_set, "the function has ended")
            assert [attempt.output.str for attempt in attempts(run)] == ["paid"]

    asyncio.run(scenario())


def test_mistakes_in_hooks_name_their_cause() -> None:
    """09/PY-38b: before any worker starts, where that is possible."""

    def undecorated(task: TaskInfo) -> Iterator[None]:
        yield

    mistakes: list[tuple[Any, str]] = [
        (undecorated, "needs @contextmanager"),
        (contextlib.nullcontext(), "is not callable"),
        (contextlib.contextmanager(undecorated), "another process cannot import the hook"),
    ]
    for hook, message in mistakes:
        with pytest.raises(ValueError, match=message):
            Workers({"job": functions.noted}, hooks=[hook], in_processes=["job"])

    async def scenario() -> None:
        hooks: list[Any] = [lambda task: None]
        async with Workers({"job": in_loop}, hooks=hooks) as workers, AsyncClient() as client:
            await workers.ready()
            run = await start(client)
            assert await run.wait(SECONDS) == "ERROR"
            assert "returned no context manager" in await run.explain()

    asyncio.run(scenario())
