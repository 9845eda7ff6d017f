"""A run ends after its remaining branches, holds back what the server cannot have at once, and explains a deadlock."""

import asyncio
import threading
from unittest import mock

import pytest

from littlehorse.durable import receive, task, until, workflow
from littlehorse.durable.activation import steps
from littlehorse.exceptions import LHTaskException
from tests.durable.simulated.runs import Failed, SimulatedRun, simulate
from tests.durable.simulated.schedule import Stuck
from tests.durable.simulated.workers import Mode

NOTES: list[str] = []


@pytest.fixture(autouse=True)
def _no_notes() -> None:
    NOTES.clear()


@task
async def note(text: str) -> str:
    NOTES.append(text)
    return text


async def hold(name: str) -> None:
    try:
        await receive("never")
    finally:
        await asyncio.gather(note(f"free {name}"), note(f"bill {name}"))


async def work() -> None:
    await note("first")
    await note("second")
    await hold("worker")


@workflow
async def leaves(fails: bool) -> None:
    branches = [asyncio.create_task(hold("seat")), asyncio.create_task(work())]
    await asyncio.sleep(0)
    if fails:
        raise LHTaskException("declined", f"{len(branches)} remain")


def test_remaining_branches_finish_their_tasks_and_clean_up() -> None:
    simulate(leaves, False, mode=Mode.RELOADED)
    assert sorted(NOTES) == ["bill seat", "bill worker", "first", "free seat", "free worker", "second"]


def test_a_business_exception_cancels_their_tasks_but_not_their_cleanup() -> None:
    with pytest.raises(Failed, match="2 remain"):
        simulate(leaves, True, mode=Mode.RELOADED)
    assert sorted(NOTES) == ["bill seat", "free seat"]


@workflow
async def locks(is_branch: bool) -> None:
    lock = asyncio.Lock()
    await lock.acquire()

    async def clean_up() -> None:
        try:
            await asyncio.sleep(60)
        finally:
            await lock.acquire()

    branch = asyncio.create_task(clean_up())
    await (asyncio.sleep(0) if is_branch else branch)


@workflow
async def awaits_a_correction() -> None:
    is_approved = False
    await until(lambda: is_approved)


def test_a_deadlock_is_explained(caplog: pytest.LogCaptureFixture) -> None:
    with pytest.raises(Stuck):
        simulate(awaits_a_correction)
    assert not caplog.text
    with pytest.raises(Stuck):
        simulate(locks, False)
    assert "for something that no branch can do any more" in caplog.text
    with pytest.raises(Failed, match=r"has ended, but a branch waits at \S*test_endings.py:\d+ for"):
        simulate(locks, True)


@workflow
async def child(text: str) -> str:
    return text


@workflow
async def fans_out() -> list[str]:
    async with asyncio.timeout(60):
        return await asyncio.gather(*(call(str(n)) for n in range(9) for call in (note, child)))


@pytest.mark.parametrize(
    ("limits", "most"), [({"OPEN_TASKS_MAX": 2, "OPEN_CHILDREN_MAX": 3}, 6), ({"_ARGUMENTS_BYTES_MAX": 0}, 19)]
)
def test_tasks_and_children_beyond_the_limits_begin_later(limits: dict[str, int], most: int) -> None:
    run, counts = SimulatedRun(fans_out, Mode.ALTERNATING), []
    next_batch = run.schedule.next_batch
    run.schedule.next_batch = lambda: counts.append(len(run.schedule.open)) or next_batch()
    with mock.patch.multiple(steps, **limits):
        run.run({})
    assert sorted(NOTES) == [str(n) for n in range(9)]
    assert counts[0] < 19
    assert max(counts) <= most


@workflow
async def drops_a_lock() -> str:
    lock = threading.Lock()
    text = str(lock.locked())
    return await note(text)


def test_an_unstorable_value_that_is_not_read_again_is_harmless() -> None:
    assert simulate(drops_a_lock, mode=Mode.RELOADED) == "False"
