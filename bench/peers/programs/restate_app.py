"""The application for Restate, with the web server of its SDK. A worker's server is the admin API."""

import argparse
import asyncio
import json
import socket
from decimal import Decimal

import aiohttp
import restate
from pydantic import BaseModel

from bench.peers.programs import business, documents, plain_steps, variant
from bench.peers.programs.business import BATCH_AT_ONCE, FAN_OUT_HELPERS, Message, Order
from bench.peers.programs.load import LENGTH, measure_runs, parse_arguments

log = restate.getLogger("shop")
order_steps = plain_steps if variant.HAS_PLAIN_STEPS else business
service = restate.Service("Bench")
"""A plain service does less than a `restate.Workflow`, which also keeps a state and a result under a key."""


async def increment(number: int) -> int:
    """Is a step."""
    return number + 1


@service.handler()
async def chain(context: restate.Context, number: int) -> int:
    """Takes `LENGTH` steps."""
    for _ in range(LENGTH):
        number = await context.run_typed("increment", increment, number=number)
    return number


@service.handler()
async def checkout(context: restate.Context, order: Order) -> str:
    """Is the real order: five steps, two of them at once."""
    total = sum((line.price * line.quantity for line in order.lines), Decimal(0)) * (1 - order.discount)
    reservation = await context.run_typed("reserve", order_steps.reserve, order=order)
    try:
        receipt = await context.run_typed("charge", order_steps.charge, customer=order.customer, amount=total)
    except restate.TerminalError:
        await context.run_typed("release", order_steps.release, reservation=reservation)
        raise
    log.info("order %s is paid: %s", order.number, receipt)
    shipped = context.run_typed("ship", order_steps.ship, order=order, reservation=reservation)
    mailed = context.run_typed("send_mail", order_steps.send_mail, customer=order.customer, receipt=receipt)
    parcel, _ = [await it for it in await restate.gather(shipped, mailed)]
    entry = await context.run_typed("book", order_steps.book, number=order.number, amount=total)
    return f"order {order.number}: {total:.2f} EUR, {parcel}, {entry}"


@service.handler()
async def agent(context: restate.Context, question: str) -> str:
    """Gives a model the whole conversation, until it asks for no more tools."""
    messages = [Message(role="user", text=question)]
    while True:
        reply = await context.run_typed("ask_model", business.ask_model, messages=messages)
        if reply.tool is None:
            return reply.text
        found = await context.run_typed("call_tool", business.call_tool, tool=reply.tool, query=reply.text)
        messages += [reply, Message(role="tool", text=found)]


@service.handler()
async def batch(context: restate.Context, first: int) -> int:
    """Executes a step for each record, one slice after the other."""
    records, total = (await context.run_typed("read_page", business.read_page, first=first)).records, 0
    for start in range(0, len(records), BATCH_AT_ONCE):
        part = records[start : start + BATCH_AT_ONCE]
        steps = [context.run_typed("import_record", business.import_record, record=it) for it in part]
        total += sum([await it for it in await restate.gather(*steps)])
    return total


@service.handler()
async def fan_out(context: restate.Context, first: int) -> int:
    """Executes the first steps of all helpers, and then their second steps. Steps must begin in a fixed order."""
    numbers = range(first, first + FAN_OUT_HELPERS)
    reads = [context.run_typed("read_record", business.read_record, number=number) for number in numbers]
    records = [await read for read in await restate.gather(*reads)]
    steps = [context.run_typed("import_record", business.import_record, record=record) for record in records]
    return sum([await step for step in await restate.gather(*steps)])


@service.handler()
async def ingest(context: restate.Context, size: int) -> int:
    """Passes a text from step to step. Only the results travel to the server."""
    page = (await context.run_typed("fetch_text", documents.fetch_text, size=size)).strip()
    cleaned = (await context.run_typed("clean_text", documents.clean_text, page=page)).strip()
    return await context.run_typed("store_text", documents.store_text, page=cleaned)


WORKFLOWS = {"steps": chain, "order": checkout, "agent": agent, "batch": batch, "fan_out": fan_out}
WORKFLOWS |= dict.fromkeys(documents.SIZES, ingest)


async def work(admin: str) -> None:
    """Serves the service until the process is ended."""
    with socket.create_server(("127.0.0.1", 0)) as free:  # `serve` does not return the port that it gets for 0
        port = free.getsockname()[1]
    serving = asyncio.create_task(restate.serve(restate.app([service]), host="127.0.0.1", port=port))
    deployment = {"uri": f"http://127.0.0.1:{port}", "force": True}
    async with aiohttp.ClientSession(raise_for_status=True) as client:  # Restate repeats its discovery
        await client.post(f"http://{admin}/deployments", json=deployment)
    print("ready", flush=True)
    await serving


async def start_runs(arguments: argparse.Namespace) -> None:
    """Calls the handler with aiohttp, which takes much less processor time than the client of Restate's SDK."""
    url = f"http://{arguments.server}/{service.name}/{WORKFLOWS[arguments.role].__name__}"
    connector = aiohttp.TCPConnector(limit=0)
    async with aiohttp.ClientSession(connector=connector, raise_for_status=True) as client:

        async def run(value: object) -> object:
            body = value.model_dump_json() if isinstance(value, BaseModel) else json.dumps(value)
            async with client.post(url, data=body, headers={"content-type": "application/json"}) as response:
                return json.loads(await response.read())

        await measure_runs(run, arguments)


if __name__ == "__main__":
    parsed = parse_arguments("work", *WORKFLOWS)
    asyncio.run(work(parsed.server) if parsed.role == "work" else start_runs(parsed))
