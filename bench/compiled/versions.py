"""Runs the case `deploy_check`: the time that `lh deploy` takes to compare a program with many versions in use.

`check_s` is the median duration of the check, without compiling.
"""

import runpy
import statistics
import time
from pathlib import Path
from typing import Any

from bench.cases.throughput import progress
from bench.compiled.cases import config_of
from bench.process import wait_until_idle
from bench.server import running_server
from bench.setting import Setting
from bench.summary import Summary, single_server
from littlehorse.client import Client
from littlehorse.durable.deploying.deployment import Deployment

VERSIONS = 50
STARTS_MAX = 10_000
"""Number of the runs that are started together."""
PROGRAM = """
from dataclasses import dataclass
from littlehorse.durable import receive, task, workflow

class Declined(Exception):
    pass

@dataclass
class Order:
    {field}: int

@task
async def reserve(order: Order) -> Order:
    return order

@task
async def charge(order: Order) -> str:
    raise Declined()

@workflow(name="bench-versions")
async def sale(cents: int) -> str:
    await receive("go")
    try:
        return await charge(await reserve(Order(cents + {number})))
    except Declined:
        return "declined"
"""


def _release(folder: Path, number: int, field: str = "cents") -> Any:
    path = folder / f"release_{number}.py"
    path.write_text(PROGRAM.format(number=number, field=field), encoding="utf-8")
    return runpy.run_path(str(path), run_name="release")["sale"]


def deploy_check(setting: Setting) -> Summary:
    """Spreads open runs over 50 versions, and measures the check of an edit that breaks all of them."""
    runs, out, seconds = max(setting.sizes.open_runs // VERSIONS, 1), setting.out, []
    with (
        running_server(out / "versions-data", setting.shards, out / "versions-server.log", setting.lh) as server,
        config_of(server) as config,
        Client(config) as client,
    ):
        for number in range(VERSIONS):
            Deployment([sale := _release(out, number)]).register(config)
            for first in range(0, runs, STARTS_MAX):
                client.start_many(client.workflow(sale).prepare(it) for it in range(min(STARTS_MAX, runs - first)))
        wait_until_idle(server.process_id)
        deployment = Deployment([_release(out, VERSIONS, "amount")])
        for _ in range(setting.effort.rounds):
            start = time.perf_counter()
            breaking_changes = deployment.check(config, is_required=True).breaking_changes
            seconds.append(time.perf_counter() - start)
    found = sum({each.version: each.open_runs for each in breaking_changes}.values())
    problems = [] if found == runs * VERSIONS else [f"the check has found {found} of {runs * VERSIONS} runs"]
    progress(f"deploy_check: {statistics.median(seconds):.2f} s for {found:,} runs")
    figures = {"check_s": round(statistics.median(seconds), 3), "runs": found, "errors": len(problems)}
    return single_server(setting.shards).as_keys() | figures | {"problems": problems}
