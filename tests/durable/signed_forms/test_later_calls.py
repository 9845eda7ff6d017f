"""The export compares each recorded call with the values that the signers saw."""

import io
import json
import random
import zipfile
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from typing import Any

import httpx
import pytest

from littlehorse.client import Client, Run
from littlehorse.client.catalog.later_calls.reading import CaseCalls, RecordedCall
from littlehorse.client.catalog.later_calls.verdicts import SeenValues, compare
from littlehorse.durable import File, ask_signed, emit, receive, send_event, task, workflow
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.durable.signed_forms.forms import exported, open_form
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.web.api.conftest import ok, serving

A, B = {"iban": "DE01", "euros": 100}, {"iban": "DE02", "euros": 900}
LISTS = {"ibans": ["DE01", "DE02"], "amounts": [100, 900]}
TABLES: list[dict[str, Any]] = [
    {"all": [A, B]},
    {"all": [A, B], "sorted": [B, A], "urgent": [B]},
    {"all": [["DE01", 100], ["DE02", 900]]},
    {"all": {"DE01": 100, "DE02": 900}, "names": {"DE01": "Ida", "DE02": "Jo"}},
    {"all": {"R-1": A, "R-2": B}},
    {"all": [{"iban": "DE01", "parts": [100, 5]}, {"iban": "DE02", "parts": [900, 5]}]},
    {"days": [{"all": [A, B]}]},
    {"accounts": [{"iban": "DE01"}, {"iban": "DE02"}], "bills": [{"euros": 100}, {"euros": 900}]},
    {"accounts": {"R-1": "DE01", "R-2": "DE02"}, "bills": {"R-2": 900, "R-1": 100}},
    {"accounts": [["DE01", "DE02"]], "bills": [[100, 900]]},
    {"all": [{"iban": "DE01"}, {"iban": "DE02"}], "(answer)": {"amounts": [100, 900]}},
    LISTS,
]
"""Ways to show the payments A and B in one form."""
UNSEEN, REPEATED = "No signature covers:", "Passed more often than seen:"
ONLY_SEEN = "Each argument equals a value that a signer has seen or entered."
Step = tuple[str, dict[str, Any]]
"""A signer with the shown values, or a call with its arguments."""


def verdicts(*steps: Step) -> list[Any]:
    signatures, calls = [], []
    for time, (name, values) in enumerate(steps):
        if name.istitle():
            signatures.append(SeenValues(time, f"form-{time}", name, values))
        else:
            calls.append(RecordedCall(time, "run", name.removesuffix("!"), values, has_failed=name.endswith("!")))
    return compare(signatures, CaseCalls(calls))


@pytest.mark.parametrize(
    "steps",
    [
        [("pay", B), ("Ann", A)],
        [("Ann", A), ("Bob", A), ("pay", A), ("book", A)],
        [("Ann", A), ("pay!", A), ("pay", A)],
        [("Ann", A), ("Ann", B), ("pay", B), ("pay", A)],
        [("Ann", A), ("Ann", A), ("pay", A), ("pay", A)],
        [("Ann", A), ("Bob", B), ("pay", {"all": [A, B]})],
        [("Ann", {"all": [A, A, B]}), ("pay", A), ("pay", A), ("pay", B)],
        [("Ann", {"id": 7, "lines": [5, 5]}), ("pay", {"invoice": {"id": 7, "lines": [5, 5]}})],
        [("Ann", A), ("mail", {"to": "DE01", "copy": None})],
        [("Ann", {"euros": "100.00"}), ("pay", {"euros": 100})],
        [("Ann", {"IBAN": "DE01", "Amount": "100"}), ("pay", A)],
        [("Ann", {"to": {"IBAN": "DE01", "Amount": 100}}), ("pay", {"to": {"IBAN": "DE01", "Amount": 100}})],
        [("Ann", {"all": [A, B]}), ("pay", LISTS)],
        [("Ann", A | {"(answer)": {"approved": True, "comment": ""}, "(signer)": "Ann"}), ("pay", A)],
        [("Ann", A | {"(answer)": {"granted": 100}}), ("pay", A)],
        [("Ann", {"gross": 119, "net": 100}), ("book", {"gross": 119, "net": 100})],
    ],
)
def test_calls_with_the_shown_values_have_only_seen_values(steps: list[Step]) -> None:
    """06/E-8124, E-8125."""
    expected = "no_calls" if steps[-1][0].istitle() else "only_seen_values"
    assert all(it["later_calls_verdict"] == expected for it in verdicts(*steps))


@pytest.mark.parametrize(
    ("steps", "summary"),
    [
        ([("Ann", A), ("pay", A | {"euros": 101})], f"{UNSEEN} pay(euros=101)."),
        ([("Ann", A), ("pay", B), ("Ann", B)], f'{UNSEEN} pay(euros=900); pay(iban="DE02").'),
        (
            [("Ann", A), *(("log", {"n": it}) for it in range(20)), ("pay", {"euros": 101})],
            f"{UNSEEN} log(n=0); pay(euros=101); log(n=1); ",
        ),
        (
            [("Ann", {"all": [A, A | {"euros": 5}, B | {"euros": 100}]}), ("pay", A), ("pay", A)],
            f"{REPEATED} pay(euros=100) is the shown value all[].euros; pay(iban=",
        ),
        ([("Ann", {"all": [A, B], "sorted": [B, A]}), ("pay", A), ("pay", A)], f"{REPEATED} pay(euros=100)"),
        ([("Ann", A), ("Ann", B), ("pay", A), ("pay", A)], f"{REPEATED} pay(euros=100)"),
        ([("Ann", A), ("Bob", A), ("pay", A), ("pay", A)], f"{REPEATED} pay(euros=100)"),
        ([("Ann", A), ("mail", {"to": "DE01", "copy": None}), ("mail", {"to": "DE01"})], f"{REPEATED} mail(to="),
        ([("Ann", A), ("pay", {"all": [A, A]})], f"{REPEATED} pay(all[1].euros=100)"),
        ([("Ann", A), ("pay", {"to": {"XX99": 100}})], f'{UNSEEN} pay(to.XX99 (key)="XX99").'),
        ([("Ann", {"account": "012"}), ("pay", {"account": "12"})], f'{UNSEEN} pay(account="12").'),
        ([("Ann", {"is_due": True}), ("pay", {"euros": 1})], f"{UNSEEN} pay(euros=1)."),
        ([("Ann", A), ("Bob", B), ("log", A), ("pay", B)], "Seen only in other forms: pay(euros=900)"),
    ],
)
def test_the_summary_names_a_value_that_a_signer_has_not_seen(steps: list[Step], summary: str) -> None:
    """06/E-8124, E-8125, E-8126."""
    first = verdicts(*steps)[0]
    assert first["later_calls_verdict"] == "different"
    assert first["later_calls_summary"].startswith(summary)


@pytest.mark.parametrize(
    "steps",
    [
        [("Ann", {"all": [A, B]}), ("pay", LISTS | {"amounts": [900, 100]})],
        [
            ("Ann", {"all": [A, B]}),
            ("pay", {"to": [{"iban": "DE01"}, {"iban": "DE02"}], "of": [{"n": 900}, {"n": 100}]}),
        ],
        [("Ann", {"all": [A, B]}), ("pay", {"to": {"DE01": 900}})],
        [("Ann", A), ("Ann", B), ("pay", {"iban": "DE01", "euros": 900})],
        [("Ann", A), ("Ann", B), ("pay", {"iban": "DE01", "parts": [900]})],
        [("Ann", {"all": [A, B], "to": ["x", "y", "z"]}), ("mail", B | {"to": "z"})],
        [("Ann", {"ends": [100, 900]}), ("pay", {"least": 900, "most": 100})],
    ],
)
def test_values_of_different_positions_or_forms_are_mixed(steps: list[Step]) -> None:
    """06/E-8128."""
    first = verdicts(*steps)[0]
    assert first["later_calls_verdict"] == "mixed"
    assert "=900) is the shown value " in first["later_calls_summary"].partition(". ")[0]


@pytest.mark.parametrize("shown", TABLES)
def test_the_values_of_a_call_come_from_one_position_of_the_lists_and_mappings(shown: dict[str, Any]) -> None:
    """06/E-8128."""
    signing, day = ("Ann", shown | {"day": "Monday"}), {"day": "Monday"}
    [right] = verdicts(signing, ("pay", B | day), ("pay", A | day), ("all", {"of": [B, A]}), ("store", signing[1]))
    assert {it["status"] for call in right["later_calls"] for it in call["arguments"]} == {"seen"}
    [wrong] = verdicts(signing, ("pay", A | {"euros": 900}))
    assert wrong["later_calls_verdict"] == "mixed"
    assert [it["status"] for it in wrong["later_calls"][0]["arguments"]] == ["mixed", "mixed"]


def answered(shown: dict[str, Any], prefill: dict[str, Any], answer: dict[str, Any], *payments: dict[str, Any]) -> Any:
    seen = SeenValues(0, "form", "Ann", shown | {"(answer)": answer}, replaced_prefill=prefill)
    return compare([seen], CaseCalls([RecordedCall(1, "run", "pay", it, has_failed=False) for it in payments]))[0]


@pytest.mark.parametrize(
    ("shown", "prefill", "answer", "payments", "named"),
    [
        (B, {"euros": 900}, {"euros": 90}, [B], "had replaced: euros=900"),
        (B, {"euros": 900}, {"euros": 0}, [B], "has got: the answer euros=0"),
        (B, {"euros": 900}, {"euros": None}, [B], "had replaced: euros=900"),
        (B, {"granted": 900}, {"granted": 90}, [B], "had replaced: granted=900"),
        (B, {"euros": "*****"}, {"euros": "*****"}, [B], 'not compared: the answer euros="*****"'),
        (B | {"net": "*****"}, {}, {}, [B], 'not compared: the shown value net="*****"'),
        ({"bill": B}, {}, {"euros": 90}, [B], "has got: the answer euros=90"),
        (B, {}, {"granted": 0}, [B], "has got: the answer granted=0"),
        (B, {}, {"granted": 90}, [B, B | {"euros": 90}], "pay without the answer granted=90"),
        ({"bill.iban": "DE01"}, {}, {"iban": "DE02"}, [{"to": "DE01"}], 'has got: the answer iban="DE02"'),
        ({"euros": 9, "count": 9}, {"euros": 9}, {"euros": 5}, [{"euros": 9, "count": 5}], "had replaced: euros=9"),
        ({"all": [A, B]}, {"all": [A, B]}, {"all": [B]}, [A], "had replaced: all[0].iban"),
        ({"all": [A, B]}, {}, {"chosen": [B]}, [A, B], "pay without the answer chosen[0].euros=900"),
        ({"all": [A, B]}, {}, {"chosen": []}, [A, B], "has got: the answer chosen=[]"),
        ({"all": [A, B]}, {}, {}, [A], "the shown value all[1].euros=900"),
        ({"all": [[119, 100, "DE01"]]}, {}, {}, [{"n": 119}, {"n": 100}], "without the shown value all[0][1]=100"),
        ({"euros": 900}, {}, {"approved": True, "note": "half"}, [{"euros": 900}], 'the answer note="half"'),
        (B, {}, {"is_on_hold": True}, [B], "has got: the answer is_on_hold=true"),
        (B, {}, {}, [{}], "the shown value euros=900"),
    ],
)
def test_an_answer_or_a_rival_value_that_a_call_leaves_out_is_named(
    shown: dict[str, Any], prefill: dict[str, Any], answer: dict[str, Any], payments: list[dict[str, Any]], named: str
) -> None:
    """06/E-8129."""
    verdict = answered(shown, prefill, answer, *payments)
    assert verdict["later_calls_verdict"] == "inconclusive"
    assert named in verdict["later_calls_summary"]


def test_the_summary_says_which_value_each_argument_is_and_which_are_unused() -> None:
    """06/E-8126, E-8129."""
    assert answered({"gross": 119, "net": 100}, {}, {}, {"amount": 119})["later_calls_summary"] == (
        "Seen in this form: pay(amount=119) is the shown value gross. No later call has got: the shown value net=100."
    )
    verdict = answered({"euros": 100, "supplier": "Acme"}, {}, {"granted": 100}, {"amount": 100})
    assert verdict["later_calls_verdict"] == "only_seen_values"
    assert verdict["unused_by_later_calls"] == [{"name": "supplier", "value": "Acme"}]
    assert verdict["later_calls_summary"] == (
        f"{ONLY_SEEN} Seen in this form: pay(amount=100) is the shown value euros or the answer granted. "
        'No later call has got: the shown value supplier="Acme".'
    )


def test_the_payment_of_another_signature_does_not_hide_a_rival() -> None:
    """06/E-8129."""
    forms = ("Ann", {"gross": 119, "net": 100}), ("Ann", {"gross": 100, "net": 84})
    found = verdicts(*forms, ("pay", {"euros": 119}), ("pay", {"euros": 100}))
    assert [it["later_calls_verdict"] for it in found] == ["inconclusive", "inconclusive"]


@pytest.mark.parametrize("shape", ["objects", "tuples", "mapping", "parallel", "parallel objects"])
def test_generated_payments_are_seen_exactly_if_each_uses_up_a_shown_row(shape: str) -> None:
    """06/E-8125, E-8128."""
    for seed in range(100):
        chance = random.Random(seed)
        ibans = [f"DE0{it}" for it in (range(4) if shape == "mapping" else chance.choices(range(3), k=4))]
        amounts = chance.choices([100, 200, 900], k=4)
        rows = list(zip(ibans, amounts, strict=True))
        shown: dict[str, Any] = {
            "objects": {"all": [{"iban": iban, "euros": euros} for iban, euros in rows]},
            "tuples": {"all": [list(it) for it in rows]},
            "mapping": {"all": dict(rows)},
            "parallel": {"ibans": ibans, "amounts": amounts},
            "parallel objects": {"to": [{"iban": it} for it in ibans], "of": [{"euros": it} for it in amounts]},
        }
        paid = [(ibans[it], amounts[chance.choice([it, it, it - 1])]) for it in chance.choices(range(4), k=2)]
        [verdict] = verdicts(("Ann", shown[shape]), *(("pay", {"iban": iban, "euros": euros}) for iban, euros in paid))
        is_covered = all(paid.count(it) <= rows.count(it) for it in paid)
        assert (verdict["later_calls_verdict"] not in ("different", "mixed")) == is_covered, seed


def test_a_signature_is_not_satisfied_by_a_call_with_the_value_that_it_has_replaced() -> None:
    """06/E-8126. It does not matter whether the first answer is recognised as a rejection."""
    _, second = verdicts(("Ann", B), ("Ann", A), ("pay", B))
    assert second["later_calls_summary"].startswith("Seen only in other forms: pay(euros=900)")
    assert second["later_calls"][0]["seen_in"] == ["form-0"]


def test_the_export_of_a_batch_grows_with_its_size() -> None:
    """06/E-8126."""

    def size(count: int) -> int:
        items = [{"iban": "DE01", "euros": 1000 + number} for number in range(count)]
        calls = (("pay", it | {"text": f"no {it['euros']}"}) for it in items)
        return len(json.dumps(verdicts(*(("Ann", it) for it in items), *calls)))

    assert size(2000) < 11 * size(200)


@dataclass
class Approval:
    approved: bool


@dataclass
class Bill:
    euros: Decimal
    due: datetime
    scan: File


BILL = Bill(Decimal("12.50"), datetime(2027, 3, 1, 12, tzinfo=UTC), File("bill.pdf", b"%PDF \xff" * 50))


@task
async def pay_bill(bill: Bill, euros: Decimal, due: datetime, scan: bytes) -> None:
    pass


@task
async def wire(euros: int) -> None:
    pass


@workflow
async def paid_bill(bill: Bill) -> None:
    await ask_signed(Approval, group="a", shows="bill")
    await pay_bill(bill, bill.euros, bill.due, bill.scan.content)


@workflow
async def doubled(euros: int) -> None:
    await wire(euros * 2)


@workflow
async def delegated(euros: int) -> None:
    await ask_signed(Approval, group="a", shows="euros")
    await doubled(euros)
    await emit("wired", euros + 1)


@workflow(masked=["secret"])
async def confidential(euros: int, secret: int) -> None:
    await ask_signed(Approval, group="a", shows="euros")
    await wire(secret)
    await send_event("wire-order", euros, key="treasury")
    await receive("wire-order", int, key="treasury")


@workflow
async def monthly(euros: int) -> None:
    if not euros:
        await receive("closed")
        return
    await ask_signed(Approval, group="a", shows="euros")
    await wire(euros + 1)
    await monthly.continue_as_new(0)


@dataclass
class Grant:
    granted: int


@workflow
async def lowered(euros: int) -> None:
    await ask_signed(Grant, group="a", shows="euros", prefill={"granted": euros})
    await wire(euros)


@workflow
async def approved_wire(euros: int, fee: int) -> None:
    await ask_signed(Approval, group="a", shows="euros")
    await wire(euros)


@workflow
async def wires(fee: int) -> None:
    await ask_signed(Approval, group="a", shows="fee")
    await approved_wire(100, fee)
    await approved_wire(900, fee * fee)


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    workflows = paid_bill, doubled, delegated, confidential, monthly, lowered, approved_wire, wires
    with served(lh_server_of_session, *workflows, pay_bill, wire) as client:
        yield client


@pytest.fixture
def api(client: Client, lh_server_of_session: Server) -> Iterator[httpx.Client]:
    with serving(lh_server_of_session.address) as api:
        yield api


def signed(run: Run[Any], is_approved: bool = True) -> Any:
    open_form(run, "a").complete("ann", Approval(is_approved))
    run.result(timeout=DEADLINE_SECONDS)
    [signature] = exported(run.id)
    return signature


def test_decimals_times_and_files_equal_what_the_form_has_shown(client: Client) -> None:
    """06/E-8124."""
    signature = signed(client.start(paid_bill, BILL))
    assert signature["later_calls_verdict"] == "only_seen_values"
    [call] = signature["later_calls"]
    equal_to = {it["name"]: it["equal_to"] for it in call["arguments"]}
    assert [equal_to[name] for name in ("euros", "due", "scan")] == [
        ["bill.euros"],
        ["bill.due"],
        ["bill.scan.content"],
    ]
    assert call["seen_in"] == [signature["user_task"]]


def test_the_payment_of_a_prefill_that_the_signer_has_lowered_is_named(client: Client) -> None:
    """06/E-8129."""
    open_form(run := client.start(lowered, 9000), "a").complete("ann", Grant(900))
    run.result(timeout=DEADLINE_SECONDS)
    [signature] = exported(run.id)
    assert signature["later_calls_summary"] == (
        "Seen in this form: wire(euros=9000) is the shown value euros. No later call has got: the answer granted=900. "
        "A call has got a prefill that the signer had replaced: granted=9000."
    )


@pytest.mark.parametrize(
    ("fee", "summary"),
    [(1, ONLY_SEEN), (2, f"{UNSEEN} approved-wire(fee=4).")],
)
def test_a_child_may_start_with_the_values_that_its_own_form_shows(client: Client, fee: int, summary: str) -> None:
    """06/E-8124."""
    run = client.start(wires, fee)
    for _ in range(3):
        forms = eventually(
            lambda: [it for it in client.user_tasks(group="a") if it.is_open and it.id.startswith(run.id)], "it asks"
        )
        forms[0].complete("ann", Approval(True))
    run.result(timeout=DEADLINE_SECONDS)
    assert sorted(exported(run.id), key=lambda it: it["time"])[1]["later_calls_summary"].startswith(summary)


def test_a_rejection_covers_no_call(client: Client) -> None:
    """06/E-8125."""
    signature = signed(client.start(paid_bill, BILL), is_approved=False)
    assert signature["later_calls_verdict"] == "different"
    assert signature["later_calls_summary"].startswith(UNSEEN)
    assert signature["later_calls_summary"].endswith("This answer has approved = false, so it covers no call.")


def test_every_interface_names_the_calls_of_a_child_and_an_event(client: Client, api: httpx.Client) -> None:
    """06/E-8124, E-8126."""
    signature = signed(run := client.start(delegated, 400))
    summary = (
        f"{UNSEEN} wire(euros=800); wired(content=401). Seen in this form: doubled(euros=400) is the shown value euros."
    )
    assert (signature["is_changed_after_signature"], signature["later_calls_summary"]) == (False, summary)
    assert ok(api.get("/signatures", params={"earliest": signature["time"]})) == {"signatures": [signature]}
    [row] = api.get(api.base_url.join("/api/view/signature-export"), params={"id": run.id}).json()["rows"]
    assert row["laterCalls"] == summary
    with zipfile.ZipFile(io.BytesIO(api.get(f"/runs/{run.id}/export").content)) as archive:
        assert summary in archive.read("index.html").decode().partition("<h2>Signatures")[0]
        assert summary in archive.read("signatures.csv").decode()


def test_the_page_and_the_dashboard_name_the_seen_values_without_any_warning(client: Client, api: httpx.Client) -> None:
    """06/E-8126."""
    signed(run := client.start(approved_wire, 400, 1))
    text = "wire(euros=400) is the shown value euros."
    [row] = api.get(api.base_url.join("/api/view/signature-export"), params={"id": run.id}).json()["rows"]
    with zipfile.ZipFile(io.BytesIO(api.get(f"/runs/{run.id}/export").content)) as archive:
        page = archive.read("index.html").decode()
    assert text in row["laterCalls"]
    assert text in page
    assert "need a review" not in page


def test_the_calls_of_a_rerun_count_for_its_origin(client: Client) -> None:
    """06/E-8124, E-8125."""
    signed(run := client.start(paid_bill, BILL))
    run.rerun("pay-bill", override_signatures=True).result(timeout=DEADLINE_SECONDS)
    [signature] = exported(run.id)
    assert REPEATED in signature["later_calls_summary"]


def test_a_masked_argument_and_a_sent_event_are_unknown(client: Client) -> None:
    """06/E-8126."""
    signature = signed(client.start(confidential, 400, 987_654_321))
    assert signature["later_calls_verdict"] == "inconclusive"
    assert signature["unused_by_later_calls"] is None
    assert 'wire(euros="*****")' in signature["later_calls_summary"]
    assert "the content of send-wire-order" in signature["later_calls_summary"]
    assert "987654321" not in json.dumps(signature)


@pytest.mark.parametrize(
    ("is_held", "verdict", "summary"),
    [(False, "inconclusive", "has continued as new"), (True, "different", "wire(euros=401)")],
)
def test_the_steps_of_an_earlier_generation_are_unknown_without_a_hold(
    client: Client, is_held: bool, verdict: str, summary: str
) -> None:
    """06/E-8126."""
    form = open_form(run := client.start(monthly, 400), "a")
    if is_held:
        run.place_hold("audit")
    form.complete("ann", Approval(True))
    eventually(lambda: run.waits_for("closed"), "it has continued as new")
    [signature] = exported(run.id)
    if is_held:
        run.lift_hold("done")
    assert signature["later_calls_verdict"] == verdict
    assert summary in signature["later_calls_summary"]
