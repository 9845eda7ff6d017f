"""A range is answered from the keys of the indexes, with the result that the records would give (07/E-6110)."""

import operator
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from random import Random
from typing import Any

import pytest
from pydantic import BaseModel

from littlehorse._connection.admin.client import rpc_on
from littlehorse.client import Client, Range
from littlehorse.client.run_lists import search_request
from littlehorse.config import LHConfig
from littlehorse.durable import receive, workflow
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.support.driver import eventually

RUNS = 400
# Enough rejections for a list to consider the keys, and so many other runs that their keys take longer.
RARE_BILLS = 70
COMMON_BILLS = 2300
NOON = datetime(2026, 12, 20, 12, tzinfo=UTC)


class Sale(BaseModel):
    amount: Decimal
    weight: float
    sent: datetime
    sizes: list[int]


@workflow(searchable=["customer", "number", "at", *(f"sale.{name}" for name in Sale.model_fields)])
async def sell(customer: str, number: int | None, at: datetime, sale: Sale) -> None:
    if customer == "open":
        await receive("never")


def inputs_of(seed: int) -> dict[str, Any]:
    random = Random(seed)
    zone = timezone(timedelta(hours=random.choice((0, 0, 9, -5))))
    sale = Sale(
        amount=random.choice((Decimal(random.randrange(-500, 5000)) / 100, Decimal("1E+1"), Decimal("10.000"))),
        weight=random.choice((random.random() * 100, 0.1 + 0.2, 1e20, float(seed))),
        sent=(NOON + timedelta(hours=random.randrange(200))).astimezone(zone),
        sizes=[random.randrange(1000) for _ in range(random.randrange(3))],
    )
    at = (NOON + timedelta(days=random.randrange(50), microseconds=seed)).astimezone(zone)
    number = random.choice((None, seed, -seed, 2**60 + seed))
    return {"customer": random.choice(("ann", "bob", "open")), "number": number, "at": at, "sale": sale}


@workflow(searchable=["customer", "euros"])
async def bill(customer: str, euros: int) -> None:
    if customer == "rare":
        await receive("never")


INPUTS = {f"run-{seed}": inputs_of(seed) for seed in range(RUNS)}


def values_of(inputs: dict[str, Any], name: str) -> list[Any]:
    value = getattr(inputs["sale"], name[5:]) if name.startswith("sale.") else inputs[name]
    return value if isinstance(value, list) else [] if value is None else [value]


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, sell, bill) as client:
        client.start_many(client.workflow(sell, key=key).prepare(**inputs) for key, inputs in INPUTS.items())
        ended = sum(inputs["customer"] != "open" for inputs in INPUTS.values())
        eventually(lambda: client.count_runs(sell, status="COMPLETED") == ended, "the runs have ended")
        yield client


@pytest.mark.parametrize("name", ["number", "at", "sale.amount", "sale.weight", "sale.sent", "sale.sizes"])
def test_lists_and_counts_equal_plain_python(client: Client, name: str) -> None:
    random = Random(name)
    stored = sorted(value for inputs in INPUTS.values() for value in values_of(inputs, name))
    for _ in range(6):
        first = random.randrange(len(stored) - 40)
        bounds = {random.choice(("ge", "gt")): stored[first], random.choice(("le", "lt")): stored[first + 40]}
        bounds = dict(random.sample(sorted(bounds.items()), random.choice((1, 2, 2))))
        customer, status = random.choice((None, "ann")), random.choice((None, None, "RUNNING"))
        expected = {
            key
            for key, inputs in INPUTS.items()
            if customer in (None, inputs["customer"]) and (status is None or inputs["customer"] == "open")
            for value in values_of(inputs, name)
            if all(getattr(operator, test)(value, limit) for test, limit in bounds.items())
        }
        filters: Any = {"variables": {name: Range(**bounds)} | ({"customer": customer} if customer else {})}
        filters |= {"status": status} if status else {}
        assert client.count_runs(sell, **filters) == len(expected), filters
        assert sorted(run.id for run in client.runs(sell, **filters)) == sorted(expected), filters


@pytest.mark.parametrize(("name", "above_all"), [("sale.amount", 60), ("at", NOON + timedelta(days=60))])
def test_a_rare_range_examines_few_runs(client: Client, name: str, above_all: Any) -> None:
    with LHConfig() as config:
        request = search_request("sell", variables={name: Range(ge=above_all)})
        response = rpc_on(config.channel(), "ListWfRuns")(request)
    assert (len(response.rows), response.bookmark, response.looked_at) == (0, b"", 64)


def test_a_range_beside_a_narrow_filter_reads_no_keys(client: Client) -> None:
    """Its cost then follows the runs that the filter leaves, and not all runs of the workflow."""
    customers = ["common"] * COMMON_BILLS + ["rare"] * RARE_BILLS
    client.start_many(client.workflow(bill).prepare(customer, 1) for customer in customers)
    eventually(lambda: client.count_runs(bill, status="COMPLETED") == COMMON_BILLS, "the runs have ended")
    above_all = {"euros": Range(ge=2)}
    requests = {
        "rare customer": search_request("bill", variables=above_all | {"customer": "rare"}),
        "rare status": search_request("bill", variables=above_all, status="RUNNING"),
        "common customer": search_request("bill", variables=above_all | {"customer": "common"}),
    }
    with LHConfig() as config:
        examined = {name: rpc_on(config.channel(), "ListWfRuns")(it).looked_at for name, it in requests.items()}
    assert examined == {"rare customer": RARE_BILLS, "rare status": RARE_BILLS, "common customer": 64}
