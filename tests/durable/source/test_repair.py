"""A repair finds the step that has failed, although the workflow has raised its error again."""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Iterator
from typing import Any

import pytest

from littlehorse._connection.admin.admin_pb2 import CountWfRunsRequest
from littlehorse._connection.admin.client import rpc_on
from littlehorse.client import Client, Conflict
from littlehorse.config import LHConfig
from littlehorse.durable import each, task, workflow
from littlehorse.testing import Server
from tests.durable.source.conftest import Lh
from tests.support.driver import DEADLINE_SECONDS, EventLoopThread, eventually

CALLS: list[str] = []
_log = logging.getLogger(__name__)


@task
async def note(text: str) -> None:
    """Fails at the first call with the text `flaky`."""
    CALLS.append(text)
    if text == "flaky" and CALLS.count(text) == 1:
        raise ConnectionError("no answer")


@workflow
async def part() -> None:
    """Has a step behind the one that fails."""
    await note("flaky")
    await note("behind")


async def helper() -> None:
    """The same without a child run."""
    await note("flaky")
    await note("behind")


@workflow
async def with_child() -> None:
    """Fails in a child run."""
    try:
        await part()
    finally:
        _log.debug("The cleanup begins no operation")


@workflow
async def with_branch() -> None:
    """Fails in a branch."""
    try:
        await asyncio.gather(helper(), note("other"))
    except ConnectionError:
        _log.debug("The cleanup begins no operation")
        raise


@workflow
async def with_child_of_branch() -> None:
    """Fails in the child run of a branch."""
    try:
        await asyncio.gather(part(), note("other"))
    finally:
        _log.debug("The cleanup begins no operation")


@workflow
async def with_grandchild() -> None:
    """Fails below a child run that raises the error again, too, after another child whose error it has ignored."""
    with contextlib.suppress(ValueError):
        await hopeless()
    try:
        await with_child()
    finally:
        _log.debug("The cleanup begins no operation")


@workflow
async def hopeless() -> None:
    """Always ends in ERROR."""
    raise ValueError("never works")


@workflow
async def with_cleanup() -> None:
    """Fails in its own task."""
    try:
        await helper()
    finally:
        _log.debug("The cleanup begins no operation")


@workflow
async def with_items() -> None:
    """Fails for an item."""
    await each((helper() for _ in range(1)), at_once=2)


@workflow
async def with_compensation() -> None:
    """Executes a task because its child run has failed."""
    try:
        await part()
    finally:
        await note("cleanup")


FAILED_STEPS = {
    with_child: "part",
    with_branch: "note",
    with_child_of_branch: "part",
    with_grandchild: "with-child",
    with_cleanup: "note",
    with_items: "note",
}
WORKFLOWS = tuple(FAILED_STEPS)


@pytest.fixture(scope="module")
def client(server: Server) -> Iterator[Client]:
    """A client of the server, while the workers of these workflows run."""
    loop, workers = EventLoopThread(), server.workers(*WORKFLOWS, with_compensation)
    loop.run(workers.__aenter__())
    with Client() as connected:
        yield connected
    loop.run(workers.__aexit__(None, None, None))
    loop.close()


def counted_steps(name: str) -> list[str]:
    """Returns the steps by which the server counts the failed runs of a workflow."""
    with LHConfig() as config:
        counts = rpc_on(config.channel(), "CountWfRuns")(CountWfRunsRequest(wf_spec=name, by_cause=True))
    return [failure.step for failure in counts.failures]


@pytest.mark.parametrize("skips", [False, True])
@pytest.mark.parametrize("flow", WORKFLOWS, ids=lambda it: it.name)
def test_a_repair_repeats_or_skips_only_the_failed_task(flow: Any, skips: bool, client: Client, lh: Lh) -> None:
    """03/E-1003. Lists and counts name that step too, and not the place that has raised the error again."""
    CALLS.clear()
    run = client.start(flow)
    assert run.wait(DEADLINE_SECONDS) == "ERROR"
    try:
        step = FAILED_STEPS[flow]
        eventually(lambda: counted_steps(flow.name) == [step], "the counts have the failed step")
        assert f" {step}: " in lh(f"runs list {flow.name}").out
        result = lh(f"repairs rescue {flow.name} --node {step}{' --skip-origin' if skips else ''}")
        assert run.wait(DEADLINE_SECONDS) == "COMPLETED", result.out + result.err
        assert (CALLS.count("flaky"), CALLS.count("behind")) == (1 if skips else 2, 1)
    finally:
        run.delete()


def test_a_repair_does_not_rescue_a_run_after_its_compensation(client: Client, lh: Lh) -> None:
    """03/E-1152: nor the child run, whose result its parent would never get."""
    CALLS.clear()
    run = client.start(with_compensation)
    assert run.wait(DEADLINE_SECONDS) == "ERROR"
    assert "has begun or cancelled note" in lh("repairs rescue with-compensation").out
    with pytest.raises(Conflict, match="has begun or cancelled note, which a rescue cannot undo"):
        run.rescue()
    assert (run.status(), CALLS) == ("ERROR", ["flaky", "cleanup"])
