"""A release that edits a shown class changes no signed value, and hides no change."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from anyio.from_thread import start_blocking_portal

from littlehorse._connection.admin.admin_pb2 import EraseWfRunsRequest
from littlehorse._text.run_ids import SIGNATURE_LEDGER_ID
from littlehorse.client import Conflict, Run, RunFailed
from littlehorse.client.catalog.signature_export import ExportedSignature, Selection, read_page
from littlehorse.durable import deploy
from littlehorse.model import VariableId, WfRunId
from littlehorse.worker import Workers
from tests.durable.changes.company import PRELUDE, WORLD
from tests.durable.signed_forms.forms import open_form, without_calls
from tests.durable.signed_forms.programs import payment
from tests.durable.signed_forms.staff import Staff, staff_of
from tests.durable.versions.releases import Shop
from tests.support.driver import DEADLINE_SECONDS, eventually

PROGRAM = """
import datetime as dt
from dataclasses import field
from decimal import Decimal
from pydantic import AliasChoices, BaseModel, Field
from littlehorse.durable import File, ask_signed, receive

@dataclass
class Approval_N:
    given: bool

@dataclass
class Line:
    item: str
    price: Decimal

class Request(BaseModel):
    iban: str
    pin: str
    lines: list[Line]
    offer: File
    due: dt.datetime
    term: dt.timedelta
    tags: set[str]
    extras: dict[str, int]

@task
async def first_line_N(request: Request) -> Line:
    return request.lines[0]

@task(retries=0)
async def transfer_N(price: Decimal) -> None:
    WORLD.call("bank", price)

@workflow
async def pay_N(price: Decimal) -> None:
    await transfer_N(price)

@workflow()
async def main_N(request: Request) -> None:
    line = await first_line_N(request)
    await ask_signed(Approval_N, group="a", shows=["request", "request.iban", "request.lines", "line"])
    change = await receive("change-N", str)
    if change == "price":
        line.price += 1
    if change == "offer":
        request.offer = File(name="offer.pdf", content=request.offer.content.replace(b"900", b"901"))
    if change == "extras":
        request.extras["fee"] = 0
    if change == "pin":
        request.pin = "2"
    if change == "new field":
        request.centre = "yachts"
    if change == "account":
        request.iban = "XX"
    await pay_N(line.price)
"""
ADDED = {
    "    price: Decimal\n\n": '    price: Decimal\n    unit: str = "piece"\n\n',
    "dict[str, int]\n": 'dict[str, int]\n    centre: str = "general"\n    notes: list[str] = []\n',
}
RENAMED = {
    "    iban: str": '    account: str = Field(validation_alias=AliasChoices("account", "iban"))',
    "request.iban": "request.account",
    "    item: str": '    article: str = field(metadata={"formerly": "item"})',
}
REORDERED = {"    iban: str\n    pin: str\n": "    pin: str\n    iban: str\n"}
PDF = bytes(range(256)) * 100 + b"900 euros" + bytes(range(256)) * 100
REQUEST = {
    "iban": "DE01",
    "pin": "1",
    "lines": [{"item": "desk", "price": "900.00"}],
    "offer": {"name": "offer.pdf", "content": PDF},
    "due": "2027-03-31T12:00:00Z",
    "term": "P30D",
    "tags": ["b", "c", "a"],
    "extras": {},
}


@pytest.fixture(scope="module")
def staff(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Staff]:
    with staff_of(tmp_path_factory.mktemp("staff"), payment) as staff:
        acl = "all:read,workflow:all,task:all,user-task:all,external-event:all"
        assert staff.lh("admin", "principals", "put", "ops", "--acl", acl) == 0
        yield staff


@pytest.fixture
def shop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Shop:
    WORLD.reset()
    return Shop(tmp_path, monkeypatch)


@contextmanager
def released(staff: Staff, shop: Shop, edits: dict[str, str] | None = None) -> Iterator[None]:
    staff.sign_in("worker")
    definitions = shop.load(edits, PRELUDE + PROGRAM)
    deploy(*definitions, force=True)
    with start_blocking_portal() as portal, portal.wrap_async_context_manager(portal.call(Workers, definitions)):
        yield


def started(staff: Staff, shop: Shop) -> Run[Any]:
    run = staff.client("ops").start(f"main-{shop.number}", inputs={"request": REQUEST})
    open_form(run, "a")
    return run


def signature_of(staff: Staff, run: Run[Any]) -> ExportedSignature:
    [signature] = read_page(lambda rpc, request: staff.call("ops", rpc, request), Selection(run.wf_run_id)).signatures
    return signature


def changes_after_move(staff: Staff, shop: Shop, run: Run[Any], change: str) -> list[str]:
    """Migrates a run, signs it, and lets it make a change. Returns the changed names, which outlive the run."""
    run.migrate()
    form = open_form(run, "a")
    eventually(lambda: staff.shown("ann", form).forced_changes, "it has moved")
    staff.answer("ann", form, {"given": True})
    run.send_event(f"change-{shop.number}", change)
    run.result(timeout=DEADLINE_SECONDS)
    signature = signature_of(staff, run)
    move, *changes = signature["changes"]
    assert (move["kind"], signature["is_changed_after_signature"]) == ("migration", bool(changes))
    assert [it.name for it in staff.shown("ann", form).forced_changes[1:]] == [it["name"] for it in changes]
    assert staff.lh("ops", "runs", "delete", run.id) == 0
    assert without_calls([signature_of(staff, run)]) == without_calls([signature])
    return [it["name"] for it in changes]


@pytest.mark.parametrize(
    ("edits", "expected"),
    [
        (ADDED, {"": [], "price": ["line"], "offer": ["request"], "extras": ["request"], "new field": ["request"]}),
        (RENAMED, {"": [], "account": ["request", "request.iban"]}),
        (REORDERED, {"": []}),
    ],
    ids=["added", "renamed", "reordered"],
)
def test_only_real_changes_are_listed_after_a_migration(
    staff: Staff, shop: Shop, edits: dict[str, str], expected: dict[str, list[str]]
) -> None:
    """06/E-6505."""
    with released(staff, shop):
        runs = {change: started(staff, shop) for change in expected}
    with released(staff, shop, edits):
        assert {change: changes_after_move(staff, shop, run, change) for change, run in runs.items()} == expected


def test_a_mask_hides_no_change_after_a_migration(staff: Staff, shop: Shop) -> None:
    """06/E-6505."""
    masked = {"@workflow()": '@workflow(masked=["request.pin"])'}
    with released(staff, shop, masked):
        run = started(staff, shop)
    with released(staff, shop, masked | REORDERED):
        assert "request" in changes_after_move(staff, shop, run, "pin")


RENAMED_PIN = {"    pin: str": '    code: str = Field(validation_alias=AliasChoices("code", "pin"))'}


@pytest.mark.parametrize(
    ("edits", "iban", "stored_iban"),
    [
        (RENAMED_PIN | {"@workflow()": '@workflow(masked=["request.code"])'}, "DE01", "DE01"),
        ({"@workflow()": '@workflow(masked=["request"])'}, "*****", None),
    ],
    ids=["renamed secret", "new mask"],
)
def test_only_a_new_mask_hides_what_a_form_has_shown(
    staff: Staff, shop: Shop, edits: dict[str, str], iban: str, stored_iban: str | None
) -> None:
    """06/E-8106."""
    with released(staff, shop, {"@workflow()": '@workflow(masked=["request.pin"])'}):
        run = started(staff, shop)
    with released(staff, shop, edits):
        run.migrate()
        staff.answer("ann", open_form(run, "a"), {"given": True})
        eventually(lambda: run.waits_for(f"change-{shop.number}"), "it has read the answer")
    stored = staff.call("ops", "GetVariable", VariableId(wf_run_id=run.wf_run_id, name="request")).value
    fields = json.loads(stored.json_obj or "{}")
    assert (fields.get("iban"), fields.get("code", "*****")) == (stored_iban, "*****")
    signature = signature_of(staff, run)
    assert (signature["values"] or {})["request.iban"] == iban
    assert staff.lh("ops", "runs", "delete", run.id, "--force") == 0
    assert without_calls([signature_of(staff, run)]) == without_calls([signature])


def test_a_later_secret_in_a_variable_does_not_hide_what_was_signed(staff: Staff, shop: Shop) -> None:
    """06/E-8106."""
    edits = {
        "@workflow()": '@task(masked=["return"])\nasync def secret_fee_N() -> int:\n    return 7\n\n@workflow()',
        "    await ask_": "    fee = 5\n    await ask_",
        ', "line"]': ', "fee"]',
        'request.extras["fee"] = 0': "fee = await secret_fee_N()",
    }
    with released(staff, shop, edits):
        run = started(staff, shop)
        staff.answer("ann", open_form(run, "a"), {"given": True})
        run.send_event(f"change-{shop.number}", "extras")
        run.wait(DEADLINE_SECONDS)
    assert staff.call("ops", "GetVariable", VariableId(wf_run_id=run.wf_run_id, name="fee")).masked
    signature = signature_of(staff, run)
    assert (signature["values"] or {})["fee"] == 5
    assert [(it["before"], it["value"]) for it in signature["changes"]] == [(5, "*****")]
    assert staff.lh("ops", "runs", "delete", run.id) == 0
    assert without_calls([signature_of(staff, run)]) == without_calls([signature])


def test_a_signature_is_exported_after_its_migration_was_erased(staff: Staff, shop: Shop) -> None:
    """06/E-6505, E-6522. The erasure of an operator empties all changes of the tree, including their versions."""
    with released(staff, shop):
        run = started(staff, shop)
    with released(staff, shop, ADDED):
        assert changes_after_move(staff, shop, run, "price") == ["line"]
    ledger = WfRunId(id=SIGNATURE_LEDGER_ID, parent_wf_run_id=run.wf_run_id)
    staff.call("admin", "EraseWfRuns", EraseWfRunsRequest(wf_runs=[ledger], overrides_signatures=True))
    move, *changes = signature_of(staff, run)["changes"]
    assert (move["kind"], move["value"], [it["name"] for it in changes]) == ("migration", None, ["line"])


def failed_after_signature(staff: Staff, shop: Shop) -> Run[Any]:
    WORLD.down.add("bank")
    with released(staff, shop):
        run = started(staff, shop)
        staff.answer("ann", open_form(run, "a"), {"given": True})
        run.send_event(f"change-{shop.number}", "")
        with pytest.raises(RunFailed):
            run.result(timeout=DEADLINE_SECONDS)
    WORLD.reset()
    return run


@pytest.mark.parametrize("edits", [ADDED, RENAMED], ids=["added", "renamed"])
def test_a_plain_rescue_follows_an_overridden_migration(staff: Staff, shop: Shop, edits: dict[str, str]) -> None:
    """06/E-6505, E-5718."""
    run = failed_after_signature(staff, shop)
    with released(staff, shop, edits):
        staff.client("admin").run_by_id(run.id).migrate(override_signatures=True)
        run.rescue()
        run.result(timeout=DEADLINE_SECONDS)
    assert [change["kind"] for change in signature_of(staff, run)["changes"]] == ["migration"]


def test_a_rescue_that_changes_a_value_of_an_edited_class_needs_the_right(staff: Staff, shop: Shop) -> None:
    """06/E-6505, E-5718."""
    run = failed_after_signature(staff, shop)
    edits = ADDED | {"    await ask_signed": '    line.unit = "dozen"\n    await ask_signed'}
    with released(staff, shop, edits), pytest.raises(Conflict, match="changes line, which a signed form covers"):
        run.rescue(migrate=True)


def test_the_dry_run_of_a_skip_predicts_its_refusal(
    staff: Staff, shop: Shop, capsys: pytest.CaptureFixture[str]
) -> None:
    """06/E-6513."""
    run = failed_after_signature(staff, shop)
    skip = "runs", "rescue", run.id, "--skip-origin", "--dry-run"
    for flags, advice in (((), "or override the signatures"), (("--override-signatures",), "needs the right")):
        assert staff.lh("ops", *skip, *flags) != 0
        assert advice in capsys.readouterr().err
    assert staff.lh("admin", *skip, "--override-signatures") == 0


def test_a_file_is_shown_by_its_name_and_its_size(staff: Staff, shop: Shop, capsys: pytest.CaptureFixture[str]) -> None:
    with released(staff, shop, {"main_N(request: Request)": "main_N(request: Request, scan: File)"}):
        run = staff.client("ops").start(f"main-{shop.number}", inputs={"request": REQUEST, "scan": REQUEST["offer"]})
        open_form(run, "a")
    for words in (("runs", "describe"), ("variables", "list")):
        assert staff.lh("ops", *words, run.id) == 0
        shown = capsys.readouterr().out
        assert "AAECAwQF" not in shown
        assert f"offer.pdf ({len(PDF):,}" in shown
