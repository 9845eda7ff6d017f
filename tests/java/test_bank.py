"""A Java service exchanges the guide's models with Python, and its failures are grouped and repaired like Python's."""

import re
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from datetime import datetime, timedelta
from decimal import Decimal
from pathlib import Path
from types import ModuleType
from typing import NamedTuple

import pytest

from littlehorse.client import Client
from littlehorse.testing import Server
from tests.cli.conftest import Result, lh, restored_logging
from tests.docs.pages import all_blocks
from tests.durable.background_workers import served
from tests.durable.values.modules import module_of
from tests.java.test_guide import GUIDE
from tests.java.test_published_java_client import QUICK, packages
from tests.support.driver import DEADLINE_SECONDS

__all__ = ["lh", "packages", "restored_logging"]

BANK = Path(__file__).with_name("Bank.java")
PROGRAM = """
from pydantic import ConfigDict
from pydantic.alias_generators import to_camel
from littlehorse.durable import external_task

{guide}

class Booking(BaseModel):
    model_config = Refund.model_config
    refund: Refund
    booked_at: datetime

@external_task
async def book(refund: Refund, at: datetime) -> Booking: ...

@external_task
async def charge(customer: str) -> str: ...

@workflow
async def settle(refund: Refund, at: datetime) -> Booking:
    return await book(refund, at)

@workflow
async def by_server(customer: str) -> str:
    return await charge(customer)

@workflow
async def gathered(customer: str) -> str:
    receipts = await asyncio.gather(*[charge(name) for name in [customer]])
    return receipts[0]

@workflow
async def by_worker(customer: str) -> str:
    return await asyncio.create_task(charge(customer))
"""


class Bank(NamedTuple):
    """The two programs, and a client of their server."""

    java: subprocess.Popen[str]
    python: ModuleType
    client: Client


@pytest.fixture(scope="module")
def bank(packages: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Bank]:
    """Runs both programs with the models that the guide prints."""
    in_java, in_python = all_blocks(GUIDE)
    assert in_java.text.splitlines()[0] in BANK.read_text()
    python = module_of(PROGRAM.format(guide=in_python.text), tmp_path_factory.mktemp("bank"))
    started = []
    with Server() as server, ExitStack() as stack:

        def start_java() -> None:
            command = ["java", *QUICK, "-cp", f"{packages}/*", BANK]
            java = subprocess.Popen(command, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
            started.append(stack.enter_context(java))
            stack.callback(java.kill)
            assert java.stdout.readline() == "registered\n"

        workflows = python.settle, python.by_server, python.gathered, python.by_worker
        with served(server, *workflows, prepare=start_java) as client:
            yield Bank(started[0], python, client)


def test_records_amounts_and_times_pass_in_both_directions(bank: Bank) -> None:
    """09/E-5333."""
    print(file=bank.java.stdin, flush=True)
    assert bank.java.stdout.readline() == (
        "Booking[refund=Refund[orderId=o-1, amount=2.246913578024691356, dryRun=true], "
        "bookedAt=2027-02-28T23:31:00.123Z]\n"
    )
    at = datetime.fromisoformat("2027-03-01T00:30:00+01:00")
    refund = bank.python.Refund(order_id="o-2", amount=Decimal("24.50"), dry_run=True)
    booking = bank.client.start(bank.python.settle, refund, at).result(timeout=DEADLINE_SECONDS)
    assert repr(booking.refund) == "Refund(order_id='o-2', amount=Decimal('49.00'), dry_run=True)"
    assert booking.booked_at == at + timedelta(minutes=1)


@pytest.mark.parametrize("workflow", ["in-java", "by-server", "gathered", "by-worker", "job"])
def test_failures_are_grouped_and_take_a_result(workflow: str, bank: Bank, lh: Callable[[str], Result]) -> None:
    """04/E-5330, 03/E-5331."""
    causes = []
    for customer in ("Ann", "Bob", "Eve"):
        if workflow == "job":
            run = bank.client.run_task("charge", customer)
        else:
            run = bank.client.start(workflow, inputs={"customer": customer})
        assert run.wait(timeout=DEADLINE_SECONDS) == "ERROR"
        causes.append(re.search(r"\bc-[0-9a-f]{8}\b", lh(f"runs describe {run.id}").out)[0])
        rescued = lh(f"runs rescue {run.id} --result r-17")
        assert rescued.exit_code == 0, rescued.err
        assert run.result(timeout=DEADLINE_SECONDS) == "r-17"
    assert causes[0] == causes[1] != causes[2]
