"""Runs the quickstart: starts a server and workers, runs two orders and prints the calls of each."""

import asyncio
import logging
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

# `python examples/quickstart/run.py` finds the process next to this file.
from process import BANK_DOWN_ATTEMPTS, order

from littlehorse.client import AsyncClient
from littlehorse.durable import deploy
from littlehorse.worker import Workers

HERE = Path(__file__).resolve().parent
DATA = HERE / "data"
SERVER_DATA = DATA / "server"
SERVER_LOG = DATA / "server.log"
# Workers log every failed attempt with its traceback; the printed steps contain the attempts anyway.
WORKER_LOG = DATA / "workers.log"
LH = Path(sys.executable).with_name("lh")
LISTEN = "127.0.0.1:2023"
TIMEOUT_SECONDS = 60


def start_server() -> tuple[subprocess.Popen[str], str]:
    """Starts `lh server start` on an empty directory; returns the process and its HOST:PORT once it serves."""
    shutil.rmtree(DATA, ignore_errors=True)
    DATA.mkdir()
    for listen in (LISTEN, "127.0.0.1:0"):  # the usual port, or any free one if that is taken
        command = [str(LH), "server", "start", "--data-dir", str(SERVER_DATA), "--listen", listen]
        with SERVER_LOG.open("w") as log:
            server = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True)
        assert server.stdout is not None
        for line in server.stdout:
            ready = re.fullmatch(r"ready (\S+)", line.strip())
            if ready:
                return server, ready[1]
        server.wait()
    sys.exit(f"the server did not start:\n{SERVER_LOG.read_text()}")


async def process_orders() -> bool:
    """Starts the workers, and runs two orders; returns whether both have completed."""
    async with AsyncClient() as client, Workers([order]) as workers:
        await workers.ready()
        print(f"   the bank is down: charge-card fails {BANK_DOWN_ATTEMPTS} times, then it answers again")
        runs = [
            await client.start(order, "1", "coffee", 19.9, 2, key="order-1"),
            await client.start(order, "2", "tea", 4.5, key="order-2"),
        ]
        return {await run.wait(TIMEOUT_SECONDS) for run in runs} == {"COMPLETED"}


def main() -> int:
    """Runs everything; returns the exit code."""
    print("== server")
    server, address = start_server()
    logging.basicConfig(filename=WORKER_LOG)
    data = SERVER_DATA.relative_to(HERE.parents[1])
    try:
        print(f"   serving on {address}, data in {data}")
        os.environ["LHC_API_HOST"], _, os.environ["LHC_API_PORT"] = address.rpartition(":")
        deploy(order)
        has_completed = asyncio.run(process_orders())
        for run in ("order-1", "order-2"):
            print(f"\n== lh runs describe {run}", flush=True)
            subprocess.run([str(LH), "runs", "describe", run], check=True)
    finally:
        server.terminate()
        server.wait(timeout=TIMEOUT_SECONDS)
    if not has_completed:
        return 1
    print(f"""
== explore further: both runs are on disk, so you can start the server and a worker again
   .venv/bin/lh dev examples/quickstart/process.py --data-dir {data}
Open http://127.0.0.1:8080/ in a browser: the dashboard shows both orders.
In another terminal:
   .venv/bin/lh runs list
   .venv/bin/lh runs start order --var order_id=3 --var item=coffee --var amount=7.5 --follow
The tutorial in docs/start/tutorial.md shows how to write your own workflow.""")
    return 0


if __name__ == "__main__":
    sys.exit(main())
