"""An order of five different tasks."""

import time
from datetime import timedelta

from littlehorse.durable import task, workflow


@task
async def bench_reserve() -> str:
    return time.time().hex()


@task
async def bench_charge() -> str:
    return time.time().hex()


@task
async def bench_ship() -> str:
    return time.time().hex()


@task
async def bench_mail() -> str:
    return time.time().hex()


@task
async def bench_book() -> str:
    return time.time().hex()


@workflow(retention=timedelta(hours=1))
async def bench_order() -> list[float]:
    """Converts each result in Python, so that an activation lies between any two tasks."""
    times = []
    times.append(float.fromhex(await bench_reserve()))
    times.append(float.fromhex(await bench_charge()))
    times.append(float.fromhex(await bench_ship()))
    times.append(float.fromhex(await bench_mail()))
    times.append(float.fromhex(await bench_book()))
    return times
