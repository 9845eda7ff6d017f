"""A loop over one task, whose worker has a single slot."""

import time
from datetime import timedelta

from littlehorse.durable import task, workflow

PAGES = 20


@task
async def bench_page() -> str:
    return time.time().hex()


@workflow(retention=timedelta(hours=1))
async def bench_export() -> list[float]:
    times = []
    for _ in range(PAGES):
        times.append(float.fromhex(await bench_page()))
    return times
