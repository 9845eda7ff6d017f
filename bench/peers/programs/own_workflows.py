"""Defines the realistic workflows for this server."""

import asyncio
import logging
from decimal import Decimal

from bench.peers.programs import business, documents, plain_steps, variant
from bench.peers.programs.business import BATCH_AT_ONCE, FAN_OUT_HELPERS, Message, Order
from littlehorse.durable import each, task, workflow

log = logging.getLogger("shop")
order_steps = plain_steps if variant.HAS_PLAIN_STEPS else business

reserve = task(retries=variant.RETRIES)(order_steps.reserve)
release = task(retries=variant.RETRIES)(order_steps.release)
charge = task(retries=variant.RETRIES)(order_steps.charge)
ship = task(retries=variant.RETRIES)(order_steps.ship)
send_mail = task(retries=variant.RETRIES)(order_steps.send_mail)
book = task(retries=variant.RETRIES)(order_steps.book)
ask_model = task(retries=variant.RETRIES)(business.ask_model)
call_tool = task(retries=variant.RETRIES)(business.call_tool)
read_page = task(retries=variant.RETRIES)(business.read_page)
read_record = task(retries=variant.RETRIES)(business.read_record)
import_record = task(retries=variant.RETRIES)(business.import_record)
fetch_text = task(retries=variant.RETRIES)(documents.fetch_text)
clean_text = task(retries=variant.RETRIES)(documents.clean_text)
store_text = task(retries=variant.RETRIES)(documents.store_text)


@workflow
async def checkout(order: Order) -> str:
    """Is the real order: five tasks, two of them at once."""
    total = sum((line.price * line.quantity for line in order.lines), Decimal(0)) * (1 - order.discount)
    reservation = await reserve(order)
    try:
        receipt = await charge(order.customer, total)
    except Exception:
        await release(reservation)
        raise
    log.info("order %s is paid: %s", order.number, receipt)
    parcel, _ = await asyncio.gather(ship(order, reservation), send_mail(order.customer, receipt))
    entry = await book(order.number, total)
    return f"order {order.number}: {total:.2f} EUR, {parcel}, {entry}"


@workflow
async def agent(question: str) -> str:
    """Gives a model the whole conversation, until it asks for no more tools."""
    messages = [Message(role="user", text=question)]
    while True:
        reply = await ask_model(messages)
        if reply.tool is None:
            return reply.text
        messages += [reply, Message(role="tool", text=await call_tool(reply.tool, reply.text))]


@workflow
async def batch(first: int) -> int:
    """Executes a task for each record."""
    page = await read_page(first)
    return sum(await each((import_record(record) for record in page.records), at_once=BATCH_AT_ONCE))


@workflow
async def ingest(size: int) -> int:
    """Passes a text from task to task, and touches it in between."""
    page = (await fetch_text(size)).strip()
    cleaned = (await clean_text(page)).strip()
    return await store_text(cleaned)


async def copy_record(number: int) -> int:
    """Is a helper with two tasks."""
    return await import_record(await read_record(number))


@workflow
async def fan_out(first: int) -> int:
    """Executes all helpers at once."""
    return sum(await asyncio.gather(*(copy_record(first + offset) for offset in range(FAN_OUT_HELPERS))))
