"""The application for this server, with the default settings of client and worker."""

import argparse
import asyncio
import os
import sys
from typing import Any, NoReturn

from bench.peers.programs import documents
from bench.peers.programs.load import LENGTH, RESULT_SECONDS_MAX, measure_jobs, measure_runs, parse_arguments
from bench.peers.programs.own_workflows import agent, batch, checkout, fan_out, ingest
from bench.peers.programs.variant import HAS_WAITING_TASKS, RETRIES, WAITING_CONCURRENCY
from littlehorse.client import AsyncClient, Client
from littlehorse.durable import deploy, task, workflow


@task(retries=RETRIES)
async def increment(number: int) -> int:
    """Is a step, and a job."""
    return number + 1


@workflow
async def chain(number: int) -> int:
    """Takes `LENGTH` steps."""
    for _ in range(LENGTH):
        number = await increment(number)
    return number


WORKFLOWS: dict[str, Any] = {"steps": chain, "order": checkout, "agent": agent, "batch": batch, "fan_out": fan_out}
WORKFLOWS |= dict.fromkeys(documents.SIZES, ingest)


def work(only: list[str]) -> NoReturn:
    """Becomes `lh work` for `own_worker.py`, which is how the README starts a worker."""
    # `make wheel` profiles this program before the command `lh` is installed. Unlike a call of `main`, the module
    # behaves like that command: it supervises the worker, and tunes the garbage collector.
    lh = [sys.executable, "-m", "littlehorse._cli.main"]
    options = [f"--concurrency={WAITING_CONCURRENCY}"] if HAS_WAITING_TASKS else []
    options += [f"--only={name}" for name in only]
    os.execv(sys.executable, [*lh, "work", *options, "bench.peers.programs.own_worker"])


async def start_runs(arguments: argparse.Namespace) -> None:
    """Starts runs and waits for their results."""
    definition = WORKFLOWS[arguments.role]
    async with AsyncClient() as client:

        async def run(value: object) -> object:
            return await client.workflow(definition).prepare(value).result(timeout=RESULT_SECONDS_MAX)

        await measure_runs(run, arguments)


def main() -> None:
    """Takes the role that the command line names."""
    arguments = parse_arguments("work", "jobs", *WORKFLOWS)
    os.environ["LHC_API_HOST"], _, os.environ["LHC_API_PORT"] = arguments.server.rpartition(":")
    if arguments.role == "work":
        deploy(*WORKFLOWS.values())
        work(arguments.only)
    elif arguments.role in WORKFLOWS:
        asyncio.run(start_runs(arguments))
    else:
        with Client() as client:
            measure_jobs(
                lambda number: client.run_task(increment, number),
                lambda job: job.result(timeout=RESULT_SECONDS_MAX),
                arguments,
            )


if __name__ == "__main__":
    main()
