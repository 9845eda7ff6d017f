"""A program for type checkers, which is never run. Each line that ends with `# wrong` has one mistake."""

import asyncio
from dataclasses import dataclass
from functools import partial
from typing import Any, assert_type

from littlehorse.client import AsyncClient, Client, Run
from littlehorse.durable import (
    CONTEXT,
    DirectRun,
    ask,
    current_run,
    each,
    external_task,
    on,
    on_request,
    receive,
    send_event,
    task,
    until,
    workflow,
)
from littlehorse.worker import WorkerContext, Workers


@dataclass
class Order:
    number: str
    cents: int


@dataclass
class Receipt:
    number: str


@task(retries=3, timeout=30)
async def charge(order: Order, context: WorkerContext = CONTEXT) -> Receipt:
    return Receipt(context.idempotency_key)


@task
def weigh(order: Order, packed: bool = False) -> float:
    return order.cents / 100


@external_task(name="mail")
async def send_mail(text: str) -> None:
    raise NotImplementedError


def plain(text: str, times: int) -> str:
    return text * times


@workflow(searchable="attempt")
async def checkout(order: Order, attempt: int = 0) -> Receipt:
    is_cancelled = False

    @on("cancel")
    def cancel() -> None:
        nonlocal is_cancelled
        is_cancelled = True

    receipt, weight = await asyncio.gather(charge(order), weigh(order, packed=True))
    assert_type(weight, float)
    assert_type(await each((weigh(order) for _ in range(3)), at_once=2), list[float])
    assert_type(await receive("paid", Receipt), Receipt)
    assert_type(await ask(Order, group="sales"), Order)
    await until(lambda: is_cancelled)
    await send_mail(receipt.number)
    return receipt


@workflow
async def mistakes(order: Order) -> Receipt:
    receipt = await charge(order)
    await send_mail(order.cents)  # wrong: argument type
    await weigh()  # wrong: missing argument
    await send_mail(receipt.numbr)  # wrong: misspelt field
    await checkout(receipt)  # wrong: model
    charge(order)  # wrong: missing await
    weigh(order)  # wrong: missing await
    checkout(order)  # wrong: missing await
    return await weigh(order)  # wrong: result type


class Orders:
    @task
    async def save(self, order: Order) -> Receipt:
        return Receipt(order.number)

    @task(retries=2)
    def count(self) -> int:
        return 1


orders = Orders()


@workflow
async def dispatcher(order: Order) -> Receipt:
    @on_request("add")
    async def add(other: Order) -> Receipt:
        return await orders.save(other)

    assert_type(await Orders.save(order), Receipt)
    assert_type(await orders.count.with_options(retries=0)(), int)
    assert_type(await charge.with_options(timeout=5)(order), Receipt)
    assert_type(await checkout.with_options(key=7).start(order), str)
    await send_event("paid", order, run_id=current_run().parent_id)
    await orders.save(order.number)  # wrong: argument type
    await Orders.count(order)  # wrong: further argument
    await charge.with_options(key="a")(order)  # wrong: option
    await charge.with_options(timeout=5)()  # wrong: missing argument
    await checkout.start()  # wrong: missing argument
    checkout.start(order)  # wrong: missing await
    if order.cents:
        dispatcher.continue_as_new(order.cents)  # wrong: argument type
    dispatcher.continue_as_new(order)


@task(retrys=3)  # wrong: option
def misspelt() -> None: ...


def synchronous(client: Client, order: Order, receipt: Receipt) -> str:
    Workers([checkout, charge, orders])
    assert_type(client.run("a").request("add", order, reply=Receipt), Receipt)
    assert_type(client.start(checkout, order).result(), Receipt)
    assert_type(client.start(checkout, order=order, attempt=2).result(timeout=5), Receipt)
    assert_type(client.start(checkout, order, key="a").result(), Receipt)
    assert_type(client.start(checkout, order, 2, key=7).result(), Receipt)
    assert_type(client.workflow(checkout, key="a")(order=order).result(), Receipt)
    assert_type(client.run("a", of=checkout).result(), Receipt)
    assert_type(client.run_task(charge, order).result(), Receipt)
    assert_type(client.run_task(weigh, order, retries=2).result(), float)
    assert_type(client.task(weigh, key="a")(order, packed=True).result(), float)
    runs = client.start_many(client.workflow(checkout, key=number).prepare(order) for number in range(3))
    assert_type(runs, list[Run[Receipt]])
    assert_type([run.result() for run in client.as_completed(runs, timeout=5)], list[Receipt])
    jobs = client.start_many([client.task(weigh, retries=2).prepare(order, packed=True)], return_exceptions=True)
    assert_type(jobs, list[Run[float] | Exception])
    assert_type(client.start_many([client.workflow("checkout").prepare(order=order)])[0].result(), Any)
    client.workflow(checkout).prepare(receipt)  # wrong: model
    client.task(charge).prepare()  # wrong: missing argument
    client.as_completed(jobs)  # wrong: argument type
    by_name: Run = client.start("checkout", key="a", inputs={"order": order})
    assert_type(by_name.result(), Any)
    assert_type(by_name.result(Receipt), Receipt)
    assert_type(client.run_task("charge", order, retries=2).result(), Any)
    assert_type(client.run_task(plain, "a", times=2, retries=2).result(), Any)
    assert_type(client.task(partial(plain, "a"))(2).result(), Any)
    client.start(checkout, order, "2")  # wrong: argument type
    client.start(checkout, order, "2", key="a")  # wrong: argument type
    client.start(checkout)  # wrong: missing argument
    client.start(checkout, key="a")  # wrong: missing argument
    client.start(checkout, receipt)  # wrong: model
    client.start(checkout, receipt, key="a")  # wrong: model
    client.workflow(checkout)(receipt)  # wrong: model
    client.run_task(weigh, order, "yes")  # wrong: argument type
    client.run_task(charge)  # wrong: missing argument
    client.run_task(charge, receipt, retries=2)  # wrong: model
    client.task(charge)(receipt)  # wrong: model
    print(client.run_task(charge, order).result().numbr)  # wrong: misspelt field
    return client.start(checkout, order).result()  # wrong: result type


async def asynchronous(client: AsyncClient, order: Order, receipt: Receipt) -> str:
    run = await client.start(checkout, order, key="a")
    assert_type(await run.result(), Receipt)
    assert_type(await (await client.run_task(weigh, order)).result(), float)
    assert_type(await DirectRun(checkout(order)).result(), Receipt)
    assert_type(await DirectRun(dispatcher(order)).request("add", order, reply=Receipt), Receipt)
    async for job in client.as_completed(await client.start_many([client.task(weigh).prepare(order)])):
        assert_type(await job.result(), float)
    await client.start(checkout, receipt)  # wrong: model
    await client.run_task(charge)  # wrong: missing argument
    client.start(checkout, order)  # wrong: missing await
    return await run.result()  # wrong: result type
