"""Generates programs with signed forms, disturbs their runs, and compares what each signer saw with what was paid.

`LH_PAYMENT_SEEDS=200` runs the full number.
"""

import json
import os
import random
import textwrap
from collections import Counter
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from littlehorse._text.run_ids import run_id_of
from littlehorse._values.notes.messages import data_of_message
from littlehorse.client import Client, Conflict, Run, RunFailed, UserTask
from littlehorse.durable import deploy
from littlehorse.model import UserTaskRunId
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.durable.signed_forms.forms import exported
from tests.durable.versions.releases import Shop
from tests.server.security.callers import Callers
from tests.support.driver import DEADLINE_SECONDS, eventually

SEEDS = int(os.environ.get("LH_PAYMENT_SEEDS", "6"))
FEE = 1
PROGRAM = """
import asyncio, json
from dataclasses import dataclass
from littlehorse.durable import ask, ask_signed, on, task, workflow

@dataclass
class Verdict:
    approved: bool

@dataclass
class Part:
    number: int
    euros: int

@task
async def pay_N(number: int, euros: int, iban: str) -> None:
    with open({ledger!r}, "a") as ledger:
        print(json.dumps([number, euros, iban]), file=ledger)

async def sign(part: Part, iban: str, group: str) -> None:
    await ask_signed(Verdict, group=group, shows=["part", "iban"])

@workflow
async def review_N(part: Part, iban: str, group: str) -> None:
    await sign(part, iban, group)

@workflow
async def loan_N(parts: list[Part], iban: str) -> str:
    @on("iban")
    def change_iban(value: str) -> None:
        nonlocal iban
        iban = value

    @on("euros")
    def change_euros(value: int) -> None:
        for each in parts:
            each.euros = value

{body}
    return "release 0"
"""
SIGNINGS = (
    'ask_signed(Verdict, group="{}", shows=["part", "iban"])',
    'sign(part, iban, "{}")',
    'review_N(part, iban, "{}")',
)
_RELEASE = "async def release(part: Part) -> None:\n{}\n"
LOOPS = (
    "for part in parts:\n{}",
    _RELEASE + "for part in parts:\n    await release(part)",
    _RELEASE + "await asyncio.gather(*(release(part) for part in parts))",
)


class Scenario:
    """One program, and the ledger of its run and of that run's rerun."""

    def __init__(self, seed: int, shop: Shop, ledger: Path) -> None:
        self.random, self.shop, self.ledger = random.Random(seed), shop, ledger
        self.groups = ["a", "b"][: self.random.randint(1, 2)]
        self.fee = self.random.choice([0, 0, FEE])
        first, *others = (self.random.choice(SIGNINGS).format(group) for group in self.groups)
        signing = self.random.choice(["await {}\nawait {}", "await asyncio.gather({}, {})"]) if others else "await {}"
        steps = [
            signing.format(first, *others),
            'await ask(Verdict, group="pause")',
            *([f"part.euros += {FEE}"] if self.fee else []),
            "await pay_N(part.number, part.euros, iban)",
        ]
        body = self.random.choice(LOOPS).format(textwrap.indent("\n".join(steps), "    "))
        self.text = PROGRAM.format(ledger=str(ledger), body=textwrap.indent(body, "    "))
        self.unrest = self.random.choice([0, 0.2, 0.4])
        """The probability of a disturbance before an answer."""
        self.seen: dict[str, dict[str, Any]] = {}
        """The values that each signer has seen."""
        self.overrides: Counter[str] = Counter()
        self.has_events = False

    def overridden(self, kind: str, attempt: Any) -> Any:
        """Checks that an operation is refused, and then usually overrides the signatures."""
        with pytest.raises(Conflict, match="A signed form covers"):
            attempt(override_signatures=False)
        if self.random.random() < 0.2:
            return None
        result = attempt(override_signatures=True)
        self.overrides[kind] += 1
        return result or True

    def disturb(self, run: Run[Any]) -> None:
        kind, number = self.random.choice(["iban", "euros", "correction", "release"]), self.random.randint(1000, 9999)
        if kind == "release":
            deploy(*self.shop.load({"release 0": f"release {number}"}, self.text))
            if self.random.random() < 0.5:
                run.migrate(override_signatures=True)
        elif kind == "correction":
            self.overridden(kind, lambda **force: run.set_variable("iban", f"CH{number}", **force))
        else:
            self.has_events = True
            run.send_event(kind, f"XX{number}" if kind == "iban" else 10 * number, wait=DEADLINE_SECONDS)

    def answer(self, form: UserTask, server: Server) -> None:
        run, _, guid = form.id.partition("/")
        with Callers(server.address) as callers:
            id = UserTaskRunId(wf_run_id=run_id_of(run), user_task_guid=guid)
            shown = callers.call("anonymous", "GetInboxTask", id).title_values
        signer = f"signer-{len(self.seen)}"
        self.seen[signer] = {it.name: data_of_message(it.value) for it in shown}
        form.complete(signer, {"approved": True})

    def finish(self, run: Run[Any], client: Client, server: Server) -> bool:
        """Answers forms until the run ends. Returns whether it has completed."""

        def next_forms() -> list[Any]:
            found = (it for group in (*self.groups, "pause") for it in client.user_tasks(group=group))
            forms = [it for it in found if it.is_open and it.id.startswith(run.id)]
            return [None] if run.status() != "RUNNING" else sorted(forms, key=lambda it: it.id)

        while True:
            if form := self.random.choice(eventually(next_forms, "a form opens, or the run ends")):
                # The run may end or fail meanwhile, and the form may be withdrawn.
                with suppress(Conflict, RunFailed):
                    if self.random.random() < self.unrest:
                        self.disturb(run)
                    self.answer(form, server)
            elif run.status() == "COMPLETED":
                return True
            else:
                with pytest.raises(RunFailed, match=r"had signed it, so .* was not called"):
                    run.result()
                assert self.has_events, "only an event stops a run"
                if not self.overridden("continuation", run.rescue):
                    return False

    def check(self, signatures: list[Any]) -> None:
        """Explains each difference between a payment and the signatures of its part."""
        payments = [json.loads(line) for line in self.ledger.read_text().splitlines()] if self.ledger.exists() else []
        assert all(it["values"] == self.seen[it["signer"]] for it in signatures)
        listed = {change["kind"] for it in signatures for change in it["changes"]}
        assert listed & {"correction", "continuation", "repetition"} == set(self.overrides)
        if not (self.unrest or self.fee or self.overrides):
            assert not any(it["is_changed_after_signature"] for it in signatures)
        calls = (call for it in signatures for call in it["later_calls"] if call["call"].startswith("pay"))
        exported_payments = [{it["name"]: it for it in call["arguments"]} for call in calls]
        for number, euros, iban in payments:
            paid = {"number": number, "euros": euros, "iban": iban}
            named = [it for it in exported_payments if {name: it[name]["value"] for name in it} == paid]
            is_seen = {"part": {"number": number, "euros": euros}, "iban": iban} in self.seen.values()
            assert named
            assert is_seen or not any(all(it["status"] == "seen" for it in each.values()) for each in named)
            for group in self.groups:
                own = [it for it in signatures if (it["group"], it["values"]["part"]["number"]) == (group, number)]
                assert any(self._covers(it, euros, iban) for it in own), (number, euros, iban, own)
                uses = sum(payment[0] == number for payment in payments)
                assert uses <= len({it["signer"] for it in own}) or "repetition" in listed

    def _covers(self, signature: Any, euros: int, iban: str) -> bool:
        changes = {(it["kind"], it["name"]) for it in signature["changes"] if it["is_after_signature"]}
        shown = signature["values"]
        has_fee = self.fee and euros == shown["part"]["euros"] + FEE and ("statement", "part") in changes
        is_amount = euros == shown["part"]["euros"] or has_fee or ("continuation", "part") in changes
        is_account = iban == shown["iban"] or bool(changes & {("correction", "iban"), ("continuation", "iban")})
        is_same = (euros, iban) == (shown["part"]["euros"], shown["iban"])
        return bool(is_amount and is_account and (is_same or signature["is_changed_after_signature"]))


@pytest.mark.parametrize("seed", range(SEEDS))
def test_each_difference_between_a_signature_and_a_payment_is_refused_overridden_or_named(
    lh_server_of_session: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    """06/E-8100, E-8110, E-8112, E-8113, E-8114, E-8120, E-8121, E-8124, E-8130."""
    server, shop = lh_server_of_session, Shop(tmp_path, monkeypatch)
    scenario = Scenario(seed, shop, tmp_path / "ledger")
    print(scenario.text)
    with served(server, *shop.load(text=scenario.text)) as client:
        parts = [{"number": 1, "euros": 100}, {"number": 2, "euros": 900_000}]
        runs = [run := client.start(f"loan-{shop.number}", inputs={"parts": parts, "iban": "DE01"})]
        if scenario.finish(run, client, server) and scenario.random.random() < 0.5:
            scenario.unrest, unrest = 0, scenario.unrest
            if rerun := scenario.overridden("repetition", lambda **force: run.rerun(f"pay-{shop.number}", **force)):
                scenario.finish(rerun, client, server)
                runs.append(rerun)
            scenario.unrest = unrest
        scenario.check([signature for it in runs for signature in exported(it.id)])
