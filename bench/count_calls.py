"""Prints how many Python calls a worker makes for one order. Unlike a time, a count is stable on a busy machine."""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from collections import Counter
from pathlib import Path

from bench.driver import ROOT
from bench.peers.programs.business import new_order
from bench.peers.programs.own_workflows import checkout
from bench.server import running_server
from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.testing.server import client_variables

ORDERS = 30
RESULT_SECONDS_MAX = 80
"""Less than the timeout of a test, so that the client can report what an unfinished order waits for."""


def _calls_per_order(folder: Path) -> Counter[str]:
    """Returns the calls of each function. `folder` gets the files of a temporary server.

    A function counts with its lower quartile over all orders, because a slow machine adds late activations.
    """
    with running_server(folder / "data", 1, folder / "server.log") as server:
        _direct_clients_to(server.address)
        orders = _count_each_order()
    calls: Counter[str] = Counter()
    for function in {function for order in orders for function in order}:
        calls[function] = sorted(order.get(function, 0) for order in orders)[ORDERS // 4]
    return +calls


def _direct_clients_to(address: str) -> None:
    """Replaces the client settings in the environment, which take precedence over those that a config loads."""
    for name in client_variables():
        del os.environ[name]
    host, _, port = address.rpartition(":")
    os.environ.update(LHC_API_HOST=host, LHC_API_PORT=port)


def _count_each_order() -> list[dict[str, int]]:
    config = LHConfig()
    Deployment([checkout]).register(config)
    orders = []
    with (
        subprocess.Popen(
            [sys.executable, "-m", "bench.peers.programs.counting_worker"],
            cwd=ROOT,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        ) as worker,
        Client(config) as client,
    ):
        assert worker.stdin is not None
        assert worker.stdout is not None
        for number in range(ORDERS):
            client.start(checkout, new_order(number)).result(timeout=RESULT_SECONDS_MAX)
            print(file=worker.stdin, flush=True)
            orders.append(json.loads(worker.stdout.readline()))
    return orders


def main() -> None:
    """Counts the calls of the build that this Python has installed."""
    parser = argparse.ArgumentParser(prog="python -m bench.count_calls", description=__doc__)
    parser.add_argument("--functions", action="store_true", help="list each function, to compare two builds with diff")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        calls = _calls_per_order(Path(folder))
    if arguments.functions:
        for function, count in sorted(calls.items()):
            print(f"{count:4} {function}")
    print(f"{calls.total()} calls per order")


if __name__ == "__main__":
    main()
