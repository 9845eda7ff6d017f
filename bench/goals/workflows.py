"""Runs the cases with Python workflows and `lh work`."""

import asyncio
import contextlib
import itertools
import math
import random
import time
from collections.abc import AsyncIterator, Collection, Sequence
from types import ModuleType
from typing import TypeAlias

from bench.clusters.workers import address_settings, running_workers
from bench.goals.figures import CAPACITY, Figure, gap_figures
from bench.goals.programs import export, order
from bench.goals.target import Options, Target
from bench.percentile import percentile
from bench.server import BenchError
from littlehorse.client import AsyncClient

GAP_ORDERS_PER_SECOND = 10
"""Low enough that the worker does not prefetch, which would hide a slow dispatch."""
EXPORT_PAUSE_S = 0.2
SERVERS_PER_WORKER = 3
RESULT_TIMEOUT_S = 60

TaskTimes: TypeAlias = list[float]
"""The result of a run: when each of its tasks ran."""


async def gaps(cases: Collection[str], target: Target, options: Options) -> list[Figure]:
    """Measures `gap`, `slot_gap` or both. Their workers age together under load, and are measured in turn."""
    async with _clients(target) as clients, contextlib.AsyncExitStack() as workers:
        loads = {}
        if "gap" in cases:
            workers.enter_context(_workers(order, 1, target, options))
            loads["gap"] = lambda seconds: _orders(clients, GAP_ORDERS_PER_SECOND, seconds)
        if "slot_gap" in cases:
            workers.enter_context(_workers(export, 1, target, options, "--concurrency=1"))
            loads["slot_gap"] = lambda seconds: _exports(clients, seconds)
        await asyncio.gather(*(load(options.worker_age) for load in loads.values()))
        figures = []
        for case, load in loads.items():
            runs = await load(options.seconds)
            gaps_ms = [(later - earlier) * 1000 for times in runs for earlier, later in itertools.pairwise(times)]
            figures += gap_figures(case, percentile(gaps_ms, 50), percentile(gaps_ms, 99), len(gaps_ms))
        return figures


async def capacity(target: Target, options: Options) -> list[Figure]:
    """Derives the rate at which the busiest server would use one core, from the same light load per server.

    Saturated servers that share the cores of this machine would show nothing about scaling.
    """
    size = len(target.addresses)
    rate = options.capacity_rate * size
    async with _clients(target) as clients:
        with _workers(order, math.ceil(size / SERVERS_PER_WORKER), target, options):
            await _orders(clients, rate, options.warmup)
            before = target.processor_seconds()
            runs = await _orders(clients, rate, options.seconds)
            after = target.processor_seconds()
    if len(after) < size:
        raise BenchError("the processor time of a server is not in /proc")
    used = [end - start for start, end in zip(before, after, strict=True)]
    if not any(used):
        raise BenchError("the servers used too little processor time to measure: raise --seconds")
    tasks = sum(map(len, runs))
    return [
        Figure("capacity", CAPACITY, tasks / max(used)),
        Figure("capacity", "µs of all servers per task", sum(used) / tasks * 1e6),
        Figure("capacity", "cores that the servers used", sum(used) / options.seconds),
        Figure("capacity", "busiest server ÷ mean", max(used) / sum(used) * size),
    ]


async def _orders(clients: Sequence[AsyncClient], rate: float, seconds: float) -> list[TaskTimes]:
    """Starts orders at random moments, however slow the servers are."""
    chance = random.Random(0)
    moments = sorted(chance.uniform(0, seconds) for _ in range(math.ceil(rate * seconds)))
    began, runs = time.monotonic(), []
    for moment, client in zip(moments, itertools.cycle(clients)):
        await asyncio.sleep(began + moment - time.monotonic())
        prepared = client.workflow(order.bench_order).prepare()
        runs.append(asyncio.ensure_future(prepared.result(timeout=RESULT_TIMEOUT_S)))
    return await asyncio.gather(*runs)


async def _exports(clients: Sequence[AsyncClient], seconds: float) -> list[TaskTimes]:
    """Executes one export at a time, so that the worker's slot is free whenever a task is due."""
    end, runs = time.monotonic() + seconds, list[TaskTimes]()
    while time.monotonic() < end:
        client = clients[len(runs) % len(clients)]
        runs.append(await client.workflow(export.bench_export).prepare().result(timeout=RESULT_TIMEOUT_S))
        await asyncio.sleep(EXPORT_PAUSE_S)
    return runs


@contextlib.asynccontextmanager
async def _clients(target: Target) -> AsyncIterator[list[AsyncClient]]:
    """Opens a client for each server. They stand for many processes, each of which picks a server at random."""
    async with contextlib.AsyncExitStack() as opened:
        clients = []
        for config in map(target.config_for, target.addresses):
            opened.push_async_callback(config.aclose)
            clients.append(await opened.enter_async_context(AsyncClient(config)))
        yield clients


def _workers(
    program: ModuleType, count: int, target: Target, options: Options, *flags: str
) -> contextlib.AbstractContextManager[None]:
    settings = {**target.settings, **address_settings(target.addresses)}
    return running_workers(options.lh, program.__name__, settings, options.folder, count, flags)
