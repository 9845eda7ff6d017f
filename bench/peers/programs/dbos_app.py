"""The application for DBOS on PostgreSQL, with the connections that `tuning.py` tries.

DBOS is a library, so the client calls the workflows in its own process, without a worker. This is its fastest way:
a queue between two processes would add polling for work and for results.
"""

import argparse
import asyncio
import logging
import os
from decimal import Decimal

from dbos import DBOS

from bench.peers.programs import business
from bench.peers.programs.business import BATCH_AT_ONCE, FAN_OUT_HELPERS, Message, Order
from bench.peers.programs.load import measure_runs, parse_arguments
from bench.peers.programs.variant import CONNECTIONS_VARIABLE

log = logging.getLogger("shop")

reserve = DBOS.step()(business.reserve)
release = DBOS.step()(business.release)
charge = DBOS.step()(business.charge)
ship = DBOS.step()(business.ship)
send_mail = DBOS.step()(business.send_mail)
book = DBOS.step()(business.book)
ask_model = DBOS.step()(business.ask_model)
call_tool = DBOS.step()(business.call_tool)
read_page = DBOS.step()(business.read_page)
read_record = DBOS.step()(business.read_record)
import_record = DBOS.step()(business.import_record)


@DBOS.workflow()
async def checkout(order: Order) -> str:
    """Is the real order: five steps, two of them at once."""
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


@DBOS.workflow()
async def agent(question: str) -> str:
    """Gives a model the whole conversation, until it asks for no more tools."""
    messages = [Message(role="user", text=question)]
    while True:
        reply = await ask_model(messages)
        if reply.tool is None:
            return reply.text
        messages += [reply, Message(role="tool", text=await call_tool(reply.tool, reply.text))]


@DBOS.workflow()
async def batch(first: int) -> int:
    """Executes a step for each record. Steps must begin in a fixed order, so it takes one slice after the other."""
    records, total = (await read_page(first)).records, 0
    for start in range(0, len(records), BATCH_AT_ONCE):
        total += sum(await asyncio.gather(*map(import_record, records[start : start + BATCH_AT_ONCE])))
    return total


@DBOS.workflow()
async def fan_out(first: int) -> int:
    """Executes the first steps of all helpers, and then their second steps, which keeps their order fixed."""
    records = await asyncio.gather(*map(read_record, range(first, first + FAN_OUT_HELPERS)))
    return sum(await asyncio.gather(*map(import_record, records)))


WORKFLOWS = {"order": checkout, "agent": agent, "batch": batch, "fan_out": fan_out}


def main(arguments: argparse.Namespace) -> None:
    """Executes the load that the command line names."""
    DBOS(
        config={
            "name": "bench",
            "system_database_url": f"postgresql://bench@{arguments.server}/bench",
            "sys_db_pool_size": int(os.environ[CONNECTIONS_VARIABLE]),
            "db_engine_kwargs": {"pool_pre_ping": False},  # saves a round trip in each transaction
        }
    )
    DBOS.launch()
    try:
        asyncio.run(measure_runs(WORKFLOWS[arguments.role], arguments))
    finally:
        DBOS.destroy()


if __name__ == "__main__":
    main(parse_arguments(*WORKFLOWS))
