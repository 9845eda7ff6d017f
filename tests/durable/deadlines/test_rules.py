"""What the generated plans cannot show: why a task waits, and what happens around a technical error."""

import asyncio
import contextlib
from collections.abc import Iterator

import pytest

from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.durable import RetryAfter, shielded, task, workflow
from littlehorse.model import DeleteWfRunRequest
from littlehorse.testing import Server, World, until

HOUR = 3600
SECONDS = 90

LEDGER: list[str] = []
DOWN: set[str] = set()


@task(retries=100)
def book(entry: str) -> None:
    if entry in DOWN:
        raise RetryAfter(2 * HOUR)
    LEDGER.append(entry)


@task
async def check() -> None:
    if "check" in DOWN:
        raise ConnectionError("the service is down")


@workflow
async def payment() -> None:
    await book("charge")


@workflow
async def patient() -> None:
    await asyncio.gather(payment(), asyncio.sleep(HOUR))


@workflow
async def expires(shape: str) -> None:
    if shape == "own error":
        charging = asyncio.create_task(book("charge"))
        await asyncio.wait([charging], timeout=HOUR)
        charging.cancel()
        raise RuntimeError("too late")
    if shape == "beside an error":
        await asyncio.gather(asyncio.wait_for(book("charge"), HOUR), check())
        return
    async with asyncio.timeout(HOUR):
        await (book("charge") if shape == "alone" else asyncio.gather(book("charge"), payment()))


async def rent() -> None:
    try:
        await asyncio.sleep(10 * HOUR)
    finally:
        await book("release")


@workflow
async def renting(depth: int) -> None:
    await (renting(depth - 1) if depth else asyncio.gather(rent(), check()))


@workflow
async def catching(then: str, depth: int) -> None:
    try:
        await renting(depth)
    except ConnectionError:
        if then == "raises":
            await book("alert")
            raise
    if then == "waits":
        await asyncio.sleep(100 * HOUR)


@workflow
async def rental(is_shielded: bool) -> None:
    try:
        await asyncio.sleep(10 * HOUR)
    finally:
        with shielded() if is_shielded else contextlib.nullcontext():
            await book("release")


@workflow
async def impatient(is_shielded: bool) -> None:
    async with asyncio.timeout(2 * HOUR), asyncio.timeout(HOUR):
        await rental(is_shielded)


class ServerHost:
    """Gives a server the methods of a world."""

    def __init__(self, server: Server, client: Client) -> None:
        self._server = server
        self.start = client.start

    def skip(self, hours: float) -> None:
        self._server.skip(hours=hours, patience=SECONDS)


@pytest.fixture(autouse=True)
def outage() -> None:
    LEDGER.clear()
    DOWN.update(("charge", "check"))


@pytest.fixture(params=["world", "server"])
def host(request: pytest.FixtureRequest, world: World) -> Iterator[World | ServerHost]:
    if request.param == "world":
        world.allow(book, check)
        yield world
        return
    server = request.getfixturevalue("lh_server")
    with server.workers(expires, catching, impatient), Client() as client:
        yield ServerHost(server, client)


def test_a_failed_run_begins_nothing_after_its_deadline_until_a_rescue(host: World) -> None:
    """03/E-4403"""
    runs = [host.start(expires, shape) for shape in ("alone", "beside an error", "with a child", "own error")]
    host.skip(hours=1.5)
    assert [run.status() for run in runs] == ["ERROR"] * 4
    DOWN.clear()
    host.skip(hours=5)
    assert LEDGER == []
    for run in runs[:2]:
        run.rescue()
        run.result()
    assert LEDGER == ["charge", "charge"]


def test_the_branches_of_a_failed_child_clean_up_once_its_error_is_caught(host: World) -> None:
    """03/E-4405"""
    for then, depth, status, entries in (
        ("returns", 0, "COMPLETED", ["release"]),
        ("waits", 0, "RUNNING", ["release"]),
        ("waits", 1, "RUNNING", ["release"]),
        ("raises", 0, "ERROR", ["alert"]),
    ):
        LEDGER.clear()
        run = host.start(catching, then, depth)
        host.skip(hours=1)
        assert (status, entries) == (run.status(), LEDGER), (then, depth)


def test_a_second_cancellation_interrupts_the_cleanup_of_a_child(host: World) -> None:
    """03/E-4406"""
    DOWN.add("release")
    runs = [host.start(impatient, is_shielded) for is_shielded in (False, True)]
    host.skip(hours=2.5)
    assert [run.status() for run in runs] == ["ERROR", "RUNNING"]
    DOWN.clear()
    host.skip(hours=1)
    assert LEDGER == ["release"]


@pytest.mark.parametrize("remedy", ["worker", "stop", "delete"])
def test_a_blocked_task_says_why_and_is_released_with_its_ancestor(lh_server: Server, remedy: str) -> None:
    """03/E-4400"""
    with Client() as client:
        with lh_server.workers(patient):
            run = client.start(patient)
            lh_server.skip(patience=SECONDS)
        [child] = [client.run_by_id(wait.subject) for wait in run.waits_for() if wait.kind == "run"]
        DOWN.clear()
        with lh_server.workers(payment):
            lh_server.skip(hours=3)
            until(lambda: "book waits for the workflow's worker" in child.explain(), seconds=SECONDS)
            assert LEDGER == []
            if remedy == "worker":
                with lh_server.workers(patient):
                    run.result(timeout=SECONDS)
            elif remedy == "stop":
                run.stop()
            else:
                with LHConfig() as config:  # our client would cancel the child too
                    config.stub().DeleteWfRun(DeleteWfRunRequest(id=run.wf_run_id))
            child.result(timeout=SECONDS)
    assert LEDGER == ["charge"]
