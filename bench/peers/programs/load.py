"""Measures the loads in the same way for every system. It imports none of them."""

import argparse
import asyncio
import itertools
import json
import logging
import os
import re
import time
import urllib.request
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, TypeVar

from bench.peers.programs import documents
from bench.peers.programs.business import AGENT_TURNS, BATCH_RECORDS, FAN_OUT_HELPERS, new_order
from bench.peers.programs.variant import HAS_WAITING_TASKS, WAITING_IN_FLIGHT
from bench.percentile import percentile
from bench.process import family_cpu_seconds, wait_until_idle

LENGTH = 10
"""Steps of a chain. Each adds 1 to the result of the previous one."""
IN_FLIGHT = WAITING_IN_FLIGHT if HAS_WAITING_TASKS else 64
PAUSE_SECONDS = 0.01
"""The system is idle for this long before each single run."""
RESULT_SECONDS_MAX = 120
CHECKED_JOBS = 100
"""The results of this many jobs are read back after the measurement."""

Job = TypeVar("Job")


@dataclass(frozen=True)
class Load:
    """The input and the correct result of a workflow's runs, by their number."""

    input: Callable[[int], Any]
    result: Callable[[int], object]
    in_flight: int = IN_FLIGHT


def _of_documents(size: int) -> Load:
    return Load(lambda _: size, lambda _: size)


LOADS = {
    "steps": Load(lambda it: it, lambda it: it + LENGTH),
    "order": Load(new_order, lambda it: f"order {it}: 90.00 EUR, parcel-{it}, entry-{it}"),
    "agent": Load(lambda it: f"task {it}", lambda it: f"task {it}: answered after {2 * AGENT_TURNS + 1} messages"),
    "batch": Load(lambda it: it * BATCH_RECORDS, lambda _: 100 * BATCH_RECORDS, in_flight=2),
    "fan_out": Load(lambda it: it * FAN_OUT_HELPERS, lambda _: 100 * FAN_OUT_HELPERS, in_flight=4),
    **{name: _of_documents(size) for name, size in documents.SIZES.items()},
}


def show_log_lines() -> None:
    """Lets the workflows' log lines through, in the same format for every system."""
    logging.basicConfig()
    logging.getLogger("shop").setLevel(logging.INFO)


def parse_arguments(*roles: str) -> argparse.Namespace:
    """Parses the command line of a program, and sets up its logging."""
    parser = argparse.ArgumentParser()
    parser.add_argument("role", choices=roles)
    parser.add_argument("--server", required=True, metavar="HOST:PORT")
    parser.add_argument("--warmup", type=float, default=1.0)
    parser.add_argument("--seconds", type=float, default=5.0)
    parser.add_argument("--single-runs", action="store_true", help="then measure single runs for as long")
    parser.add_argument("--processes", type=json.loads, default={}, help='whose time to report: {"worker": [PID]}')
    parser.add_argument("--metrics", action="append", default=[], metavar="URL", help="whose syncs to report")
    parser.add_argument("--only", action="append", default=[], metavar="TASK", help="what our worker executes")
    show_log_lines()
    return parser.parse_args()


async def measure_runs(run: Callable[[Any], Awaitable[object]], arguments: argparse.Namespace) -> None:
    """Keeps runs of a load in flight, and prints the figures. `run` starts one with an input and returns its result.

    * `runs_per_s`, and for the chain `steps_per_s` instead: up to the end of the last run that began in the window.
    * `client_cpu_ms`, and the same for each name in `--processes`: processor time per run, child processes included.
    * `syncs_per_run`: the writes to the logs of all servers in `--metrics`.
    * `p50_ms`, `p99_ms`: from the start of a single run on the idle system to its result; `single_runs`: their number.
    """
    load, numbers = LOADS[arguments.role], itertools.count()
    processes = {"client": [os.getpid()], **arguments.processes}

    async def repeat(end: float, pause: float = 0) -> list[float]:
        durations: list[float] = []
        while not durations or time.perf_counter() < end:
            if pause:
                await asyncio.sleep(pause)
            number = next(numbers)
            value, began = load.input(number), time.perf_counter()
            _check(await run(value), load.result(number))
            durations.append((time.perf_counter() - began) * 1e3)
        return durations

    for seconds in (arguments.warmup, arguments.seconds):
        syncs_before = sum(map(_syncs, arguments.metrics))
        before = {name: family_cpu_seconds(ids) for name, ids in processes.items()}
        start = time.perf_counter()
        runs = sum(map(len, await asyncio.gather(*(repeat(start + seconds) for _ in range(load.in_flight)))))
    rate = runs / (time.perf_counter() - start)
    figures: dict[str, float | None] = (
        {"steps_per_s": rate * LENGTH} if arguments.role == "steps" else {"runs_per_s": rate}
    )
    for name, ids in processes.items():
        figures[f"{name}_cpu_ms"] = (family_cpu_seconds(ids) - before[name]) / runs * 1e3
    if arguments.metrics:
        figures["syncs_per_run"] = (sum(map(_syncs, arguments.metrics)) - syncs_before) / runs
    if arguments.single_runs:
        for process_id in processes.get("server", ()):
            await asyncio.to_thread(wait_until_idle, process_id)
        single = await repeat(time.perf_counter() + arguments.seconds, PAUSE_SECONDS)
        figures |= {"p50_ms": percentile(single, 50), "p99_ms": percentile(single, 99), "single_runs": len(single)}
    print(json.dumps(figures))


def measure_jobs(submit: Callable[[int], Job], result: Callable[[Job], int], arguments: argparse.Namespace) -> None:
    """Submits jobs in a plain loop, and prints how many per second were submitted, and done when the last one was."""
    for seconds in (arguments.warmup, arguments.seconds):
        jobs: list[Job] = []
        start = time.perf_counter()
        while not jobs or time.perf_counter() < start + seconds:
            jobs.append(submit(len(jobs)))
        submitted = time.perf_counter()
        _check(result(jobs[-1]), len(jobs))
        done = time.perf_counter()
    for number in range(0, len(jobs), len(jobs) // CHECKED_JOBS + 1):
        _check(result(jobs[number]), number + 1)
    print(json.dumps({"submitted_per_s": len(jobs) / (submitted - start), "done_per_s": len(jobs) / (done - start)}))


def _syncs(metrics_url: str) -> float:
    with urllib.request.urlopen(metrics_url, timeout=RESULT_SECONDS_MAX) as response:
        (count,) = re.findall(r"^lh_log_write_seconds_count\S* (\S+)", response.read().decode(), re.MULTILINE)
    return float(count)


def _check(found: object, expected: object) -> None:
    if found != expected:
        raise ValueError(f"a result is {found!r} instead of {expected!r}")
