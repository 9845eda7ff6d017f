"""Signers and auditors learn of whatever could make a signature cover something else than it seems to."""

import hashlib
import json
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from littlehorse.client import NotAllowed, Run, RunFailed, UserTask
from littlehorse.client.catalog.signature_export import ExportedSignature, Selection, read_pages
from littlehorse.client.catalog.signed_forms import signer_warnings
from littlehorse.durable import ask_signed, emit, receive, started_by, task, workflow
from tests.durable.signed_forms.forms import open_form
from tests.durable.signed_forms.programs import Consent, check
from tests.durable.signed_forms.staff import Staff, staff_of
from tests.support.driver import DEADLINE_SECONDS, eventually

YES = Consent(True)


@dataclass
class Review:
    document: bytes
    centre: str
    euros: int


@dataclass
class Bill:
    supplier: str
    lines: list[int]


@task(retries=0)
async def look_up_price() -> int:
    raise ConnectionError("The catalogue does not answer")


@workflow
async def pricing() -> int:
    return await look_up_price()


@workflow
async def priced(is_in_child: bool) -> int:
    euros = await pricing() if is_in_child else await look_up_price()
    await ask_signed(Consent, group="a", exclude=started_by())
    return euros


async def approved(euros: int) -> int:
    await check(euros)
    await receive("go", None)
    await ask_signed(Consent, group="a")
    return euros


@workflow
async def copying(euros: int) -> int:
    return await approved(euros)


@workflow
async def monthly(forms: int, months: int) -> None:
    for _ in range(forms if months else 0):
        await ask_signed(Consent, group="a")
    if months:
        await monthly.continue_as_new(forms, months - 1)
    await emit("renewed")
    await receive("go", None)


@workflow
async def reviewed(document: bytes) -> None:
    await ask_signed(Review, group="a", prefill={"document": document, "centre": "sales", "euros": 900})


@workflow(searchable=["euros", "receipt"])
async def receipted(euros: int) -> bool:
    await ask_signed(Consent, group="a")
    receipt: bool = await check(euros)
    return receipt


@workflow
async def billed(bill: Bill, scan: bytes = b"", currency: str = "EUR") -> None:
    is_checked = await check(1)
    await ask_signed(Consent, group="a", notes=f"{is_checked}")


@pytest.fixture(scope="module")
def staff(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Staff]:
    workflows = pricing, priced, copying, monthly, reviewed, receipted, billed
    with staff_of(tmp_path_factory.mktemp("staff"), *workflows) as staff:
        assert staff.lh("admin", "principals", "put", "clerk", "--acl", "inbox:a") == 0
        yield staff


def exported(staff: Staff, run: Run[Any]) -> list[ExportedSignature]:
    pages = read_pages(lambda rpc, request: staff.call("ops", rpc, request), Selection(run.wf_run_id))
    return [signature for page in pages for signature in page.signatures]


def signed(staff: Staff, run: Run[Any], answer: object = YES) -> ExportedSignature:
    """Has Ann sign the only form of a run, and returns the signature once the run has ended."""
    staff.answer("ann", open_form(run, "a"), answer)
    run.result(timeout=DEADLINE_SECONDS)
    [signature] = exported(staff, run)
    return signature


def changes_of(signature: ExportedSignature) -> list[tuple[object, ...]]:
    return [(it["kind"], it["by"], it["before"], it["value"], it["is_after_signature"]) for it in signature["changes"]]


def warnings_of(staff: Staff, name: str, form: UserTask) -> list[str]:
    return signer_warnings(staff.shown(name, form))


@pytest.mark.parametrize("is_in_child", [False, True])
def test_the_supplier_of_a_result_is_named_and_excluded(staff: Staff, is_in_child: bool) -> None:
    """06/E-5717, E-5722."""
    run = staff.client("rita").start(priced, is_in_child)
    with pytest.raises(RunFailed):
        run.result(timeout=DEADLINE_SECONDS)
    staff.client("ops").run_by_id(run.id).rescue(result=90_000)
    form = open_form(run, "a")
    with pytest.raises(NotAllowed, match="ops is excluded"):
        staff.answer("ops", form, YES)
    assert warnings_of(staff, "ann", form) == [
        "ops supplied 90000 as the result of look-up-price, before the signing began."
    ]
    assert warnings_of(staff, "clerk", form) == ["ops supplied the result of look-up-price, before the signing began."]
    signature = signed(staff, run)
    assert changes_of(signature) == [("supplied_result", "ops", None, 90_000, False)]
    assert not signature["is_changed_after_signature"]


@pytest.mark.parametrize("kind", ["correction", "rerun"])
def test_a_value_that_was_set_before_the_form_is_shown(staff: Staff, kind: str) -> None:
    """06/E-5717: the helper function keeps its copy of the old amount."""
    run = staff.client("ops").start(copying, 9000)
    if kind == "rerun":
        eventually(lambda: staff.call("ops", "GetWfRun", run.wf_run_id).thread_runs[0].current_node_position > 2, "go")
        run = run.rerun("check", variables={"euros": 900}, force=True)
    else:
        run.set_variable("euros", 900)
    run.send_event("go")
    [warning] = warnings_of(staff, "clerk", open_form(run, "a"))
    assert warning.startswith("ops changed euros from 9000 to 900")
    assert changes_of(signed(staff, run)) == [(kind, "ops", 9000, 900, False)]


@pytest.mark.parametrize("forms", [1, pytest.param(51, marks=pytest.mark.slow)])
def test_the_export_has_the_signatures_of_earlier_generations(staff: Staff, forms: int) -> None:
    """06/E-6520. A run itself remembers only its latest 100 signers."""
    run = staff.client("rita").start(monthly, forms, 2)
    for name in ["ann"] * forms + ["bob"] * forms:
        staff.answer(name, open_form(run, "a"), YES)
    eventually(lambda: list(run.events("renewed")), "it has continued as new")
    found = [(it["signer"], it["form"], it["values"], it["remark"]) for it in exported(staff, run)]
    assert found == [
        *[("ann", "consent", {"forms": forms, "months": 2}, None)] * forms,
        *[("bob", "consent", {"forms": forms, "months": 1}, None)] * forms,
    ]


def test_the_export_has_the_prefill_that_an_answer_has_replaced(staff: Staff) -> None:
    """06/E-5777."""
    run = staff.client("rita").start(reviewed, b"%PDF shown")
    file = {"size": 10, "sha256": hashlib.sha256(b"%PDF shown").hexdigest()}
    assert signed(staff, run, Review(b"other", "sales", 5))["replaced_prefill"] == {"document": file, "euros": 900}
    run = staff.client("rita").start(reviewed, b"%PDF shown")
    assert signed(staff, run, Review(b"%PDF shown", "sales", 900))["replaced_prefill"] == {}


def test_a_variable_that_the_form_did_not_show_is_no_change(staff: Staff) -> None:
    """06/E-5707."""
    signature = signed(staff, staff.client("rita").start(receipted, 900))
    assert (signature["values"], signature["changes"]) == ({"euros": 900}, [])


def test_a_large_value_leaves_its_hash_and_its_short_fields(staff: Staff) -> None:
    """06/E-5706."""
    lines, scan = list(range(10_000)), bytes(40_000)
    values = signed(staff, staff.client("rita").start(billed, Bill("Acme", lines), scan))["values"]

    def note(content: bytes) -> str:
        return f"[A value of {len(content)} bytes was left out. SHA-256: {hashlib.sha256(content).hexdigest()}]"

    assert values is not None
    assert values["bill"] == {"supplier": "Acme", "lines": note(json.dumps(lines, separators=(",", ":")).encode())}
    assert values["scan"] == note(scan)


@pytest.mark.parametrize("given", [{}, {"currency": "USD"}])
def test_a_form_records_optional_inputs(staff: Staff, given: dict[str, str]) -> None:
    """06/E-5705."""
    run = staff.client("rita").start("billed", inputs={"bill": Bill("Acme", []), **given})
    values = signed(staff, run)["values"]
    assert values is not None
    assert (values["currency"], "is_checked" in values) == (given.get("currency", "EUR"), False)
