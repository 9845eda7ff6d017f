"""A legal hold keeps a case from every kind of deletion, whichever interface has placed it."""

import asyncio
import io
import json
import zipfile
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path
from typing import Any

import grpc
import httpx
import pytest

from littlehorse._cli.main import main
from littlehorse._connection.admin.admin_pb2 import EraseWfRunsRequest
from littlehorse._connection.admin.signed_forms_pb2 import DeleteSignaturesRequest
from littlehorse.client import Client, Conflict, InvalidRequest, NotAllowed, NotFound, Run
from littlehorse.config import LHConfig
from littlehorse.durable import ask_signed, emit, receive, workflow
from littlehorse.model import (
    DeleteWfRunRequest,
    ExternalEventRetentionPolicy,
    ListExternalEventsRequest,
    PutExternalEventDefRequest,
    PutExternalEventRequest,
    VariableValue,
)
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.durable.signed_forms.forms import exported, open_form
from tests.durable.signed_forms.programs import Consent
from tests.durable.signed_forms.staff import staff_of
from tests.server.security.callers import Callers
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.web.api.conftest import serving

DAY = timedelta(days=1)
NOTICES = 400
"""Each has a thread with three NodeRuns, and one command deletes 1,000 of those."""


@workflow(retention=DAY)
async def appraisal(owner: str) -> None:
    pass


@workflow(retention=10 * DAY)
async def claim(owner: str) -> None:
    await appraisal.with_options(key="appraisal")(owner)
    await ask_signed(Consent, group="a", shows="owner")


@workflow(retention=DAY)
async def account(owner: str) -> None:
    account.continue_as_new(await receive("sold", str))


@workflow(retention=DAY)
async def rental(owner: str) -> None:
    try:
        await receive("ended", None)
    finally:
        await receive("returned", None)


@workflow
async def billing(count: int) -> None:
    await receive("due", None)
    await asyncio.gather(*(emit("notice", number) for number in range(count)))
    billing.continue_as_new(0)


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, claim, account, rental, billing) as client:
        yield client


@pytest.fixture(scope="module")
def api(client: Client, lh_server_of_session: Server) -> Iterator[httpx.Client]:
    with serving(lh_server_of_session.address) as api:
        yield api


def signed_claim(client: Client, owner: str) -> Run[None]:
    run = client.start(claim, owner)
    open_form(run, "a").complete("ann", Consent(True))
    run.result(timeout=DEADLINE_SECONDS)
    return run


def stored(client: Client, run: Run[Any]) -> int:
    """Counts the runs of a case."""
    names = "claim", "appraisal", "account", "rental"
    return sum(it.id.partition("_")[0] == run.id for name in names for it in client.runs(name))


def lh(capsys: pytest.CaptureFixture[str], status: int, *words: str) -> Any:
    capsys.readouterr()
    assert main([*words, "--output", "json"]) == status
    return json.loads(capsys.readouterr().out)


def test_the_retention_waits_for_the_last_hold(client: Client, lh_server_of_session: Server) -> None:
    """07/E-8170, E-8171, E-8172. A hold on a child is one on its case."""
    run, other = signed_claim(client, "ada"), signed_claim(client, "bob")
    first = client.run_by_id(f"{run.id}_appraisal").place_hold("tax audit")
    assert (first.run, first.number, first.workflow, first.placed_by) == (run.id, 1, "claim", "anonymous")
    assert (run.place_hold("tax audit"), run.place_hold("lawsuit").number) == (first, 2)
    with pytest.raises(Conflict, match="has the holds 1, 2"):
        run.lift_hold("closed")
    run.lift_hold("closed", number=1)
    lh_server_of_session.skip(45 * DAY)
    assert (stored(client, run), stored(client, other), len(exported(run.id))) == (2, 0, 1)
    assert [(it.reason, it.lift_reason) for it in run.holds()] == [("tax audit", "closed"), ("lawsuit", None)]
    assert [it.reason for it in client.holds() if it.run == run.id] == ["lawsuit"]
    run.lift_hold("settled")
    lh_server_of_session.skip(2 * DAY)
    assert (stored(client, run), [it for it in exported() if it["run"] == run.id]) == (0, [])
    with pytest.raises(NotFound):
        run.place_hold("too late")


def test_no_deletion_changes_a_held_case(
    client: Client, lh_server_of_session: Server, capsys: pytest.CaptureFixture[str]
) -> None:
    """07/E-8171."""
    run, other = signed_claim(client, "cleo"), signed_claim(client, "dan")
    child = client.run_by_id(f"{run.id}_appraisal")
    run.place_hold("lawsuit")
    with Callers(lh_server_of_session.address) as callers:
        for rpc, request in (
            ("DeleteWfRun", DeleteWfRunRequest(id=run.wf_run_id)),
            ("DeleteWfRun", DeleteWfRunRequest(id=child.wf_run_id)),
            ("DeleteSignatures", DeleteSignaturesRequest(wf_run_id=run.wf_run_id)),
            ("EraseWfRuns", EraseWfRunsRequest(wf_runs=[other.wf_run_id, child.wf_run_id], overrides_signatures=True)),
        ):
            with pytest.raises(grpc.RpcError, match="under a legal hold"):
                callers.call("anonymous", rpc, request)
    assert main(["runs", "delete", run.id, "--force", "--override-signatures"]) == 1
    kept = [{"wf_run": id, "reason": "its case is under a legal hold"} for id in (run.id, child.id)]
    for status, flags in (0, ["--dry-run"]), (1, []):
        report = lh(capsys, status, "erase", "--where", "owner=cleo", "--override-signatures", *flags)
        assert (report["wf_runs"], report["kept"], report["signed_cases"]) == ([], kept, [])
    assert (stored(client, run), stored(client, other)) == (2, 2)

    window = "--status", "completed", "--earliest", "2000-01-01", "--latest", "2200-01-01"
    assert main(["bulk-jobs", "delete", "appraisal", *window, "--wait"]) == 0
    assert (stored(client, run), stored(client, other)) == (2, 1)
    repair = lh(capsys, 0, "repairs", "delete", "claim", "--status", "completed")["id"]
    lh(capsys, 0, "repairs", "continue", repair)
    eventually(lambda: stored(client, other) == 0, "the repair deletes the other case")
    [refusal] = (it for it in lh(capsys, 0, "repairs", "show", repair)["told"] if it["run"] == run.id)
    assert (refusal["result"], "under a legal hold" in refusal["text"]) == ("refused", True)
    assert (stored(client, run), len(exported(run.id))) == (2, 1)
    run.lift_hold("settled")
    assert lh(capsys, 0, "erase", "--where", "owner=cleo", "--override-signatures")["wf_runs"] == [run.id, child.id]


def test_an_open_run_is_neither_cancelled_by_a_deletion_nor_lost_by_a_replacement(
    client: Client, lh_server_of_session: Server
) -> None:
    """07/E-8171."""
    run = client.workflow(rental, key="flat-1")("eve")
    eventually(lambda: run.waits_for("ended"), "it waits")
    run.place_hold("lawsuit")
    with pytest.raises(Conflict, match="under a legal hold"):
        run.delete()
    assert run.waits_for("ended")
    client.workflow(rental, key="flat-1", if_open="replace")("fay")
    eventually(lambda: run.waits_for("returned"), "it cleans up")
    run.send_event("returned")
    assert run.wait(DEADLINE_SECONDS) == "EXCEPTION"
    lh_server_of_session.skip(3 * DAY)
    assert stored(client, run) == 1


def test_a_hold_keeps_the_signatures_of_a_deleted_run(client: Client, lh_server_of_session: Server) -> None:
    """07/E-8170, E-8171."""
    run = signed_claim(client, "gus")
    client.run_by_id(f"{run.id}_appraisal").delete()
    run.delete()
    assert run.place_hold("lawsuit").workflow is None
    assert main(["runs", "delete", run.id, "--override-signatures"]) == 1
    lh_server_of_session.skip(45 * DAY)
    assert len(exported(run.id)) == 1
    run.lift_hold("settled")
    lh_server_of_session.skip(DAY)
    assert [it for it in exported() if it["run"] == run.id] == []


def test_an_erasure_reports_data_that_only_a_hold_keeps(client: Client, capsys: pytest.CaptureFixture[str]) -> None:
    """07/E-8173."""
    run = client.start(account, "hana")
    run.place_hold("lawsuit")
    for owner in "ivan", "jo":
        run.send_event("sold", owner)
        eventually(lambda: run.variable("owner") == owner, "it has continued as new")  # noqa: B023
    assert [it["wf_run"] for it in lh(capsys, 1, "erase", "--where", "owner=hana")["kept"]] == [run.id]
    run.lift_hold("settled")
    eventually(lambda: not lh(capsys, 0, "erase", "--where", "owner=hana", "--dry-run")["wf_runs"], "the history goes")
    assert [it.lift_reason for it in run.holds()] == ["settled"]


def exported_run(run: Run[Any]) -> Any:
    with zipfile.ZipFile(io.BytesIO(run.export())) as archive:
        return json.loads(archive.read("case.json"))["runs"][0]


def test_a_hold_keeps_a_generation_that_is_deleted_in_parts(client: Client) -> None:
    """07/E-8173. Its steps also fill more than one page."""
    run = client.start(billing, NOTICES)
    run.place_hold("lawsuit")
    run.send_event("due")
    eventually(lambda: run.variable("count") == 0, "it has continued as new")
    [kept] = exported_run(run)["earlier_rounds"]
    assert sorted(it["content"] for it in kept["steps"] if "emitted_event" in it) == list(range(NOTICES))


def test_a_hold_keeps_an_unread_event_that_expires(client: Client, lh_server_of_session: Server) -> None:
    """07/E-8173."""
    stub, policy = LHConfig().stub(), ExternalEventRetentionPolicy(seconds_after_put=3600)
    offer = stub.PutExternalEventDef(PutExternalEventDefRequest(name="offer", retention_policy=policy)).id
    run = client.start(rental, "max")
    run.place_hold("lawsuit")
    content = VariableValue(str="900 euros")
    stub.PutExternalEvent(
        PutExternalEventRequest(wf_run_id=run.wf_run_id, external_event_def_id=offer, content=content)
    )
    lh_server_of_session.skip(DAY)
    assert stub.ListExternalEvents(ListExternalEventsRequest(wf_run_id=run.wf_run_id)).results == []
    assert [(it["content"], it["is_received"]) for it in exported_run(run)["events"]] == [("900 euros", False)]


def test_lh_and_http_have_the_same_holds(client: Client, api: httpx.Client, capsys: pytest.CaptureFixture[str]) -> None:
    """07/E-8170, E-8172."""
    run = signed_claim(client, "kim")
    first = lh(capsys, 0, "holds", "place", run.id, "--reason", "tax audit")
    second = api.post(f"/runs/{run.id}/holds", json={"reason": "lawsuit"}).json()
    assert [it for it in api.get("/holds").json()["holds"] if it["run"] == run.id] == [first, second]
    assert lh(capsys, 0, "holds", "list", run.id)["holds"] == [second, first]
    assert main(["runs", "describe", run.id]) == 0
    assert "anonymous has placed a legal hold on its case: lawsuit" in capsys.readouterr().out
    assert api.post(f"/runs/{run.id}/holds/lift", json={"reason": "closed"}).status_code == 409
    assert api.post(f"/runs/{run.id}/holds/lift", json={"reason": "closed", "number": 1}).json()["number"] == 1
    assert lh(capsys, 0, "holds", "lift", run.id, "--reason", "settled")["number"] == 2
    assert [it["lift_reason"] for it in api.get(f"/runs/{run.id}/holds").json()["holds"]] == ["closed", "settled"]
    with pytest.raises(InvalidRequest, match="reason is required"):
        run.place_hold(" ")


def test_holds_need_rights_and_are_on_record(tmp_path: Path) -> None:
    """07/E-8170, E-8172."""
    with staff_of(tmp_path, claim) as staff:
        for name, acl in ("reader", "all:read"), ("ops", "all:read,workflow:all"):
            assert staff.lh("admin", "principals", "put", name, "--acl", acl) == 0
        id = staff.client("admin").start(claim, "lea").id
        reader, ops, admin = (staff.client(name).run_by_id(id) for name in ("reader", "ops", "admin"))
        with pytest.raises(NotAllowed):
            reader.place_hold("curiosity")
        ops.place_hold("lawsuit")
        with pytest.raises(NotAllowed, match="override-signatures"):
            ops.lift_hold("in the way")
        admin.lift_hold("settled")
        assert [(it.placed_by, it.lifted_by) for it in reader.holds()] == [("ops", "admin")]

        def logged() -> list[tuple[str, str, str, str]]:
            lines = map(json.loads, (tmp_path / "audit.log").read_text().splitlines())
            own = (it for it in lines if it.get("rpc", "").endswith("LegalHold") and it["identity"] != "reader")
            return sorted((it["rpc"], it["identity"], it["request"]["reason"], it["result"]) for it in own)

        eventually(lambda: len(logged()) == 3, "the audit log has the calls")
        assert logged() == [
            ("LiftLegalHold", "admin", "settled", "OK"),
            ("LiftLegalHold", "ops", "in the way", "PERMISSION_DENIED"),
            ("PlaceLegalHold", "ops", "lawsuit", "OK"),
        ]
