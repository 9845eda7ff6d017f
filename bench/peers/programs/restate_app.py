"""The application for Restate, with the web server and the client of its SDK. A worker's server is the admin API."""

import argparse
import asyncio
import socket

import httpx2
import restate

from bench.peers.programs.load import LENGTH, measure_runs, parse_arguments

service = restate.Service("Chain")


async def increment(number: int) -> int:
    """Is a step."""
    return number + 1


@service.handler()
async def chain(context: restate.Context, number: int) -> int:
    """Takes `LENGTH` steps."""
    for _ in range(LENGTH):
        number = await context.run_typed("increment", increment, number=number)
    return number


async def work(admin: str) -> None:
    """Serves the service until the process is ended."""
    with socket.create_server(("127.0.0.1", 0)) as free:  # `serve` does not return the port that it gets for 0
        port = free.getsockname()[1]
    serving = asyncio.create_task(restate.serve(restate.app([service]), host="127.0.0.1", port=port))
    deployment = {"uri": f"http://127.0.0.1:{port}", "force": True}
    async with httpx2.AsyncClient(timeout=60, trust_env=False) as client:  # Restate repeats its discovery
        (await client.post(f"http://{admin}/deployments", json=deployment)).raise_for_status()
    print("ready", flush=True)
    await serving


async def steps(arguments: argparse.Namespace) -> None:
    """Calls the handler."""
    async with restate.create_client(f"http://{arguments.server}") as client:
        await measure_runs(lambda number: client.service_call(chain, arg=number), arguments)


if __name__ == "__main__":
    parsed = parse_arguments("work", "steps")
    asyncio.run(work(parsed.server) if parsed.role == "work" else steps(parsed))
