"""A limit counts the weights of starts. Here, the input `urgency` is the weight."""

import random

import grpc
import pytest

from littlehorse._cli.main import main
from littlehorse._connection.admin.admin_pb2 import ListLimitUseRequest
from littlehorse._connection.admin.client import AdminClient
from littlehorse.client import Client, InvalidRequest, Limit
from littlehorse.testing import Server
from tests.server.limits.test_runs import report
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.support.driver import Client as WireClient

BUDGET = 400_000
TOKENS = Limit("tokens", task="charge", starts=f"{BUDGET}/1h", weight="urgency")


def drain(wire: WireClient, count: int, waiting: int) -> list[int]:
    """Waits until so many tasks may start and so many wait. Executes the former, and returns their weights."""

    def numbers() -> list[tuple[int, int]]:
        with grpc.insecure_channel(wire.address) as channel:
            found = AdminClient(channel).call("ListLimitUse", ListLimitUseRequest(), DEADLINE_SECONDS)
        return [(use.running, use.waiting) for use in found.uses]

    eventually(lambda: numbers() == [(count, waiting)], f"{count} tasks may start, and {waiting} wait")
    tasks = [wire.take("charge") for _ in range(count)]
    for task in tasks:
        report(wire, task)
    return [task.variables[1].value.int for task in tasks]


def start(client: Client, *weights: int | None) -> None:
    """Starts a run for each weight."""
    for weight in weights:
        client.start("order", inputs={"customer": "ann"} | ({} if weight is None else {"urgency": weight}))


def test_each_period_takes_what_fits(wire: WireClient, lh_server: Server) -> None:
    """04/E-5660: 200 documents in their order. A document beyond the budget starts alone."""
    dice = random.Random(1)
    weights = [BUDGET - 2, None, -5, 0, 2**40, *(dice.randrange(40_000) for _ in range(195))]
    periods: list[list[int]] = [[]]
    for weight in (each or 0 for each in weights):
        if sum(max(each, 1) for each in (*periods[-1], weight)) > BUDGET:
            periods.append([])
        periods[-1].append(weight)
    with Client() as client:
        client.put_limit(TOKENS)
        assert client.limits() == [TOKENS]
        start(client, *weights)
    for number, expected in enumerate(periods):
        assert drain(wire, len(expected), sum(map(len, periods[number + 1 :]))) == expected
        lh_server.skip(hours=1, patience=0.01)


def test_light_tasks_do_not_overtake_a_heavy_one(wire: WireClient) -> None:
    """04/E-5661: it keeps its turn although urgent tasks would fit, and gives it up when it is deleted."""
    with Client() as client:
        client.put_limit(TOKENS)
        start(client, 1000)
        drain(wire, 1, 0)
        heavy = client.start("order", inputs={"customer": "bob", "urgency": BUDGET})
        client.put_limit(Limit("first", workflow="order", priority=9))
        start(client, 1, 1)
        drain(wire, 0, 3)
        assert "tasks with 1000 urgency started in the period of limit tokens, it is the next" in heavy.explain()
        heavy.delete()
        assert drain(wire, 2, 0) == [1, 1]


def test_a_new_weight_applies_to_waiting_tasks(wire: WireClient, capsys: pytest.CaptureFixture[str]) -> None:
    """04/E-5661."""
    with Client() as client:
        client.put_limit(Limit("tokens", task="charge", starts="1/1h"))
        start(client, *6 * [40])
    drain(wire, 1, 5)
    assert main(["limits", "put", "tokens", "--task", "charge", "--starts", "100/1h", "--weight", "urgency"]) == 0
    assert "100 urgency/1h" in capsys.readouterr().out
    assert drain(wire, 2, 3) == [40, 40]


@pytest.mark.usefixtures("wire")
def test_unusable_weights_are_refused() -> None:
    """04/E-5660."""
    limits = {
        "has no input 'size'": Limit("a", task="charge", starts="1/m", weight="size"),
        "not an INT or DOUBLE": Limit("a", task="charge", starts="1/m", weight="customer"),
        "and starts such as": Limit("a", task="charge", running=5, weight="urgency"),
        "give a task": Limit("a", workflow="order", starts="1/m", weight="urgency"),
    }
    with Client() as client:
        for text, limit in limits.items():
            with pytest.raises(InvalidRequest, match=text):
                client.put_limit(limit)
