"""The export gives no positive verdict beside a call that it cannot relate to a signature."""

import asyncio
import contextlib
from collections.abc import Iterator
from typing import Any

import pytest

from littlehorse.client import Client
from littlehorse.client.catalog.later_calls.reading import CaseCalls, Gap, RecordedCall
from littlehorse.client.catalog.later_calls.verdicts import SeenValues, compare
from littlehorse.durable import ask_signed, task, workflow
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.durable.signed_forms.forms import exported, open_form
from tests.durable.signed_forms.test_later_calls import REPEATED, UNSEEN, A, Approval, B, signed, verdicts
from tests.support.driver import DEADLINE_SECONDS


@task
async def remit(iban: str, euros: int) -> None:
    pass


async def sign(iban: str, euros: int) -> None:
    await ask_signed(Approval, group="a", shows=["iban", "euros"])


@workflow
async def remitted_meanwhile(is_paid: bool) -> None:
    async def hurry() -> None:
        await remit("DE9", 999)
        await ask_signed(Approval, group="b")

    await asyncio.gather(sign("DE1", 100), hurry())
    if is_paid:
        await remit("DE1", 100)


@workflow
async def tenfold(iban: str, euros: int) -> None:
    await remit(iban, euros * 10)


@workflow
async def remitted_independently() -> str:
    await sign("DE1", 100)
    return await tenfold.start("DE1", 100)


async def sign_briefly() -> None:
    with contextlib.suppress(TimeoutError):
        await ask_signed(Approval, group="b", timeout=0.2)


@workflow
async def remitted_after_timeout(is_escalated: bool) -> None:
    if is_escalated:
        await sign_briefly()
    await sign("DE1", 100)
    if not is_escalated:
        await sign_briefly()
    await remit("DE1", 100)


@workflow
async def remitted_despite_rejection(iban: str, euros: int) -> None:
    await ask_signed(Approval, group="b", shows=["iban", "euros"])
    await sign(iban, euros)
    await remit(iban, euros)


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    workflows = remitted_meanwhile, tenfold, remitted_independently, remitted_after_timeout, remitted_despite_rejection
    with served(lh_server_of_session, *workflows, remit) as client:
        yield client


@pytest.mark.parametrize("is_paid", [True, False])
def test_a_call_while_the_form_is_open_is_named(client: Client, is_paid: bool) -> None:
    """06/E-8126, E-6515. The second form opens once that call has ended."""
    second = open_form(run := client.start(remitted_meanwhile, is_paid), "b")
    open_form(run, "a").complete("ann", Approval(True))
    second.complete("bob", Approval(True))
    run.result(timeout=DEADLINE_SECONDS)
    [signature] = (it for it in exported(run.id) if it["signer"] == "ann")
    assert signature["later_calls_verdict"] == "inconclusive"
    assert 'Called while the form was open: remit(iban="DE9", euros=999).' in signature["later_calls_summary"]
    assert "calls before the form opened" in signature["unchecked"]


@pytest.mark.parametrize(
    ("case", "verdict"),
    [
        (CaseCalls([RecordedCall(9, "run", "pay", B, False)]), "no_calls"),
        (CaseCalls([RecordedCall(10, "run", "pay", B, False)]), "inconclusive"),
        (CaseCalls([RecordedCall(19, "run", "send", None, False)]), "inconclusive"),
        (CaseCalls([RecordedCall(10, "run", "parent", B, False, "run_a")]), "no_calls"),
        (CaseCalls([RecordedCall(10, "run_a", "own", B, False, "run_a_b")]), "no_calls"),
        (CaseCalls([RecordedCall(10, "run_a", "sibling", B, False, "run_a_c")]), "inconclusive"),
        (CaseCalls(gaps=[Gap(9, "a child has been deleted")]), "no_calls"),
        (CaseCalls(gaps=[Gap(15, "a child has been deleted")]), "inconclusive"),
    ],
)
def test_a_verdict_concerns_the_time_from_the_opening_of_the_form(case: CaseCalls, verdict: str) -> None:
    """06/E-8126."""
    [found] = compare([SeenValues(20, "form", "Ann", A, run="run_a_b", opened_ms=10)], case)
    assert found["later_calls_verdict"] == verdict


def test_the_calls_of_an_independent_run_are_unknown(client: Client) -> None:
    """06/E-8126."""
    signature = signed(run := client.start(remitted_independently))
    assert signature["later_calls_verdict"] == "inconclusive"
    assert signature["later_calls_summary"].endswith(f"because {run.result()} is an independent run.")


@pytest.mark.parametrize("value", ["R-1", 7, True, "2027-03-01T12:00:00+00:00", ["R-1"], {"size": 1, "sha256": "ab"}])
def test_equal_calls_are_counted_and_covered_as_often_as_shown(value: Any) -> None:
    """06/E-8125, E-8126."""
    form, call = ("Ann", {"id": value}), ("pay", {"id": value})
    [once] = verdicts(form, call, call)
    assert once["later_calls_verdict"] == "different"
    assert once["later_calls_summary"].startswith(REPEATED)
    twice, _ = verdicts(form, form, ("pay!", call[1]), call, call)
    assert twice["later_calls_verdict"] == "only_seen_values"
    assert all("Equal calls: 2 times pay(id" in it["later_calls_summary"] for it in (once, twice))


def test_equal_calls_without_values_get_no_positive_verdict() -> None:
    """06/E-8126."""
    [verdict] = verdicts(("Ann", A), ("book", A), ("pay", {}), ("pay", {}))
    assert verdict["later_calls_verdict"] == "inconclusive"
    assert "Equal calls: 2 times pay()." in verdict["later_calls_summary"]


def test_a_flag_equals_only_a_flag_of_its_name() -> None:
    """06/E-8124."""
    form = "Ann", A | {"(answer)": {"approved": True}}
    [other] = verdicts(form, ("pay", A | {"express": True}))
    assert other["later_calls_summary"].startswith(f"{UNSEEN} pay(express=true).")
    [same] = verdicts(form, ("pay", A | {"review": {"approved": True}}))
    assert same["later_calls_verdict"] == "only_seen_values"


@pytest.mark.parametrize("is_escalated", [False, True])
def test_a_payment_that_follows_an_unanswered_form(client: Client, is_escalated: bool) -> None:
    """06/E-8126. An escalation looks like a first approval that the program has skipped."""
    signature = signed(client.start(remitted_after_timeout, is_escalated))
    assert signature["later_calls_verdict"] == "inconclusive"
    assert "Another form of this case has no answer" in signature["later_calls_summary"]


@pytest.mark.parametrize(
    ("arguments", "verdict"),
    [
        ({"source": "DE2", "target": "DE1"}, "inconclusive"),
        ({"order": {"source": "DE2", "to": "DE1"}}, "inconclusive"),
        ({"debit_account": "DE2", "credit_account": "DE1"}, "inconclusive"),
        ({"transfer": {"a": "DE2", "b": "DE1"}}, "inconclusive"),
        ({"sourceIban": "DE1", "target_iban": "DE2"}, "only_seen_values"),
        ({"source": "DE1", "target": "DE2"}, "only_seen_values"),
        ({"source": "DE1", "to": "DE2"}, "only_seen_values"),
    ],
)
def test_swapped_arguments_get_no_positive_verdict(arguments: dict[str, Any], verdict: str) -> None:
    """06/E-8129."""
    [found] = verdicts(("Ann", {"transfer": {"source": "DE1", "target": "DE2"}}), ("pay", arguments))
    assert found["later_calls_verdict"] == verdict
    assert ("Possibly swapped" in found["later_calls_summary"]) == (verdict == "inconclusive")


def test_a_payment_after_each_of_two_signers_gets_no_positive_verdict() -> None:
    """06/E-8126."""
    for verdict in verdicts(("Ann", A), ("pay", A), ("Bob", A), ("pay", A)):
        assert verdict["later_calls_verdict"] == "inconclusive"
        assert "Called more often than any one person has signed: pay." in verdict["later_calls_summary"]


@pytest.mark.parametrize("rejected_ms", [10, 30])
@pytest.mark.parametrize(
    ("rejected", "verdict"),
    [
        (A, "inconclusive"),
        (A | {"budget": 5000}, "inconclusive"),
        (A | {"euros": 5000}, "only_seen_values"),
        (B, "only_seen_values"),
    ],
)
def test_a_payment_that_another_person_has_rejected(rejected_ms: int, rejected: dict[str, Any], verdict: str) -> None:
    """06/E-8126."""
    signatures = [SeenValues(20, "yes", "Ann", A), SeenValues(rejected_ms, "no", "Bob", None, rejected=rejected)]
    found, _ = compare(signatures, CaseCalls([RecordedCall(40, "run", "pay", A, False)]))
    assert found["later_calls_verdict"] == verdict
    assert ("rejection: pay, whose values Bob has rejected." in found["later_calls_summary"]) == (
        verdict == "inconclusive"
    )


def test_a_signer_may_change_their_mind() -> None:
    """06/E-8126."""
    signatures = [SeenValues(10, "no", "Ann", None, rejected=A), SeenValues(20, "yes", "Ann", A)]
    _, found = compare(signatures, CaseCalls([RecordedCall(40, "run", "pay", A, False)]))
    assert found["later_calls_verdict"] == "only_seen_values"


def test_the_export_knows_what_was_rejected(client: Client) -> None:
    """06/E-8126."""
    run = client.start(remitted_despite_rejection, "DE1", 100)
    open_form(run, "b").complete("bob", Approval(False))
    open_form(run, "a").complete("ann", Approval(True))
    run.result(timeout=DEADLINE_SECONDS)
    [signature] = (it for it in exported(run.id) if it["signer"] == "ann")
    assert "rejection: remit, whose values bob has rejected." in signature["later_calls_summary"]
