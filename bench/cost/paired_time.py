"""Compares the processor time of workers that replay their recordings in turns, on the same processor.

A busy host changes its speed within seconds. A turn takes milliseconds, so all workers are affected alike.
"""

import contextlib
import os
import subprocess
from collections.abc import Sequence

from bench.cost.builds import Build
from bench.driver import ROOT
from bench.server import BenchError

ROUNDS = 21
"""How often each worker replays its whole recording."""


def seconds_by_round(workload: str, builds: Sequence[Build]) -> list[list[float]]:
    """Returns a list for each build, with the processor time of its worker in each round."""
    with contextlib.ExitStack() as stack:
        workers = [_start_worker(workload, build, stack) for build in builds]
        turns = interleave([int(_read_number(worker)) for worker in workers])
        seconds = [[0.0] * ROUNDS for _ in workers]
        for round_number in range(ROUNDS):
            for index in turns:
                print(file=workers[index].stdin, flush=True)
                seconds[index][round_number] += _read_number(workers[index])
    return seconds


def interleave(turn_counts: Sequence[int]) -> list[int]:
    """Returns the indexes of workers in an order that spreads the turns of each worker evenly over a round."""
    turns = [((turn + 0.5) / count, index) for index, count in enumerate(turn_counts) for turn in range(count)]
    return [index for _, index in sorted(turns)]


def _start_worker(workload: str, build: Build, stack: contextlib.ExitStack) -> subprocess.Popen[str]:
    variables = os.environ | stack.enter_context(build.serving_definitions(workload))
    command = build.probe("worker", "time", build.recording(workload))
    worker = subprocess.Popen(
        command, cwd=ROOT, env=variables, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    )
    return stack.enter_context(worker)


def _read_number(worker: subprocess.Popen[str]) -> float:
    assert worker.stdout is not None
    line = worker.stdout.readline()
    if not line:
        raise BenchError(f"a worker ended with {worker.wait()}; its error is above")
    return float(line)
