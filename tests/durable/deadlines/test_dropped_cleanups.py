"""A rerun that keeps finished work and drops its finished cleanup needs force (03/E-1743, E-4410, E-4411)."""

import asyncio
import contextlib
from collections.abc import AsyncIterator

import pytest

from littlehorse._cli.main import main
from littlehorse.client import Client, Conflict
from littlehorse.durable import task, workflow
from littlehorse.exceptions import LHTaskException
from littlehorse.testing import Server

SECONDS = 90
UNDOING = (
    "error",
    "own error",
    "timeout",
    "cancelled",
    "caught",
    "branches",
    "child",
    "no handler",
    "raise",
    "flag",
    "with",
)
HARMLESS = ("completed", "group", "failed later", "cancelled later")


@task
async def charge() -> None: ...


@task
async def review() -> None: ...


@task
async def refund() -> None: ...


@task
async def ship(fails: bool) -> None:
    if fails:
        raise ConnectionError("the carrier is down")


@workflow
async def refunding() -> None:
    await refund()


@contextlib.asynccontextmanager
async def deposit() -> AsyncIterator[None]:
    yield
    await refund()


@workflow
async def order(course: str) -> None:
    await charge()
    try:
        async with deposit() if course == "with" else asyncio.timeout(60 if course == "timeout" else None):
            await review()
            if course in ("timeout", "cancelled"):
                await asyncio.sleep(3600)
        if course in ("own error", "caught", "branches", "child"):
            raise KeyError(course)
        await ship(course == "error")
    except BaseException:
        await (refunding() if course == "child" else asyncio.shield(refund()) if course == "branches" else refund())
        if course in ("caught", "branches", "child"):
            return
        raise
    if course in ("no handler", "raise"):
        await refund()
        raise RuntimeError("rejected") if course == "raise" else LHTaskException("rejected", "no")
    if course == "flag" and any(await asyncio.gather(ship(True), return_exceptions=True)):
        await refund()
        return
    if course == "group":
        async with asyncio.TaskGroup() as group:
            group.create_task(ship(False))
    await (asyncio.sleep(3600) if course == "cancelled later" else ship(course == "failed later"))


@workflow
async def simple_order() -> None:
    await charge()
    try:
        await review()
    finally:
        await refund()


def test_the_rerun_and_its_dry_run_are_refused_alike(lh_server: Server, capsys: pytest.CaptureFixture[str]) -> None:
    with lh_server.workers(order, simple_order), Client() as client:
        runs = {course: client.start(order, course) for course in (*UNDOING, *HARMLESS)}
        runs["finally"] = client.start(simple_order)
        lh_server.skip(minutes=2, patience=SECONDS)
        runs["cancelled"].cancel()
        runs["cancelled later"].cancel()
        lh_server.skip(patience=SECONDS)
        codes = {name: main(["runs", "rerun", run.id, "--from", "review", "--dry-run"]) for name, run in runs.items()}
        assert codes == {course: int(course not in HARMLESS) for course in runs}
        assert "which may have undone" in capsys.readouterr().err
        for course, run in runs.items():
            if course in HARMLESS:
                run.rerun("review")  # for a failed run, an earlier rerun would prevent it
                continue
            with pytest.raises(Conflict, match=r"completed refund.*may have undone"):
                run.rerun("review")
            run.rerun("charge")
            run.rerun("review", force=True)


def test_a_repeated_repair_by_key_needs_force(lh_server: Server) -> None:
    with lh_server.workers(order), Client() as client:
        assert client.workflow(order, key="k")("error").wait(SECONDS) == "ERROR"
        assert client.run("k").rerun("charge", variables={"course": "completed"}).wait(SECONDS) == "COMPLETED"
        with pytest.raises(Conflict, match="has taken over"):
            client.run("k").rerun("charge")
        assert client.run("k").rerun("charge", force=True).wait(SECONDS) == "COMPLETED"
