"""The usual path of a worker stays short (decision 062). Unlike a time, a count is stable on a busy machine."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from bench.peers.programs.business import new_order
from bench.peers.programs.own_workflows import checkout
from littlehorse.client import Client
from littlehorse.durable.deploying.deployment import Deployment
from tests.durable.activation.test_early import config_of
from tests.support.driver import DEADLINE_SECONDS, ServerProcess

CALLS_PER_ORDER_MAX = 940
ORDERS = 30


@pytest.mark.extension
def test_an_order_takes_few_python_calls(tmp_path: Path, repository: Path) -> None:
    """Each function counts with its cheaper orders, because a slow machine adds timers and late activations."""
    server = ServerProcess(tmp_path / "data", "--shards", "1")
    server.start()
    try:
        host, _, port = server.address.rpartition(":")
        Deployment([checkout]).register(config := config_of(server))
        with (
            subprocess.Popen(
                [sys.executable, "-m", "tests.durable.activation.counting_worker"],
                cwd=repository,
                env=os.environ | {"LHC_API_HOST": host, "LHC_API_PORT": port},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
            ) as worker,
            Client(config) as client,
        ):
            assert worker.stdin is not None
            assert worker.stdout is not None
            orders: list[dict[str, int]] = []
            for number in range(ORDERS):
                client.start(checkout, new_order(number)).result(timeout=DEADLINE_SECONDS)
                print(file=worker.stdin, flush=True)
                orders.append(json.loads(worker.stdout.readline()))
    finally:
        server.kill()
    functions = {function for order in orders for function in order}
    counts = [sorted(order.get(function, 0) for order in orders) for function in functions]
    calls = sum(of_function[ORDERS // 4] for of_function in counts)
    assert CALLS_PER_ORDER_MAX * 0.9 < calls <= CALLS_PER_ORDER_MAX
