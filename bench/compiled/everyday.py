"""Measures everyday workflows with a Python worker, in pairs against another installation of the package.

    python bench/compiled/everyday.py --against /path/to/other/.venv/bin/python

Each measurement is a process with its own server, worker and client. The file uses only released names, and imports
nothing from `bench`, so that the other installation can execute it.
"""

import argparse
import asyncio
import logging
import os
import statistics
import subprocess
import sys
import time
from dataclasses import dataclass
from typing import Any

from littlehorse.client import AsyncClient
from littlehorse.durable import task, workflow
from littlehorse.testing import Server

log = logging.getLogger("everyday")
IN_FLIGHT = 32


@dataclass
class Order:
    """The record of the saga."""

    number: int
    cents: int
    is_express: bool


@task
async def echo(number: int) -> int:
    """Returns its input."""
    return number


@task
async def handle(order: Order) -> str:
    """Stands for each step of the saga."""
    return f"done {order.number}"


@task
async def fetch(number: int) -> Order:
    """Returns a record."""
    return Order(number, 100 + number, False)


@workflow
async def chain(number: int) -> int:
    """Passes a number through ten tasks."""
    number = await echo(await echo(await echo(await echo(await echo(number)))))
    return await echo(await echo(await echo(await echo(await echo(number)))))


@workflow
async def saga(number: int) -> int:
    """Has a record, a compensation, a condition and a log line."""
    order = await fetch(number)
    await handle(order)
    try:
        receipt = await handle(order)
    except ValueError:
        await handle(order)
        raise
    log.info("charged %s", receipt)
    if order.cents > 100 and not order.is_express:
        await handle(order)
    return order.number


@workflow
async def loop(count: int) -> int:
    """Executes a task in each round."""
    total = 0
    for _ in range(count):
        total += await echo(1)
    return total


@workflow
async def into_list(count: int) -> int:
    """Collects records in a list."""
    orders = []
    for number in range(count):
        orders.append(await fetch(number))
    return len(orders)


@workflow
async def into_dict(count: int) -> int:
    """Collects records in a dict."""
    orders = {}
    for number in range(count):
        orders[f"order-{number}"] = await fetch(number)
    return len(orders)


CASES: dict[str, tuple[Any, list[int]]] = {
    "chain": (chain, list(range(300))),
    "saga": (saga, list(range(500))),
    "loop": (loop, [5_000]),
    **{f"{it.__name__}_{count}": (it, [count]) for it in (into_list, into_dict) for count in (1_000, 10_000)},
}
"""Each workflow with the inputs of its runs, which are also their results."""


async def seconds_of(server: Server, definition: Any, inputs: list[int]) -> float:
    """Returns the time in which the runs complete."""
    async with server.workers(definition), AsyncClient() as client:

        async def execute(numbers: list[int]) -> None:
            for number in numbers:
                if (result := await (await client.start(definition, number)).result(timeout=1800)) != number:
                    raise AssertionError(f"{definition.name}({number}) gave {result}")

        await execute([20])
        began = time.perf_counter()
        await asyncio.gather(*(execute(inputs[first::IN_FLIGHT]) for first in range(IN_FLIGHT)))
        return time.perf_counter() - began


def measure(python: str, case: str) -> float:
    """Returns the seconds of a case in a new process."""
    return float(subprocess.check_output([python, __file__, "--one", case], text=True))


def report(title: str, ratios: list[float]) -> None:
    """Prints the median and the range of pairs."""
    print(f"{title}: {statistics.median(ratios):.2f} ({len(ratios)} pairs, {min(ratios):.2f} to {max(ratios):.2f})")


def main() -> None:
    """Measures the cases that the command line names; all by default."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cases", nargs="*", default=["chain", "saga", "loop", "into_list", "into_dict"])
    parser.add_argument("--against", default=sys.executable, help="the Python of the other installation")
    parser.add_argument("--pairs", type=int, default=5)
    parser.add_argument("--one", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.one:
        with Server() as server:
            os.environ.update(server.settings)
            print(asyncio.run(seconds_of(server, *CASES[options.one])))
        return
    for case in options.cases:
        if case in CASES:
            rates = [measure(options.against, case) / measure(sys.executable, case) for _ in range(options.pairs)]
            report(f"{case}, runs per second ÷ those of the other", rates)
        else:
            sizes = f"{case}_10000", f"{case}_1000"
            costs = [
                measure(sys.executable, sizes[0]) / 10 / measure(sys.executable, sizes[1]) for _ in range(options.pairs)
            ]
            report(f"{case}, time per item with 10,000 ÷ with 1,000", costs)


if __name__ == "__main__":
    main()
