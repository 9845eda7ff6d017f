"""The application of the case `sizing` that leaves a known number of orders on a server, finished or waiting."""

import argparse
import asyncio
import os
import signal
from decimal import Decimal
from typing import Any

from bench.peers.programs.business import Order, new_order
from bench.peers.programs.load import IN_FLIGHT, RESULT_SECONDS_MAX
from bench.peers.programs.own_workflows import book, checkout, reserve
from littlehorse.client import AsyncClient
from littlehorse.durable import deploy, emit, receive, workflow
from littlehorse.worker import Workers


@workflow
async def prepaid(order: Order) -> str:
    """Is an order that waits for its payment after one task."""
    await reserve(order)
    await emit("reserved", order.number)
    return await book(order.number, await receive("paid", Decimal))


async def work() -> None:
    """Executes tasks until SIGTERM."""
    stop = asyncio.Event()
    async with Workers([checkout, prepaid]) as workers:
        await workers.ready()
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
        print("ready", flush=True)
        await stop.wait()


async def store(state: str, count: int) -> None:
    """Starts so many orders, and returns when all have reached that state."""
    numbers = iter(range(count))
    definition: Any = checkout if state == "finished" else prepaid

    async def repeat(client: AsyncClient) -> None:
        for number in numbers:
            run = await client.start(definition, new_order(number))
            if state == "finished":
                await run.result(timeout=RESULT_SECONDS_MAX)
            else:
                await run.event("reserved", timeout=RESULT_SECONDS_MAX)

    async with AsyncClient() as client:
        await asyncio.gather(*(repeat(client) for _ in range(IN_FLIGHT)))


def main() -> None:
    """Takes the role that the command line names."""
    parser = argparse.ArgumentParser()
    parser.add_argument("role", choices=("work", "finished", "waiting"))
    parser.add_argument("--server", required=True, metavar="HOST:PORT")
    parser.add_argument("--count", type=int, default=0)
    arguments = parser.parse_args()
    os.environ["LHC_API_HOST"], _, os.environ["LHC_API_PORT"] = arguments.server.rpartition(":")
    if arguments.role == "work":
        deploy(checkout, prepaid)
        asyncio.run(work())
    else:
        asyncio.run(store(arguments.role, arguments.count))


if __name__ == "__main__":
    main()
