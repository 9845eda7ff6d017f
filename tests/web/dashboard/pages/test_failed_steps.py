"""The pages of a workflow and of its versions count each failed run at the step where its failure began."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import pytest

from littlehorse._web.in_process import serve
from littlehorse.client import Client
from littlehorse.durable import task, workflow
from littlehorse.testing import Server
from tests.durable.source.conftest import server
from tests.support.driver import DEADLINE_SECONDS, EventLoopThread, eventually
from tests.web.dashboard.conftest import Browser

__all__ = ["server"]
RUNS = 3


@task
async def debit() -> None:
    """Always fails."""
    raise ConnectionError("the bank is down")


@task
async def tidy_up() -> None:
    """Never fails."""


@workflow
async def plain() -> None:
    """Fails at its task."""
    await debit()


@workflow
async def cleaned_up() -> None:
    """Fails after a `finally` clause."""
    try:
        await debit()
    finally:
        await tidy_up()


@workflow
async def raised_again() -> None:
    """Fails in an `except` clause, with the error of its child."""
    try:
        await plain_child()
    except Exception:
        await tidy_up()
        raise


@workflow
async def plain_child() -> None:
    """The child."""
    await debit()


async def careful_debit() -> None:
    """Cleans up in a branch."""
    try:
        await debit()
    finally:
        await tidy_up()


@workflow
async def in_a_branch() -> None:
    """Fails in a branch and in the main thread, each after a `finally` clause."""
    try:
        await asyncio.gather(careful_debit(), tidy_up())
    finally:
        await tidy_up()


@workflow
async def refusing() -> None:
    """Raises an error of its own."""
    await tidy_up()
    raise ValueError("no")


WORKFLOWS = (plain, cleaned_up, raised_again, in_a_branch, refusing)


@pytest.fixture(scope="module")
def failed(server: Server) -> Iterator[Browser]:
    """The dashboard of a server on which each workflow has failed three times."""
    loop, workers = EventLoopThread(), server.workers(*WORKFLOWS)
    loop.run(workers.__aenter__())
    with Client() as client:
        for run in [client.start(function) for function in WORKFLOWS * RUNS]:
            run.wait(DEADLINE_SECONDS)
    loop.run(workers.__aexit__(None, None, None))
    loop.close()
    dashboard = serve("127.0.0.1:0", server.address)
    assert dashboard is not None
    yield Browser(dashboard.url)
    dashboard.close()


@pytest.mark.parametrize(
    ("name", "step"),
    [
        ("plain", "debit"),
        ("cleaned-up", "debit"),
        ("raised-again", "plain-child"),
        ("in-a-branch", "debit"),
        ("refusing", "refusing"),
    ],
)
def test_a_failure_counts_where_it_began(failed: Browser, name: str, step: str) -> None:
    """Also if a `finally` or `except` clause has raised it again. The link of the count lists those runs."""

    def counted() -> dict[str, int]:
        steps = failed.view("steps", name=name)["steps"]
        return {it["title"]: failures for it in steps if (failures := it["errors"] + it["exceptions"])}

    eventually(lambda: counted() == {step: RUNS}, f"only {step} has failures")
    assert len(failed.view("runs", workflow=name, step=step)["rows"]) == RUNS


def test_versions_are_compared_by_the_step_where_a_failure_began(failed: Browser) -> None:
    """The `finally` clause does not hide it."""

    def counted() -> dict[str, int]:
        steps = failed.view("compare-versions", workflow="cleaned-up", one="0.0", other="0.0")["steps"]
        return {it["title"]: it["one"]["failed"] for it in steps}

    eventually(lambda: counted() == {"debit": RUNS, "tidy-up": 0}, "only debit has failures")
