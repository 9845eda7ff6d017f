"""The application for this server, with the default settings of client and worker."""

import argparse
import asyncio
import os
import signal
from typing import Any

from bench.peers.programs.load import LENGTH, RESULT_SECONDS_MAX, measure_jobs, measure_runs, parse_arguments
from bench.peers.programs.own_workflows import agent, batch, checkout
from bench.peers.programs.variant import HAS_WAITING_TASKS, WAITING_CONCURRENCY
from littlehorse.client import AsyncClient, Client
from littlehorse.durable import deploy, task, workflow
from littlehorse.worker import Workers


@task
async def increment(number: int) -> int:
    """Is a step, and a job."""
    return number + 1


@workflow
async def chain(number: int) -> int:
    """Takes `LENGTH` steps."""
    for _ in range(LENGTH):
        number = await increment(number)
    return number


WORKFLOWS: dict[str, Any] = {"steps": chain, "order": checkout, "agent": agent, "batch": batch}


async def work() -> None:
    """Executes tasks until SIGTERM. It then exits normally, which lets a build with counters write them."""
    stop = asyncio.Event()
    concurrency = WAITING_CONCURRENCY if HAS_WAITING_TASKS else None
    async with Workers(list(WORKFLOWS.values()), concurrency=concurrency) as workers:
        await workers.ready()
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
        print("ready", flush=True)
        await stop.wait()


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
        asyncio.run(work())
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
