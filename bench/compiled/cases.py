"""Runs the cases of compiled workflows: `compiled_chain`, `compiled_growth` and `compile_time`.

* `ratio_to_builder`, `cpu_ratio_to_builder`: tasks per second, and processor time per task, ÷ those of the builder.
* `growth`, `worst_growth`: processor time at the larger size ÷ at the smaller, for each row and over all.
* `compile_s`: the median duration; `lines`, `nodes`: the size of the function and of its WfSpec.
"""

import asyncio
import runpy
import statistics
import time
from functools import partial
from typing import Any

from bench.cases.throughput import alternate, drive_case, progress
from bench.cases.unit_costs import FACTOR
from bench.compiled import workflows
from bench.contract import Contract
from bench.process import cpu_seconds, wait_until_idle
from bench.server import BenchError, Server, running_server
from bench.setting import Setting
from bench.summary import NO_ENGINE, Summary, cpu_ratio, ratio, single_server, summarize
from littlehorse.client import AsyncClient
from littlehorse.config import LHConfig
from littlehorse.durable import WorkflowDefinition, deploy
from littlehorse.durable.compiler import compile_workflow
from littlehorse.worker import Workers
from littlehorse.worker.task_definition import put_task_def_request
from littlehorse.workflow import Workflow

LINES = 500
RUN_S_MAX = 1800
ROWS: dict[str, tuple[WorkflowDefinition[[int], int], int]] = {
    "fan_out": (workflows.fan_out, 1),
    "loop": (workflows.loop, FACTOR),
    "collecting_loop": (workflows.collecting_loop, 1),
    "computation": (workflows.computation, FACTOR),
}
"""Each workflow with its smaller number of items, in multiples of `--unit-size`."""


def config_of(server: Server) -> LHConfig:
    """Returns the settings of a client of this server."""
    host, _, port = server.address.rpartition(":")
    config = LHConfig()
    config.load({"LHC_API_HOST": host, "LHC_API_PORT": port})
    return config


def chain(setting: Setting) -> Summary:
    """Measures `chain10` with a compiled workflow and with the builder's equivalent, alternately."""
    data, log = setting.out / "compiled-data", setting.out / "compiled-server.log"
    with running_server(data, setting.shards, log, setting.lh) as server, Contract(server.address) as contract:
        deploy(workflows.chain, config=config_of(server))
        contract.call("PutTaskDef", put_task_def_request(workflows.echo.function, workflows.BUILT))
        contract.put_workflow(Workflow(workflows.BUILT, workflows.built_chain))
        names = {"builder": workflows.BUILT, "compiled": workflows.COMPILED}
        sides = {side: partial(drive_case, "chain10", setting, server, {"name": name}) for side, name in names.items()}
        drives = alternate(sides, setting)
    summary = summarize(drives["compiled"], single_server(setting.shards))
    summary["problems"] += summarize(drives["builder"], single_server(setting.shards))["problems"]
    pairs = drives["compiled"], drives["builder"]
    return summary | {"ratio_to_builder": ratio(*pairs), "cpu_ratio_to_builder": cpu_ratio(*pairs)}


def growth(setting: Setting) -> Summary:
    """Measures each row as ten small runs and as one large run. Its growth is the median of large ÷ small."""
    figures = {}
    for name, (workflow, multiple) in ROWS.items():
        size, ratios = setting.sizes.unit_size * multiple, []
        for _ in range(setting.effort.rounds):
            small_s, large_s = _measure(workflow, size, FACTOR, setting), _measure(workflow, size * FACTOR, 1, setting)
            ratios.append(large_s / small_s)
            progress(f"compiled_growth: {name} took {small_s:.2f} s and {large_s:.2f} s")
        figures[name] = round(statistics.median(ratios), 2)
    outcome = {"growth": figures, "worst_growth": max(figures.values()), "errors": 0, "problems": []}
    return single_server(setting.shards).as_keys() | outcome


def _measure(workflow: WorkflowDefinition[[int], int], size: int, runs: int, setting: Setting) -> float:
    """Returns the server's processor time for these runs in seconds, with the flushes that follow them."""
    data, log = setting.out / "compiled-data", setting.out / "compiled-server.log"
    with running_server(data, setting.shards, log, setting.lh) as server:
        deploy(workflow, config=config_of(server))
        wait_until_idle(server.process_id)
        before = cpu_seconds(server.process_id)
        asyncio.run(_run(workflow, size, runs, config_of(server)))
        wait_until_idle(server.process_id)
        after = cpu_seconds(server.process_id)
    if before is None or after is None or after == before:
        raise BenchError("the processor time of the server cannot be measured: take a larger --unit-size")
    return after - before


async def _run(workflow: WorkflowDefinition[[int], int], size: int, runs: int, config: LHConfig) -> None:
    async with Workers([workflow], config), AsyncClient(config) as client:
        for _ in range(runs):
            if (result := await (await client.start(workflow, size)).result(timeout=RUN_S_MAX)) != size:
                raise BenchError(f"{workflow.name} has returned {result} for {size} items")
    await config.aclose()


def compile_time(setting: Setting) -> Summary:
    """Measures the processor time to compile a workflow of 500 lines. Each round imports it again."""
    path, seconds = setting.out / "long_workflow.py", []
    path.write_text(workflows.long_source(LINES), encoding="utf-8")
    for _ in range(setting.effort.rounds):
        names: dict[str, Any] = runpy.run_path(str(path))
        start = time.process_time()
        request = compile_workflow(names["long"]).request
        seconds.append(time.process_time() - start)
    nodes = sum(len(thread.nodes) for thread in request.thread_specs.values())
    figures = {"compile_s": round(statistics.median(seconds), 3), "lines": LINES, "nodes": nodes}
    return NO_ENGINE.as_keys() | figures | {"errors": 0, "problems": []}
