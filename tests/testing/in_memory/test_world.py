"""The fixture `world` runs workflows as a server and its workers would (09/E-2910)."""

import asyncio
import functools
import subprocess
import sys
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from unittest import mock

import pytest

from littlehorse.client import Conflict, InvalidRequest, RequestFailed, RunFailed, TimedOut
from littlehorse.durable import (
    CONTEXT,
    Backoff,
    RetryAfter,
    ask,
    current_run,
    each,
    emit,
    external_task,
    finish_handlers,
    on,
    on_request,
    receive,
    send_event,
    task,
    until,
    workflow,
)
from littlehorse.exceptions import LHTaskException
from littlehorse.testing import TaskNotAllowed, World
from littlehorse.testing.in_memory import director
from littlehorse.worker import WorkerContext
from tests.support.driver import ROOT

HERE = sys.modules[__name__]
DAYS = 30


@task(retries=3, backoff=Backoff(initial=10, multiplier=3, maximum=60), no_retry=PermissionError)
async def charge(cents: int) -> str:
    return f"receipt for {cents}"


def with_tax(cents: int) -> int:
    return cents


@workflow
async def trial(cents: int) -> str:
    await asyncio.sleep(DAYS * 24 * 3600)
    return await charge(with_tax(cents))


def test_the_clock_moves_only_when_the_test_says_so(world: World) -> None:
    world.allow(charge)
    run = world.start(trial, 999)
    world.skip(days=30, seconds=-0.001)
    assert (run.status(), world.effects) == ("RUNNING", [])
    world.skip(seconds=0.001)
    assert (run.status(), run.result()) == ("COMPLETED", "receipt for 999")
    assert world.done(charge, cents=999) == world.effects != world.done(charge, cents=1)


def test_a_task_runs_only_if_the_test_has_named_it(world: World) -> None:
    """09/E-2911"""
    with pytest.raises(TaskNotAllowed, match=r"world.allow\(charge\)"):
        world.run(trial, 1)
    assert world.effects == []


@pytest.mark.parametrize(
    ("error", "attempts", "seconds", "status"),
    [
        (ConnectionError(), 4, 10 + 30 + 60, "ERROR"),
        (RetryAfter(500), 4, 1500, "ERROR"),
        (PermissionError(), 1, 0, "ERROR"),
        (LHTaskException("declined", "no"), 1, 0, "EXCEPTION"),
    ],
)
def test_retries_follow_the_options(world: World, error: Exception, attempts: int, seconds: int, status: str) -> None:
    began = world.now()
    with mock.patch.object(HERE, "charge", side_effect=error) as fake, pytest.raises(RunFailed) as failed:
        world.run(trial, 5).result()
    assert fake.await_args_list == [mock.call(5)] * attempts
    assert world.now() - began == timedelta(days=30, seconds=seconds)
    assert (failed.value.status, failed.value.is_instance(type(error))) == (status, True)


def test_patched_helpers_and_constants_reach_new_runs(world: World) -> None:
    world.allow(HERE)
    earlier = world.start(trial, 1)
    with mock.patch.object(HERE, "with_tax", return_value=7), mock.patch.object(HERE, "DAYS", 1):
        assert world.run(trial, 1).result() == "receipt for 7"
    assert earlier.status() == "RUNNING"
    assert earlier.result() == world.run(trial, 1).result() == "receipt for 1"


def test_an_assertion_in_a_fake_fails_the_test(world: World) -> None:
    world.replace(charge, lambda cents: pytest.fail("never charge"))
    with pytest.raises(pytest.fail.Exception, match="never charge"):
        world.run(trial, 1)


def test_a_world_works_inside_an_event_loop() -> None:
    async def test() -> str:
        with World() as world:
            world.replace(charge, returns="fake")
            return world.run(trial, 1).result()

    assert asyncio.run(test()) == "fake"


@task
def transfer(context: WorkerContext = CONTEXT) -> str:
    context.checkpoint(lambda _: context.resources.append(context.unique_idempotency_key))
    asyncio.run(asyncio.sleep(0))  # no event loop is running
    context.resources.remove("open")
    return context.unique_idempotency_key


@workflow
async def transferring() -> str:
    return await transfer()


@workflow
async def supervising() -> str:
    return await transferring()


def test_a_rescue_continues_a_child_with_its_key_and_its_checkpoints(world: World) -> None:
    bank: list[str] = []
    world.allow(transfer, resources=bank)
    run = world.run(supervising)
    assert run.status() == "ERROR"
    bank.append("open")
    run.rescue()
    assert bank == [run.result()] == [effect.key for effect in world.effects]
    with pytest.raises(Conflict, match="nothing in it has failed"):
        run.rescue()


def shouting(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        return function(*args, **kwargs).upper()

    return wrapper


@task
@shouting
def greet(name: str, *, mark: str = "!") -> str:
    return name + mark


class Shop:
    def __init__(self, price: Decimal) -> None:
        self._price = price

    @task
    async def price(self, count: int) -> Decimal:
        return count * self._price


@external_task
async def print_label(text: str) -> int:
    raise NotImplementedError


@workflow
async def mixed() -> tuple[str, Decimal, int]:
    return await greet(name="ada"), await Shop.price(2), await print_label("four")


def test_decorated_tasks_methods_and_external_tasks(world: World) -> None:
    world.allow(greet, Shop(Decimal("1.10")))
    world.replace(print_label, lambda text: len(text))
    assert world.run(mixed).result() == ("ADA!", Decimal("2.20"), 4)
    assert world.done(greet)[0].arguments == {"name": "ada", "mark": "!"}


@workflow
async def cart(total: int) -> int:
    added = 0
    is_closed = False

    @on("add")
    async def add(cents: int) -> None:
        nonlocal total, added
        await charge(cents)
        total += cents
        added += 1

    @on_request("share")
    def share(people: int) -> int:
        return total // people

    @on("close")
    def close() -> None:
        nonlocal is_closed
        is_closed = True

    await until(lambda: is_closed or added == 2)
    await finish_handlers()
    if not is_closed:
        cart.continue_as_new(total)
    return total


def test_handlers_and_requests_continue_as_new(world: World) -> None:
    world.allow(charge)
    run = world.start(cart, 0)
    for cents in range(1, 6):
        run.send_event("add", cents)
    assert (run.variable("added"), run.request("share", 3)) == (1, 5)
    with pytest.raises(RequestFailed, match="ZeroDivisionError"):
        run.request("share", 0)
    with pytest.raises(TimedOut, match=r"waits for add \(test_world.py"):
        run.result()
    run.send_event("close")
    assert (run.result(), len({effect.key for effect in world.effects})) == (15, 5)


def test_a_failed_handler_waits_for_a_rescue(world: World) -> None:
    world.replace(charge, mock.Mock(side_effect=[PermissionError, "receipt"]))
    run = world.start(cart, 0)
    run.send_event("add", 3)
    run.send_event("close")
    assert run.wait() == "RUNNING"
    run.rescue()
    assert run.result() == 3


@dataclass
class Vote:
    amount: Decimal


@workflow
async def voter(poll_id: str, user: str) -> None:
    await send_event("vote", await ask(Vote, user=user), run_id=poll_id)


@workflow
async def poll() -> list[Vote]:
    await receive("opened", key="today")
    for user in ("ada", "bob"):
        await voter.start(current_run().id, user)
    votes = [await receive("vote", Vote), await receive("vote", Vote)]
    await emit("closed", datetime.now(UTC))
    return votes


def test_runs_start_each_other_and_exchange_events(world: World) -> None:
    began = world.skip_to(datetime(2020, 2, 28, tzinfo=UTC))
    world.send_event("opened", key="today")
    world.answer(Vote(Decimal("1.5")), user="ada", after=timedelta(days=1))
    world.answer(Vote(Decimal(2)), user="bob")
    run = world.run(poll)
    assert run.result() == [Vote(Decimal(2)), Vote(Decimal("1.5"))]
    assert run.emitted("closed", datetime) == [began.replace(day=29)]
    assert [started.status() for started in world.runs(voter)] == ["COMPLETED"] * 2


@workflow
async def instalments() -> int:
    paying = asyncio.create_task(charge(1))
    paid = 0

    async def collect() -> None:
        nonlocal paid
        while True:
            paid += await receive("instalment", int)

    collecting = asyncio.create_task(asyncio.wait_for(collect(), 100))
    await paying
    await asyncio.wait([collecting])
    return paid if collecting.exception() else -1


def test_a_rescued_run_sees_the_events_that_came_in_time(world: World) -> None:
    """03/E-2900"""
    world.replace(charge, mock.Mock(side_effect=[PermissionError, "receipt"]))
    run = world.start(instalments)
    for cents in (1, 2, 4, 8):
        run.send_event("instalment", cents)
        world.skip(seconds=40)
    run.rescue()
    assert run.result() == 7


@workflow
async def transfers() -> list[int]:
    paying = asyncio.create_task(charge(1))
    paid = []

    async def collect() -> None:
        while True:
            paid.append(await receive("transfer", int, key="invoice-7"))

    collecting = asyncio.create_task(asyncio.wait_for(collect(), 100))
    await paying
    await asyncio.gather(collecting, return_exceptions=True)
    return paid


@workflow
async def payer() -> None:
    for cents in (1, 2, 4, 8):
        await send_event("transfer", cents, key="invoice-7")
        await asyncio.sleep(40)


def test_a_rescued_run_sees_the_events_that_its_key_got_in_time(world: World) -> None:
    """03/E-2904"""
    world.replace(charge, mock.Mock(side_effect=[PermissionError, "receipt"]))
    run = world.start(transfers)
    world.run(payer)
    run.rescue()
    assert run.result() == [1, 2, 4]


@task
async def charge_with_fee(cents: int) -> str:
    return await charge(cents + 1)


@workflow
async def purchase(seconds: int = 60) -> str:
    return await charge_with_fee.with_options(timeout=seconds)(5)


def test_a_task_that_another_one_calls_must_be_named_too(world: World) -> None:
    """09/E-2911"""
    world.allow(charge_with_fee)
    with pytest.raises(TaskNotAllowed, match="Another task calls the task charge"):
        world.run(purchase)
    world.allow(charge)
    assert world.run(purchase).result() == "receipt for 6"
    world.replace(charge, returns="fake")
    assert world.run(purchase).result() == "fake"
    world.replace(charge, lambda cents: charge(2 * cents))
    assert world.run(purchase).result() == "receipt for 12"
    assert len(world.done(charge, cents=6)) == 3


def test_a_task_that_hangs_times_out(world: World) -> None:
    world.replace(charge_with_fee, lambda cents: asyncio.sleep(5, "late"))
    with pytest.raises(RunFailed, match="TimeoutError"):
        world.run(purchase, 1).result()


@workflow
async def many(count: int) -> int:
    return len(await each((charge(cents) for cents in range(count)), at_once=100))


@pytest.mark.slow
def test_thousands_of_tasks(world: World) -> None:
    world.allow(charge)
    assert world.run(many, 3000).result() == len(world.effects) == 3000


def test_mistakes_are_named(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    world.allow(charge)
    with pytest.raises(TypeError, match="is not a task"):
        world.allow(with_tax)
    with pytest.raises(TypeError, match="no parameter euros"):
        world.done(charge, euros=1)
    with pytest.raises(TypeError, match="is not a workflow"):
        world.run(charge, 1)
    with pytest.raises(InvalidRequest, match="no event or form payed"):
        world.start(trial, 1).send_event("payed")
    with pytest.raises(ValueError, match="cannot go back"):
        world.skip(days=-1)
    world.send_event("payed")
    with pytest.raises(InvalidRequest, match="no event or form payed"):
        world.run(trial, 1)
    monkeypatch.setattr(director, "STEPS_MAX", 10)
    with pytest.raises(RuntimeError, match="not come to rest"):
        world.run(many, 10)


def test_exploring_needs_neither_the_extension_nor_pytest() -> None:
    program = """
import sys
sys.modules["littlehorse._core"] = sys.modules["littlehorse._server"] = sys.modules["pytest"] = None
from examples.saga import process
from littlehorse.testing import explore
explore(faults=1)(lambda world: (world.allow(process), world.run(process.trip, "Rome")))()
"""
    assert "Explored 16 scenarios" in subprocess.check_output([sys.executable, "-c", program], cwd=ROOT, text=True)
