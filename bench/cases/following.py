"""Runs the case `following`: the delay from a task's report to a browser, and the cost of many followers.

* `report_p50_ms`, `report_p99_ms`, `report_max_ms`: the age of a report when it reaches the reader.
* `ratio_to_none`: tasks per second with followers ÷ `none_tasks_per_s`, without them.
"""

import asyncio
import json
import socket
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator, MutableMapping
from contextlib import contextmanager
from typing import Any

import uvicorn

from bench.cases.throughput import drive_case, progress
from bench.contract import INPUT, Contract, sleep
from bench.driver import ROOT, Drive
from bench.percentile import spread
from bench.server import BenchError, Server, running_server
from bench.setting import Setting
from bench.summary import Summary, ratio, single_server, summarize
from littlehorse.client import AsyncClient, AsyncRun, RunEvents
from littlehorse.config import LHConfig
from littlehorse.worker import WorkerContext, Workers
from littlehorse.workflow import Workflow, WorkflowThread

REPORTER, WAITER = "bench-reporter", "bench-waiter"
WAIT_S = 1_000_000
INPUTS = {INPUT: "none"}
TIMEOUT_S = 60.0
BETWEEN_S = 0.02
"""Time between two reports, as between words of a language model."""


def following(setting: Setting) -> Summary:
    """Measures reports over HTTP, one run at a time; then `chain10` with and without followers, alternately."""
    data, log = setting.out / "following-data", setting.out / "following-server.log"
    drives: dict[bool, list[Drive]] = {False: [], True: []}
    problems: list[str] = []
    with running_server(data, setting.shards, log, setting.lh) as server:
        times = asyncio.run(asyncio.wait_for(_report_ms(server, setting.sizes.reports), setting.sizes.reports + 60))
        progress(f"following: a report reaches the browser after {statistics.median(times):.1f} ms")
        with Contract(server.address) as contract:
            contract.put_wf_spec(WAITER, [sleep(WAIT_S)])
        for number in range(1, setting.effort.rounds + 1):
            # Each side starts every other round.
            for has_followers in (False, True) if number % 2 else (True, False):
                count = setting.sizes.followers if has_followers else 0
                with following_runs(server, count) as found:
                    drives[has_followers].append(drive_case("chain10", setting, server))
                problems += found
                speed = f"{drives[has_followers][-1]['tasks_per_s']:>10,.0f} tasks/s"
                progress(f"round {number}/{setting.effort.rounds}  {count:>5} followers {speed}")
    summary = summarize(drives[True], single_server(setting.shards))
    summary["problems"] += summarize(drives[False], single_server(setting.shards))["problems"] + problems
    return summary | {
        "followers": setting.sizes.followers,
        "ratio_to_none": ratio(drives[True], drives[False]),
        "none_tasks_per_s": statistics.median(one["tasks_per_s"] for one in drives[False]),
        **{f"report_{name}": value for name, value in spread(times, "ms").items()},
    }


def config_of(address: str) -> LHConfig:
    """Returns the settings of a client of this server."""
    host, _, port = address.rpartition(":")
    config = LHConfig()
    config.load({"LHC_API_HOST": host, "LHC_API_PORT": port})
    return config


async def _report_ms(server: Server, reports: int) -> list[float]:
    """Returns the times from `context.stream` until a reader of server-sent events has the report.

    Worker, web application and reader are in this process, so that they share a clock.
    """
    is_followed: dict[str, asyncio.Event] = {}

    async def report(context: WorkerContext) -> None:
        await is_followed[context.wf_run_id.id].wait()
        await asyncio.sleep(BETWEEN_S)
        context.stream(time.perf_counter())

    def workflow(thread: WorkflowThread) -> None:
        thread.execute(REPORTER)

    with config_of(server.address) as config:
        async with AsyncClient(config) as client, Workers({REPORTER: report}, config) as workers:

            async def find(_scope: MutableMapping[str, Any], name: str) -> AsyncRun:
                return client.run(name)

            await workers.ready()
            with Contract(server.address) as contract:
                contract.put_workflow(Workflow(REPORTER, workflow))
            listener = socket.create_server(("127.0.0.1", 0))
            web = uvicorn.Server(uvicorn.Config(RunEvents(find), log_level="warning", lifespan="off"))
            serving = asyncio.create_task(web.serve([listener]))
            host, port = listener.getsockname()
            times = []
            for number in range(reports):
                run = f"report-{number}"
                is_followed[run] = asyncio.Event()
                await client.start(REPORTER, key=run)
                times.append(await _read_report(host, port, run, is_followed[run]))
            web.should_exit = True
            await serving
        await config.aclose()
    return times


async def _read_report(host: str, port: int, run: str, is_followed: asyncio.Event) -> float:
    """Follows a run as a browser does, until the first report of its task. Returns its age in milliseconds."""
    reader, writer = await asyncio.open_connection(host, port)
    writer.write(f"GET /{run} HTTP/1.1\r\nHost: {host}:{port}\r\nConnection: close\r\n\r\n".encode())
    kind = b""
    try:
        while line := await asyncio.wait_for(reader.readline(), TIMEOUT_S):
            if line.startswith(b"event: "):
                kind = line.split()[1]
                # The first step shows that the follower is there.
                is_followed.set()
            elif line.startswith(b"data: ") and kind == b"progress":
                return (time.perf_counter() - float(json.loads(line[6:])["value"])) * 1000
    finally:
        writer.close()
    raise BenchError(f"{run} ended without a report")


@contextmanager
def following_runs(server: Server, count: int) -> Iterator[list[str]]:
    """Runs so many followers in another process. Yields a list, which gets their problems at the end."""
    problems: list[str] = []
    command = [sys.executable, "-m", "bench.followers", server.address, WAITER, str(count)]
    with subprocess.Popen(command, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        if process.stdout.readline() != "ready\n":
            raise BenchError("the followers could not be started")
        yield problems
        found = json.loads(process.communicate(timeout=TIMEOUT_S)[0])
        problems += [f"{times} followers: {problem}" for problem, times in found.items()]
