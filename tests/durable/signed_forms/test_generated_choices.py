"""Generates programs that pay only values of their form, but perhaps the wrong ones, and checks the export.

The worker cannot refuse these payments, because nothing has changed. `LH_DETOUR_SEEDS=20` runs more.
"""

import json
import random
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.durable.signed_forms.forms import exported, open_form
from tests.durable.signed_forms.test_generated_detours import SEEDS
from tests.durable.versions.releases import Shop
from tests.support.driver import DEADLINE_SECONDS

PROGRAM = """
from dataclasses import dataclass
from littlehorse.durable import ask_signed, task, workflow

@dataclass
class Verdict:
    approved: bool
    approved_amount: int | None = None

@task
async def pay_N(iban: str, amount: int) -> None:
    with open({ledger!r}, "a") as ledger:
        print(f'["{{iban}}", {{amount}}]', file=ledger)

@task
async def note_N(amount: int) -> None:
    pass

@workflow
async def loan_N(high: int, low: int, is_wrong: bool, is_noted: bool) -> None:
    iban, gross, net, amount = "DE01", high, low, high
    invoices, accounts = [{{"amount": low}}, {{"amount": high}}], [{{"iban": "DE01"}}, {{"iban": "DE02"}}]
    signed = await ask_signed(Verdict, group="a", shows={shows!r})
    {body}
    if is_noted:
        await note_N(low)
"""


class Choice(NamedTuple):
    """A program whose signer wants the lower amount to go to the account DE01."""

    shows: list[str]
    body: str
    paid_as: str
    """What the summary calls the higher amount."""
    rival: str = ""
    """What it calls the lower one, if the wrong program does not pay it."""
    is_entered: bool = False


CHOICES = {
    "gross for net": Choice(
        ["iban", "gross", "net"],
        "await pay_N(iban, gross if is_wrong else net)",
        "the shown value gross",
        "the shown value net",
    ),
    "wrong zip": Choice(
        ["invoices", "accounts"],
        "for invoice, account in zip(invoices, accounts[::-1] if is_wrong else accounts):\n"
        "        await pay_N(account['iban'], invoice['amount'])",
        "the shown value invoices[1].amount",
    ),
    "ignored answer": Choice(
        ["iban", "amount"],
        "await pay_N(iban, amount if is_wrong else signed.answer.approved_amount or 0)",
        "the shown value amount",
        "the answer approved_amount",
        is_entered=True,
    ),
}


def check_export(signature: Any, choice: Choice, payments: list[Any], inputs: dict[str, Any]) -> None:
    """Compares a signature with the ledger."""
    high, low, is_wrong = inputs["high"], inputs["low"], inputs["is_wrong"]
    assert (["DE01", high] in payments) == is_wrong
    # The right one of two rivals gets no positive verdict either, because the export cannot tell which one that is.
    is_positive = signature["later_calls_verdict"] == "only_seen_values"
    assert is_positive == (not is_wrong and not choice.rival)
    summary = signature["later_calls_summary"]
    if is_wrong:
        assert f"(amount={high}) is {choice.paid_as}" in summary
    if is_wrong and choice.rival:
        assert f"{choice.rival}={low}" in summary
        assert [it["value"] for it in signature["unused_by_later_calls"]] == ([] if inputs["is_noted"] else [low])
    calls = (it["arguments"] for it in signature["later_calls"] if it["call"].startswith("pay"))
    assert [[it["value"] for it in arguments if it["equal_to"]] for arguments in calls] == payments


@pytest.mark.parametrize("seed", range(SEEDS))
@pytest.mark.parametrize("name", CHOICES)
def test_a_wrong_choice_among_seen_values_is_named_and_gets_no_positive_verdict(
    lh_server_of_session: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, seed: int
) -> None:
    """06/E-8126, E-8128, E-8129."""
    choice, chance, ledger = CHOICES[name], random.Random(f"{name} {seed}"), tmp_path / "ledger"
    shop = Shop(tmp_path, monkeypatch)
    text = PROGRAM.format(ledger=str(ledger), shows=chance.sample(choice.shows, len(choice.shows)), body=choice.body)
    with served(lh_server_of_session, *shop.load(text=text)) as client:
        for is_wrong, is_noted in ((True, False), (True, True), (False, False)):
            ledger.write_text("")
            low, high = sorted(chance.sample(range(1, 10_000), 2))
            inputs = {"high": high, "low": low, "is_wrong": is_wrong, "is_noted": is_noted}
            run = client.start(f"loan-{shop.number}", inputs=inputs)
            answer = {"approved": True, "approved_amount": low if choice.is_entered else None}
            open_form(run, "a").complete("ann", answer)
            run.result(timeout=DEADLINE_SECONDS)
            [signature] = exported(run.id)
            check_export(signature, choice, list(map(json.loads, ledger.read_text().splitlines())), inputs)
