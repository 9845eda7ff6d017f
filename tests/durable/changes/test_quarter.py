"""A team lives through a quarter, and does only what the product or its guides advise. Each payment is booked once."""

import contextlib
import json
import re
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from littlehorse.client import Client, Run, RunFailed
from littlehorse.testing import Server
from tests.durable.changes.containers import Containers, advised
from tests.support.driver import eventually

SECONDS = 120
KEY = "5f" * 32

FIRST = """
import json, os
from dataclasses import dataclass
from enum import Enum
from pathlib import Path
from littlehorse.worker import WorkerContext
from littlehorse.durable import CONTEXT, on_request, receive, task, workflow

IS_DRY_RUN = os.environ.get("DRY_RUN", "yes") == "yes"
WORLD = Path(os.environ.get("WORLD", "/nowhere"))
VAT = {"tea": 7, "cups": 19}

class Tier(Enum):
    BASIC = "basic"

class PaymentFailed(Exception):
    pass

@dataclass
class Price:
    cents: int
    tier: Tier

@task
def price(item: str) -> Price:
    return Price(1 if (WORLD / "wrong prices").exists() else 500, list(Tier)[-1])

@task
def mail(text: str) -> None:
    pass

@task
def charge(payment: str, cents: int, context: WorkerContext = CONTEXT) -> None:
    booking = WORLD / "ledger" / context.unique_idempotency_key.replace("/", " ")
    booking.write_text(json.dumps([payment, cents]))
    if (WORLD / "outage").exists():
        raise ConnectionError("the bank does not answer")

@task
def export(month: int) -> None:
    pass

async def pay(payment, cents):
    if IS_DRY_RUN:
        return
    try:
        await charge(payment, cents)
    except ConnectionError as error:
        await mail(f"alert for {payment}")
        raise PaymentFailed(payment) from error

@workflow
async def order(name: str, item: str) -> int:
    offer = await price(item)
    await mail(f"{item} for {offer.cents}")
    await receive("accepted", bool)
    await pay(name, offer.cents)
    return offer.cents * VAT[item] // 100

@workflow
async def subscription() -> int:
    months = 0

    @on_request("months")
    def paid_months() -> int:
        return months

    while await receive("renewed", bool):
        await pay(f"month {months}", (await price("club")).cents)
        months += 1
    return months
"""
HANDLER = """    @on_request("plan")
    def plan() -> str:
        return "club"

    while await"""
SECOND = FIRST.replace("    while await", HANDLER).replace('"basic"\n', '"basic"\n    GOLD = "gold"\n')
THIRD = SECOND.replace("mail(text: str)", 'mail(text: str, language: str = "en")')
FOURTH = SECOND.replace('"cups": 19', '"cups": 19, "books": 7').replace("export(month: int)", "export(day: str)")


class Team:
    """Has CI, which lacks the environment of production, workers, and an operator."""

    def __init__(self, server: Server, client: Client, folder: Path, stack: contextlib.ExitStack) -> None:
        self.server = server
        self.client = client
        self.world = folder / "world"
        (self.world / "ledger").mkdir(parents=True)
        self.containers = Containers(folder, server.settings)
        self._workers = stack.enter_context(contextlib.ExitStack())

    def deploy(self, source: str, flags: str = "", exit_code: int = 0) -> str:
        return self.containers.run(f"lh deploy shop.py {flags}", source, exit_code, CI="true")

    def restart_workers(self, source: str) -> Path:
        self._workers.close()
        return self._workers.enter_context(self.containers.worker(source, DRY_RUN="no", WORLD=str(self.world)))

    def types(self, command: str, exit_code: int = 0) -> str:
        return self.containers.run(command, exit_code=exit_code)

    def offer(self, name: str, item: str = "tea") -> Run[Any]:
        run = self.client.start("order", inputs={"name": name, "item": item})
        eventually(lambda: run.waits_for("accepted") or None, f"{name} has an offer", SECONDS)
        return run

    def failed_sale(self, name: str, item: str = "tea") -> Run[Any]:
        run = self.offer(name, item)
        with pytest.raises(RunFailed):
            accept(run)
        return run

    def renew(self, subscription: Run[Any], months: int) -> None:
        self.server.skip(days=30)
        subscription.send_event("renewed", True)
        eventually(lambda: subscription.request("months", timeout=SECONDS) == months or None, "it is paid", SECONDS)

    def finish_repair(self, output: str) -> None:
        """Follows the advice of a repair until it is done."""
        while "Next: lh repairs" in output:
            command = advised(output, "lh repairs ")
            output = self.types(f"{command} --wait" if "continue" in command else command)
        assert re.search(r"State +done", output), output

    @contextlib.contextmanager
    def suffering(self, trouble: str) -> Iterator[None]:
        (self.world / trouble).touch()
        yield
        (self.world / trouble).unlink()

    def ledger(self) -> list[tuple[str, int]]:
        return sorted(tuple(json.loads(path.read_text())) for path in (self.world / "ledger").iterdir())


def accept(run: Run[Any]) -> int:
    run.send_event("accepted", True)
    return int(run.result(timeout=SECONDS))


def introduce_the_key(team: Team) -> None:
    """The team has ignored the warnings of the first release, so the second one is refused."""
    refusal = team.deploy(SECOND, exit_code=1)
    assert "LHC_CODE_KEY" in refusal
    team.containers.environment["LHC_CODE_KEY"] = KEY
    for command in sorted(set(re.findall(r"`(lh workflows sign[^`]*)`", refusal))):
        team.containers.run(f"{command} --source shop.py --yes", FIRST)
    team.restart_workers(FIRST)


def roll_back(team: Team) -> None:
    team.deploy(THIRD)
    team.restart_workers(THIRD)
    run = team.offer("rolled-back")
    team.deploy(SECOND)
    team.restart_workers(SECOND)
    with team.suffering("outage"), pytest.raises(RunFailed):  # its alert reaches the old function
        accept(run)
    team.types(advised(team.types(f"lh runs describe {run.id}"), "lh runs rescue"))
    assert run.result(timeout=SECONDS) == 35


def survive_an_outage(team: Team) -> None:
    with team.suffering("outage"):
        runs = [team.failed_sale(f"outage-{number}") for number in range(3)]
    assert re.search(r"3 runs ended with an exception .* add --force", team.types("lh repairs rescue order"))
    team.finish_repair(team.types("lh repairs rescue order --force"))
    assert [run.result(timeout=SECONDS) for run in runs] == [35] * 3


def fix_a_bug(team: Team) -> None:
    run = team.failed_sale("reader", "books")
    team.deploy(FOURTH)
    team.restart_workers(FOURTH)
    team.types(advised(team.types(f"lh runs describe {run.id}"), "lh runs rescue"))
    assert run.result(timeout=SECONDS) == 35


def correct_wrong_prices(team: Team, patient: Run[Any]) -> None:
    right = team.offer("before-the-hour")
    team.server.skip(hours=1)
    began = team.server.now() - timedelta(minutes=1)
    with team.suffering("wrong prices"):
        accept(team.offer("lucky"))
        wrong = [team.offer(f"misled-{number}") for number in range(2)]
    team.server.skip(hours=1)
    touched = f"--task price --task-since {began.isoformat()} --where 'result.cents<100'"
    preview = team.types(f"lh repairs rerun order --status completed {touched}")
    assert re.search(r"Would run again +.*charge in 1 run", preview)
    team.types(advised(preview, "lh repairs try").replace("try", "end"))  # so the lucky customer keeps the price
    team.finish_repair(team.types(f"lh repairs cancel order --status running {touched}"))
    preview = team.types(f"lh repairs rerun order --status exception {touched}")
    assert "charge" not in preview
    team.finish_repair(preview)
    reruns = set(team.types("lh runs list order --status running --ids").split()) - {right.id, patient.id}
    assert len(reruns) == len(wrong)
    assert [accept(team.client.run(id)) for id in (right.id, *reruns)] == [35] * 3


@pytest.mark.slow
def test_a_quarter(tmp_path: Path) -> None:
    with Server() as server, server.redirect_clients(), Client() as client, contextlib.ExitStack() as stack:
        team = Team(server, client, tmp_path, stack)
        assert "LHC_CODE_KEY" in team.deploy(FIRST)
        log = team.restart_workers(FIRST)
        assert accept(team.offer("first")) == 35
        assert "LHC_CODE_KEY" in log.read_text()
        patient = team.offer("patient", "cups")
        subscription = client.start("subscription")
        team.renew(subscription, 1)

        introduce_the_key(team)
        team.deploy(SECOND)
        team.restart_workers(SECOND)
        team.finish_repair(team.types("lh runs migrate subscription --from 0.0"))
        assert subscription.request("plan", timeout=SECONDS) == "club"
        team.renew(subscription, 2)

        roll_back(team)
        survive_an_outage(team)
        fix_a_bug(team)
        team.renew(subscription, 3)
        correct_wrong_prices(team, patient)

        assert accept(patient) == 95
        subscription.send_event("renewed", False)
        assert subscription.result(timeout=SECONDS) == 3
        payments = ["first", "patient", "rolled-back", "reader", "before-the-hour", "misled-0", "misled-1"]
        payments += [f"{stem}{number}" for stem in ("outage-", "month ") for number in range(3)]
        assert team.ledger() == sorted([("lucky", 1), *((payment, 500) for payment in payments)])
