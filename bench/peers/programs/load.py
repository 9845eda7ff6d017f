"""Measures the two loads in the same way for every system. It imports only the standard library."""

import argparse
import asyncio
import json
import time
from collections.abc import Awaitable, Callable
from typing import TypeVar

LENGTH = 10
"""Steps of a run. Each adds 1 to the result of the previous one."""
IN_FLIGHT = 64
RESULT_SECONDS_MAX = 120
CHECKED_JOBS = 100
"""The results of this many jobs are read back after the measurement."""

Job = TypeVar("Job")


def parse_arguments(*roles: str) -> argparse.Namespace:
    """Parses the command line of a program."""
    parser = argparse.ArgumentParser()
    parser.add_argument("role", choices=roles)
    parser.add_argument("--server", required=True, metavar="HOST:PORT")
    parser.add_argument("--warmup", type=float, default=1.0)
    parser.add_argument("--seconds", type=float, default=5.0)
    return parser.parse_args()


async def measure_steps(run: Callable[[int], Awaitable[int]], arguments: argparse.Namespace) -> None:
    """Keeps `IN_FLIGHT` runs going, and prints the steps per second. `run` starts one and returns its result."""

    async def repeat(end: float) -> int:
        runs = 0
        while not runs or time.perf_counter() < end:
            _check(await run(runs), runs + LENGTH)
            runs += 1
        return runs

    for seconds in (arguments.warmup, arguments.seconds):
        start = time.perf_counter()
        runs = sum(await asyncio.gather(*(repeat(start + seconds) for _ in range(IN_FLIGHT))))
    print(json.dumps({"steps_per_s": runs * LENGTH / (time.perf_counter() - start)}))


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


def _check(found: int, expected: int) -> None:
    if found != expected:
        raise ValueError(f"a result is {found!r} instead of {expected}")
