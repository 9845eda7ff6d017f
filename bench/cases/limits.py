"""Runs the cases `limited` and `flood`: the cost of limits, and how long a customer waits while another one floods."""

from __future__ import annotations

import asyncio
import random
import statistics
import time

import grpc

from bench.cases.throughput import drive_case, progress
from bench.contract import TIMEOUT_S, Contract, task
from bench.driver import Drive, drive
from bench.server import running_server
from bench.setting import Setting
from bench.summary import Summary, ratio, single_server, summarize
from littlehorse._connection.admin.admin_pb2 import Limit
from littlehorse._connection.admin.client import AdminClient
from littlehorse.config import LHConfig
from littlehorse.model import TASK_SCHEDULED, CountTaskRunRequest, RunWfRequest, VariableValue
from littlehorse.worker import LHTaskWorker

VALUES = 10_000
"""Runs in flight, each of which has a value of its own."""
TASK_DEF = "bench-flood"
CONCURRENT_TASKS = 50
TASK_S = 0.05
PROBES = 100
PROBE_INTERVAL_S = 0.01


def limited(setting: Setting) -> Summary:
    """Measures `chain10` with a limit that has a value for each of 10,000 runs, and without it, alternately."""
    sides: dict[str, dict[str, object]] = {"unlimited": {}, "limited": {"running": 1}}
    drives: dict[str, list[Drive]] = {"unlimited": [], "limited": []}
    out = setting.out
    with running_server(out / "limited-data", setting.shards, out / "limited.log", setting.lh) as server:
        for number in range(1, setting.effort.rounds + 1):
            for side, found in drives.items():
                found.append(drive_case("chain10", setting, server, {"in-flight": VALUES, "drain": 120, **sides[side]}))
                speed = found[-1]["tasks_per_s"]
                progress(f"round {number}/{setting.effort.rounds}  {side:<12} {speed:>10,.0f} tasks/s")
    summary = summarize(drives["limited"], single_server(setting.shards))
    summary["problems"] += summarize(drives["unlimited"], single_server(setting.shards))["problems"]
    return summary | {"ratio_to_unlimited": ratio(drives["limited"], drives["unlimited"])}


def flood(setting: Setting) -> Summary:
    """Measures how long the first task of a customer waits for a worker: alone, and behind thousands of another one."""
    out = setting.out
    with (
        running_server(out / "flood-data", setting.shards, out / "flood.log", setting.lh) as server,
        Contract(server.address) as contract,
    ):
        contract.put_task_def(TASK_DEF)
        contract.put_wf_spec(TASK_DEF, [task(TASK_DEF)])
        with grpc.insecure_channel(server.address) as channel:
            AdminClient(channel).call("PutLimit", Limit(name="turns", task=TASK_DEF, fair_by="value"), TIMEOUT_S)
        idle = asyncio.run(_waits(server.address))
        # All of them have the same value, which is NULL.
        options = {"server": server.address, "wf-spec": TASK_DEF, "count": setting.sizes.worker_runs}
        started = drive("start", options, setting.driver)
        behind = asyncio.run(_waits(server.address))
        left = contract.call("CountTaskRun", CountTaskRunRequest(task_def_name=TASK_DEF, status=TASK_SCHEDULED)).value
    problems = [] if started["sound"] else [f"only {started['started']} runs could be started"]
    if not left:
        problems.append("the queue has run dry: take more with --worker-runs")
    return single_server(setting.shards).as_keys() | {
        "p50_ms": statistics.median(behind),
        "idle_p50_ms": statistics.median(idle),
        "ratio_to_idle": statistics.median(behind) / statistics.median(idle),
        "problems": problems,
    }


async def _waits(address: str) -> list[float]:
    """Starts runs one after the other, each with a value of its own; returns when a worker got their tasks, in ms."""
    host, _, port = address.rpartition(":")
    config = LHConfig()
    config.load({"LHC_API_HOST": host, "LHC_API_PORT": port, "LHW_NUM_WORKER_THREADS": str(CONCURRENT_TASKS)})
    received: dict[str, asyncio.Future[float]] = {}

    async def work(value: str | None) -> str:
        if value in received:
            received[value].set_result(time.perf_counter())
        # Of different lengths, so that the slots of the worker do not all become free at the same time.
        await asyncio.sleep(random.uniform(0, 2 * TASK_S))
        return ""

    worker = LHTaskWorker(work, TASK_DEF, config)
    working = asyncio.create_task(worker.start())
    await worker.registered.wait()
    stub, waits = config.stub(async_channel=True), []
    for number in range(PROBES):
        await asyncio.sleep(PROBE_INTERVAL_S)
        value = f"probe-{number}"
        received[value] = asyncio.get_running_loop().create_future()
        sent = time.perf_counter()
        await stub.RunWf(RunWfRequest(wf_spec_name=TASK_DEF, variables={"input": VariableValue(str=value)}))
        waits.append((await asyncio.wait_for(received[value], TIMEOUT_S) - sent) * 1000)
    worker.stop()
    await working
    await config.aclose()
    return waits
