"""Submits jobs from one Python process for a given time, and prints the figures of its window as one JSON object.

It also runs with the SDK of other revisions, so it imports only `littlehorse` and the standard library.
"""

import argparse
import json
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from littlehorse.client import Client
from littlehorse.config import LHConfig

BULK_JOBS = 1_000
"""Jobs in one call of `start_many`."""
RESULT_SECONDS_MAX = 60


def echo(value: str) -> str:
    """The task of all jobs."""
    return value


def submit_one(client: Client) -> int:
    """Starts a job; returns the number of jobs, like the next two functions."""
    client.run_task(echo, "text")
    return 1


def submit_many(client: Client) -> int:
    """Starts many jobs in one call."""
    return len(client.start_many(client.task(echo).prepare("text") for _ in range(BULK_JOBS)))


def get_result(client: Client) -> int:
    """Starts a job and waits for its result."""
    if (result := client.run_task(echo, "text").result(timeout=RESULT_SECONDS_MAX)) != "text":
        raise ValueError(f"the result of a job is {result!r}")
    return 1


MODES = {"loop": submit_one, "bulk": submit_many, "result": get_result}


def measure(step: Callable[[Client], int], client: Client, seconds: float) -> dict[str, float]:
    """Repeats a step for this time, and at least once."""
    jobs, durations = 0, list[float]()
    cpu, start = time.process_time(), time.perf_counter()
    while not durations or time.perf_counter() < start + seconds:
        before = time.perf_counter()
        jobs += step(client)
        durations.append(time.perf_counter() - before)
    return {
        "jobs_per_s": round(jobs / (time.perf_counter() - start), 1),
        "client_cpu_us_per_job": round((time.process_time() - cpu) * 1e6 / jobs, 1),
        "p50_ms": round(statistics.median(durations) * 1e3, 2),
    }


@contextmanager
def running_worker(server: str) -> Iterator[None]:
    """Runs a worker of the task in another process."""
    program = Path(__file__).with_name("python_worker.py")
    with subprocess.Popen(
        [sys.executable, program, f"--server={server}", "--task-def=echo", "--seconds=600"]
    ) as worker:
        try:
            yield
        finally:
            worker.kill()


def main() -> None:
    """Parses the command line and prints the result."""
    parser = argparse.ArgumentParser(prog="python_client.py", description=__doc__)
    parser.add_argument("mode", choices=MODES)
    parser.add_argument("--server", required=True, metavar="HOST:PORT")
    parser.add_argument("--warmup", type=float, default=1.0)
    parser.add_argument("--seconds", type=float, default=5.0)
    arguments = parser.parse_args()
    host, _, port = arguments.server.rpartition(":")
    with LHConfig() as config, ExitStack() as stack:
        config.load({"LHC_API_HOST": host, "LHC_API_PORT": port})
        client, step = Client(config), MODES[arguments.mode]
        submit_one(client)  # registers the task, which a worker needs
        if step is get_result:
            stack.enter_context(running_worker(arguments.server))
        measure(step, client, arguments.warmup)
        print(json.dumps(measure(step, client, arguments.seconds)))


if __name__ == "__main__":
    main()
