"""Replays a recording through a worker: `worker count FILE` under callgrind, or `worker time FILE`.

It fails unless the worker sends the recorded reports byte for byte, which proves that it has done all the work.
"""

import os
import sys
import time

from bench.cost.probes.lockstep import LockstepWorker, ReplayPipe
from bench.cost.probes.process import counting, run_and_exit
from bench.cost.probes.workloads import WORKLOADS, Recording


def _warm_worker(recording: Recording) -> LockstepWorker:
    """Returns a worker that has replayed the whole recording once, so that Python has specialised its code."""
    worker = LockstepWorker(WORKLOADS[recording.workload], ReplayPipe())
    worker.rewind()
    for delivery in recording.warmup:
        worker.execute(delivery)
    worker.rewind()
    for delivery in recording.measured:
        worker.execute(delivery)
    _check_and_rewind(worker, recording)
    return worker


def _check_and_rewind(worker: LockstepWorker, recording: Recording) -> None:
    reports = worker.reports()
    if not reports or reports != recording.reports:
        raise ValueError(f"The worker's {len(reports)} reports differ from the {len(recording.reports)} recorded ones")
    worker.rewind()


def _count(recording: Recording) -> None:
    worker = _warm_worker(recording)
    with counting():
        for delivery in recording.measured:
            worker.execute(delivery)
    _check_and_rewind(worker, recording)


def _time(recording: Recording) -> None:
    """Prints the number of deliveries. Then executes a delivery for each line of input, and prints its time."""
    os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
    worker = _warm_worker(recording)
    print(len(recording.measured), flush=True)
    for turn, _ in enumerate(sys.stdin):
        delivery = recording.measured[turn % len(recording.measured)]
        began = time.process_time()
        worker.execute(delivery)
        seconds = time.process_time() - began
        if delivery is recording.measured[-1]:
            _check_and_rewind(worker, recording)
        print(seconds, flush=True)


def main(mode: str, path: str) -> None:
    """Replays the recording in this file."""
    replay = {"count": _count, "time": _time}[mode]
    replay(Recording.read(path))


if __name__ == "__main__":
    run_and_exit(main)
