"""Generates programs that pay a copy, a source or a later round of what was signed, and checks the export.

`test_generated_payments.py` has the programs that pay the shown variable itself. `LH_DETOUR_SEEDS=20` runs more.
"""

import json
import os
import random
import textwrap
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from littlehorse.client import Conflict, Run, RunFailed, UserTask
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.durable.signed_forms.forms import asked_again, exported, open_form
from tests.durable.versions.releases import Shop
from tests.support.driver import DEADLINE_SECONDS, eventually

SEEDS = int(os.environ.get("LH_DETOUR_SEEDS", "1"))
START = 1000
PROGRAM = """
from dataclasses import dataclass, replace
from littlehorse.durable import ask, ask_signed, on, task, workflow

@dataclass
class Verdict:
    amount: int | None = None

@dataclass
class Payment:
    amount: int

@task
async def pay_N(paid: Payment | int) -> None:
    with open({ledger!r}, "a") as ledger:
        print(getattr(paid, "amount", paid), file=ledger)

async def sign(amount: int, group: str):
    return await ask_signed(Verdict, group=group, shows="amount")

@workflow
async def loan_N(amount: int) -> None:
    {before}

    @on("change")
    def change(new: int) -> None:
        nonlocal amount
        {change}

{body}
"""
AMOUNT = 'await ask_signed(Verdict, group={}, shows="amount")'
OBJECT = 'await ask_signed(Verdict, group={}, shows="p")'
HELPER = "await sign(amount, {})"
PAUSE = 'await ask(Verdict, group="pause")'
ROUNDS = 'for group in ("a", "b"):\n    '


class Shape(NamedTuple):
    """A program. Without a disturbance, it pays `factor` times the signed amount."""

    body: str
    before: str = "pass"
    change: str = "amount = new"
    signings: tuple[str, ...] = (AMOUNT, HELPER)
    factor: int = 1
    is_refused: bool = True
    """Whether a difference is certain, so that it takes an override. Otherwise the export must name it."""
    is_change: bool = True
    """Whether the worker notices the difference. Otherwise only the comparison of the calls does."""
    disturbed: tuple[str, ...] = ("a", "pause")
    """The groups at whose forms a change makes the program pay something else than was signed."""


_COPY = "p = Payment(amount)"
_ONLY_NAMED: Any = {"is_refused": False, "is_change": False}
SHAPES = {
    "prebuilt": Shape("SIGN\nPAUSE\nawait pay_N(p)", _COPY, signings=(AMOUNT,), disturbed=("a",)),
    "precomputed": Shape("SIGN\nPAUSE\nawait pay_N(cents)", "cents = amount * 100", signings=(AMOUNT,), factor=100,
                         disturbed=("a",)),
    "changed copy": Shape("SIGN\nPAUSE\nawait pay_N(p)", _COPY, "p.amount = new"),
    "computed from a copy": Shape("SIGN\nPAUSE\nawait pay_N(p.amount * 100)", _COPY, "p.amount = new", factor=100,
                                  is_refused=False),
    "changed source": Shape("SIGN\nPAUSE\nawait pay_N(amount)", _COPY, signings=(OBJECT,)),
    "replaced item": Shape("for p in ps:\n    SIGN\nPAUSE\n[await pay_N(it) for it in ps]",
                           "ps = [Payment(amount)]", "ps[0] = replace(ps[0], amount=new)", (OBJECT,)),
    "queue": Shape(ROUNDS + "if changes:\n        amount = changes.pop()\n    SIGN\nawait pay_N(amount)",
                   "changes = []", "changes.append(new)", disturbed=("a",)),
    "answer between rounds": Shape(
        ROUNDS + "SIGN\n    if group == 'a':\n        amount = (PAUSE).amount or amount\nawait pay_N(amount)",
        change="pass", disturbed=("pause",)),
    "counter-offer": Shape(ROUNDS + "signed = SIGN\n    amount = signed.answer.amount or amount\nawait pay_N(amount)",
                           change="pass", disturbed=("b",)),
    "paid in the last round": Shape(
        ROUNDS + "SIGN\n    if group == 'a':\n        amount = (PAUSE).amount or amount\n    else:\n"
        "        await pay_N(amount)", change="pass", is_refused=False, disturbed=("pause",)),
    "asked again by a loop": Shape(
        "while True:\n    SIGN\n    if not (new := (PAUSE).amount):\n        break\n    amount = new\nawait pay_N(p)",
        _COPY, "pass", disturbed=("pause",)),
    "added item": Shape("SIGN\nPAUSE\n[await pay_N(it) for it in ps]",
                        "ps = [Payment(amount)]; amount = sum(it.amount for it in ps)", "ps.append(Payment(new))"),
    "added to a sum": Shape("SIGN\nPAUSE\nawait pay_N(sum(ps))", "ps = [400, 600]; amount = sum(ps)", "ps.append(new)"),
    "tranches": Shape("SIGN\nPAUSE\nfor _ in range(amount // 1000):\n    await pay_N(1000)", disturbed=("pause",)),
    "copy in a helper": Shape("async def go():\n    p = Payment(amount)\n    SIGN\n    await pay_N(p)\nawait go()",
                              signings=(AMOUNT,), disturbed=("a",)),
    "unrelated variable": Shape("SIGN\nPAUSE\nawait pay_N(other or amount)", "other = 0", "nonlocal other; other = new",
                                **_ONLY_NAMED),
    "unrelated answer": Shape("SIGN\nother = (PAUSE).amount\nawait pay_N(other or amount)", change="pass",
                              disturbed=("pause",), **_ONLY_NAMED),
    "copy before the form": Shape("PAUSE\nSIGN\nawait pay_N(p)", _COPY, disturbed=("pause",), **_ONLY_NAMED),
    "total and an item": Shape("SIGN\nPAUSE\nawait pay_N(amount + ps[-1].amount)",
                               "ps = [Payment(amount), Payment(0)]; amount = sum(it.amount for it in ps)",
                               "ps.append(Payment(new))", **_ONLY_NAMED),
    "old copy in a batch": Shape("PAUSE\nfor amount in amounts:\n    SIGN\n    await pay_N(p)",
                                 "amounts = [amount]; p = Payment(amount)", "amounts.append(new)",
                                 disturbed=("pause",), **_ONLY_NAMED),
}  # fmt: skip


def next_form(run: Run[Any]) -> UserTask | None:
    """Waits for an open form of the run, or for its end."""

    def found() -> list[UserTask | None]:
        return [None] if run.status() != "RUNNING" else [it for it in run.user_tasks() if it.is_open]

    return eventually(found, "a form opens, or the run ends")[0]


def play(run: Run[Any], disturbed: str, new: int) -> bool:
    """Answers all forms, and changes the amount at the first one of a group. Returns whether it took an override."""
    is_overridden = False
    while (form := next_form(run)) or run.status() != "COMPLETED":
        if form is None:
            assert not is_overridden
            with pytest.raises(RunFailed, match="was not called"):
                run.result()
            with pytest.raises(Conflict, match="A signed form covers"):
                run.rescue()
            run.rescue(override_signatures=True)
            is_overridden = True
            continue
        is_due = form.group == disturbed
        if is_due:
            run.send_event("change", new, wait=DEADLINE_SECONDS)
            form, disturbed = next_form(run) or form, ""
        form.complete(f"signer-{form.group}", {"amount": new if is_due else None})
    return is_overridden


def check_payments(signatures: list[Any], payments: list[int]) -> None:
    """Checks that the export lists every payment, and names each that differs from a signature, whatever the reason."""
    listed = [argument for it in signatures for call in it["later_calls"] for argument in call["arguments"]]
    assert [it["value"] for it in listed] == payments
    seen = [{it["values"].get("p", it["values"])["amount"], it["answer"].get("amount")} - {None} for it in signatures]
    for number, argument in enumerate(listed):
        is_seen = payments[: number + 1].count(argument["value"]) <= sum(argument["value"] in it for it in seen)
        assert (argument["status"] == "seen") == is_seen
    for number, (signature, amounts) in enumerate(zip(signatures, seen, strict=True)):
        later = [
            it["value"] for each in signatures[number:] for call in each["later_calls"] for it in call["arguments"]
        ]
        is_same = later in ([], [*amounts]) and (len(amounts) == 1 or not later)
        assert (signature["later_calls_verdict"] in ("only_seen_values", "no_calls")) == is_same
        assert all(f"={paid})" in signature["later_calls_summary"] for paid in later)
        assert {it["value"] for it in signature["unused_by_later_calls"]} == amounts - set(later)


@pytest.mark.parametrize("seed", range(SEEDS))
@pytest.mark.parametrize("name", SHAPES)
def test_a_payment_that_differs_from_a_signature_by_a_detour_is_refused_or_named(
    lh_server_of_session: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, seed: int
) -> None:
    """06/E-8116, E-8117, E-8118, E-8122, E-8123, E-8124, E-8125, E-8127."""
    shape, chance, ledger = SHAPES[name], random.Random(f"{name} {seed}"), tmp_path / "ledger"
    shop = Shop(tmp_path, monkeypatch)
    signing = shape.signings[seed % len(shape.signings)].format("group" if ROUNDS in shape.body else '"a"')
    body = textwrap.indent(shape.body.replace("SIGN", signing).replace("PAUSE", PAUSE), "    ")
    text = PROGRAM.format(ledger=str(ledger), before=shape.before, change=shape.change, body=body)
    print(text)
    with served(lh_server_of_session, *shop.load(text=text)) as client:
        for disturbed in ("", chance.choice(shape.disturbed)):
            ledger.write_text("")
            run = client.start(f"loan-{shop.number}", inputs={"amount": START})
            is_overridden = play(run, disturbed, chance.randint(2, 9) * START)
            payments = list(map(json.loads, ledger.read_text().split()))
            paid, signatures = sum(payments) // shape.factor, exported(run.id)
            shown = ((it, it["values"].get("p", it["values"])["amount"]) for it in signatures)
            differing = [signature for signature, amount in shown if amount != paid]
            assert bool(differing) == bool(disturbed)
            assert not shape.is_change or all(it["is_changed_after_signature"] for it in differing)
            check_payments(signatures, payments)
            assert is_overridden == (shape.is_refused and bool(disturbed))
            assert disturbed or not any(it["is_changed_after_signature"] for it in signatures)


def test_an_overridden_correction_does_not_cover_an_object_with_the_old_value(
    lh_server_of_session: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """06/E-8117."""
    shop, body = Shop(tmp_path, monkeypatch), "    " + AMOUNT.format('"a"') + "\n    await pay_N(p)"
    text = PROGRAM.format(ledger=str(tmp_path / "ledger"), before=_COPY, change="pass", body=body)
    with served(lh_server_of_session, *shop.load(text=text)) as client:
        run = client.start(f"loan-{shop.number}", inputs={"amount": START})
        form = open_form(run, "a")
        run.set_variable("amount", 100, override_signatures=True)
        asked_again(run, form).complete("ann", {})
        with pytest.raises(RunFailed, match="p comes from a value that amount had before ann signed it"):
            run.result()


def test_the_change_of_a_masked_copy_stays_masked(
    lh_server_of_session: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """06/E-8116, E-8120."""
    shop, body = Shop(tmp_path, monkeypatch), "    " + AMOUNT.format('"a"') + "\n    await pay_N(p)"
    text = PROGRAM.format(ledger=str(tmp_path / "ledger"), before=_COPY, change="p.amount = new", body=body)
    with served(lh_server_of_session, *shop.load(text=text.replace("@workflow", '@workflow(masked=["p"])'))) as client:
        run = client.start(f"loan-{shop.number}", inputs={"amount": START})
        assert play(run, "a", 987_654_321)
        [signature] = exported(run.id)
        assert [it["value"] for it in signature["changes"] if it["name"] == "p"] == ["*****"]
        assert "987654321" not in json.dumps(signature["changes"])
