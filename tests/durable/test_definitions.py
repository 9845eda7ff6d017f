"""Decorated functions run as plain Python when they are called, and as jobs with the options of their decorators."""

import asyncio
import os
from dataclasses import dataclass
from datetime import timedelta
from decimal import Decimal
from typing import Any

import pytest

from littlehorse.client import AsyncClient, Client, InvalidRequest, MaskedValue, NotFound, RunFailed
from littlehorse.config import LHConfig
from littlehorse.durable import (
    CONTEXT,
    Backoff,
    DirectRun,
    Limit,
    ask,
    each,
    emit,
    external_task,
    on,
    receive,
    task,
    until,
    workflow,
)
from littlehorse.model import GetLatestWfSpecRequest, TaskDefId
from littlehorse.testing import Server
from littlehorse.worker import WorkerContext, Workers


@task
def price_of(item: "Item", count: int = 1) -> "Item":
    return Item(item.name, item.price * count)


@dataclass
class Item:
    name: str
    price: Decimal


@task(name="third-time", retries=2, backoff=Backoff(0.01, 1.1, timedelta(seconds=1)), timeout=timedelta(minutes=2))
async def flaky(context: WorkerContext = CONTEXT) -> int:
    if context.attempt_number < 2:
        raise ConnectionError("not yet")
    return context.attempt_number


@task(masked=["card", "return"])
async def tokenize(card: str, shop: str) -> str:
    return card[::-1]


@task
def process_id() -> int:
    return os.getpid()


@external_task
async def send_invoice(cents: int) -> str:
    raise NotImplementedError


@workflow
async def review(key: str, limit: int) -> str:
    raised = 0

    @on("raise")
    def add(amount: int) -> None:
        nonlocal raised
        raised += amount

    await until(lambda: raised >= limit)
    await emit("raised", raised)
    item = await ask(Item, group="buyers")
    return f"{item.name} {await receive('paid', int, key=key)}"


def test_a_direct_call_is_plain_python_without_retries() -> None:
    assert asyncio.run(price_of(Item("tea", Decimal(2)), count=3)) == Item("tea", Decimal(6))
    assert (price_of.name, flaky.name, price_of.__name__) == ("price-of", "third-time", "price_of")
    with pytest.raises(ConnectionError):
        asyncio.run(flaky())
    with pytest.raises(NotImplementedError, match="send-invoice is an external task"):
        asyncio.run(send_invoice(1))


def test_a_direct_run_gets_events_and_answers() -> None:
    async def main() -> None:
        run = DirectRun(review("order-1", 5))
        run.send_event("raise", 2)  # before the handler is defined
        run.send_event("paid", 1, correlation_key="order-2")
        run.send_event("paid", 7, correlation_key="order-1")
        await asyncio.sleep(0)
        run.send_event("raise", 4)
        run.answer(Item("tea", Decimal(1)))
        assert await run.result() == "tea 7"
        assert run.events == [("raised", 6)]

    asyncio.run(main())
    with pytest.raises(RuntimeError, match="run it in a DirectRun"):
        asyncio.run(review("order-1", 0))


def test_each_begins_no_call_after_a_failure_and_finishes_the_others() -> None:
    finished = []

    async def call(number: int) -> int:
        for _ in range(3 - number):
            await asyncio.sleep(0)
        if number == 1:
            raise KeyError(number)
        finished.append(number)
        return number

    assert asyncio.run(each((call(number) for number in (0, 2, 3)), at_once=2)) == [0, 2, 3]
    finished.clear()
    with pytest.raises(KeyError):
        asyncio.run(each((call(number) for number in range(9)), at_once=2))
    assert finished == [0]


@pytest.mark.parametrize(
    ("decorator", "options", "message"),
    [
        (task, {"retrys": 1}, "no option retrys"),
        (task, {"retries": -1}, "retries is -1"),
        (task, {"timeout": 0}, "The timeout is 0 s"),
        (task, {"timeout": "1m"}, "give a number of seconds"),
        (task, {"backoff": Backoff(multiplier=0.5)}, "multiplier of at least 1"),
        (task, {"masked": "cart"}, "masked names cart"),
        (task, {"name": "_"}, "cannot be the name"),
        (task, {"limits": Limit("x", task="other", running=1)}, "remove its task="),
        (workflow, {"searchable": ["cart"]}, "no parameter or variable cart"),
        (workflow, {"retention": -1}, "The retention is -1"),
    ],
)
def test_an_invalid_option_is_refused_at_the_definition(decorator: Any, options: dict[str, Any], message: str) -> None:
    with pytest.raises((TypeError, ValueError), match=message):
        decorator(**options)(tokenize.function)


def test_jobs_have_the_types_and_options_of_their_decorators(lh_server: Server) -> None:
    async def main() -> None:
        tasks = [price_of, flaky, tokenize, process_id, send_invoice]
        async with Workers(tasks, in_processes=["process-id"]), AsyncClient() as client:
            run = await client.run_task(price_of, Item("tea", Decimal("1.10")), count=2, key="a")
            assert await run.result(timeout=60) == Item("tea", Decimal("2.20"))
            assert await client.run("a", of=price_of).result() == Item("tea", Decimal("2.20"))
            assert await client.run("a").result() == {"name": "tea", "price": "2.20"}
            assert await (await client.task(flaky)()).result(timeout=60) == 2
            with pytest.raises(RunFailed, match="not yet"):
                await (await client.run_task(flaky, retries=1)).result(timeout=60)
            with pytest.raises(MaskedValue):
                await (await client.run_task(tokenize, "4242", "shop")).result(timeout=60)
            assert await (await client.run_task(process_id)).result(timeout=60) != os.getpid()
            with pytest.raises(NotFound, match="send-invoice"):
                await client.run_task(send_invoice, 5)

    asyncio.run(main())
    config = LHConfig()
    stub = config.stub()
    assert [each.type_def.masked for each in stub.GetTaskDef(TaskDefId(name="tokenize")).input_vars] == [True, False]
    spec = stub.GetLatestWfSpec(GetLatestWfSpecRequest(name="task-third-time"))
    nodes = [node.task for node in spec.thread_specs["entrypoint"].nodes.values() if node.task.retries]
    assert sorted((n.retries, n.timeout_seconds, n.exponential_backoff.base_interval_ms) for n in nodes) == [
        (1, 120, 10),
        (2, 120, 10),
    ]
    config.close()


def test_a_wrong_start_says_what_to_do(lh_server: Server) -> None:
    @workflow
    async def buy(item: Item) -> None: ...

    untyped: Any = Client()
    with untyped as client:
        with pytest.raises(NotFound, match=r"Deploy it with .*deploy\(review\)"):
            client.start(review, "a", 1, key="b")
        with pytest.raises(TypeError, match="review: missing a required argument: 'limit'"):
            client.start(review, "a")
        with pytest.raises(TypeError, match="key is both a parameter of review and an option"):
            client.start(review, key="a", limit=1)
        with pytest.raises(TypeError, match="as in a call of the function"):
            client.start(buy, inputs={"item": None})
        with pytest.raises(TypeError, match="is not a workflow"):
            client.start(review.function, "a", 1)
        with pytest.raises(InvalidRequest, match=r"item cannot be sent.*price"):
            client.start(buy, {"name": "tea"})


def test_an_annotation_may_name_a_later_class_without_quotes() -> None:
    namespace: dict[str, Any] = {"task": task}
    exec("@task\ndef charge(order: Order) -> int: ...\nclass Order: ...", namespace)
    assert namespace["charge"].signature.parameters["order"].annotation is namespace["Order"]
