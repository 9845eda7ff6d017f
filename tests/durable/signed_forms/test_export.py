"""The export for auditors, through `lh`, the HTTP API and the dashboard, on a server without authentication."""

import csv
import hashlib
import io
import itertools
import json
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime, timedelta
from typing import Any

import httpx
import pytest

from littlehorse._web.dashboard.downloads import signatures as downloads
from littlehorse.client import Client, Run
from littlehorse.client.catalog.signature_export import COLUMNS, ExportPage, Selection, read_page
from littlehorse.durable import ask, ask_signed, workflow
from littlehorse.model import WfRunId
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.durable.signed_forms.forms import asked_again, open_form
from tests.durable.signed_forms.programs import Consent, Vote, board, secret
from tests.server.security.callers import Callers
from tests.support.driver import DEADLINE_SECONDS, LH, eventually
from tests.web.api.conftest import ok, problem, serving

PDF = b"%PDF-1.7 \x00\xff"
FORMULA = '=HYPERLINK("x")'


@dataclass
class Receipt:
    scan: bytes
    rate: float
    attachments: list[bytes]


@workflow
async def purchase(item: str, euros: int) -> int:
    await ask(Consent, group="plain")
    await ask_signed(Receipt, group="a", notes=item)
    await ask_signed(Consent, group="b")
    return euros


@workflow
async def consent(number: int) -> None:
    await ask_signed(Consent, group="a")


@workflow
async def project(parts: int) -> None:
    for number in range(parts):
        await consent(number)


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, board, consent, project, purchase, secret) as client:
        yield client


@pytest.fixture
def api(client: Client, lh_server_of_session: Server) -> Iterator[httpx.Client]:
    with serving(lh_server_of_session.address) as api:
        yield api


def lh(*words: str) -> str:
    done = subprocess.run([LH, *words], capture_output=True, timeout=DEADLINE_SECONDS)
    assert done.returncode == 0, done.stderr
    return done.stdout.decode()


def exported(*words: str) -> list[Any]:
    return list(json.loads(lh("signatures", "export", *words, "--output", "json"))["signatures"])


def rows_of(text: str) -> list[dict[str, str]]:
    assert text.startswith("\ufeff")
    return list(csv.DictReader(io.StringIO(text[1:], newline="")))


def download(api: httpx.Client, form: str, run: str) -> httpx.Response:
    return api.get(api.base_url.join(f"/api/download/signatures.{form}"), params={"id": run})


def signed_purchase(client: Client, item: str, signer: str) -> Run[int]:
    """Returns a run that waits for its second signature."""
    run = client.start(purchase, item, 900)
    open_form(run, "plain").complete("rita", Consent(True))
    open_form(run, "a").complete(signer, Receipt(PDF, 1.5, [PDF]))
    open_form(run, "b")
    return run


def test_a_signature_keeps_its_values_and_lists_later_changes(client: Client, api: httpx.Client) -> None:
    """06/E-5770, E-5771. The form of `ask` is no signature."""
    run = signed_purchase(client, "tea", "ann")
    outdated = open_form(run, "b")
    run.set_variable("euros", 950, force=True)
    asked_again(run, outdated).complete("bob", Consent(False))
    ann, bob = signatures = exported(run.id)

    assert (ann["signer"], ann["group"], ann["workflow"], ann["notes"]) == ("ann", "a", "purchase", "tea")
    assert (ann["values"], bob["values"]) == ({"item": "tea", "euros": 900}, {"item": "tea", "euros": 950})
    file = {"size": len(PDF), "sha256": hashlib.sha256(PDF).hexdigest()}
    assert ann["answer"] == {"scan": file, "rate": 1.5, "attachments": [file]}
    [change] = ann["changes"]
    assert (change["kind"], change["name"], change["before"], change["value"]) == ("correction", "euros", 900, 950)
    assert ann["time"] <= change["time"] <= bob["time"]
    assert bob["changes"] == [change | {"is_after_signature": False}]
    assert (ann["is_changed_after_signature"], bob["is_changed_after_signature"]) == (True, False)

    assert ok(api.get(f"/runs/{run.id}/signatures")) == {"signatures": signatures}
    assert download(api, "json", run.id).json() == {"signatures": signatures}
    description = lh("runs", "describe", run.id)
    assert "Values were changed after a signature:" in description
    assert description.count("anonymous changed euros from 900 to 950") == 1


def test_a_correction_of_an_earlier_release_is_a_change(client: Client, lh_server_of_session: Server) -> None:
    """06/E-5771. Such a server has stored the correction only in the history."""
    run = signed_purchase(client, "tea", "ann")
    run.set_variable("euros", 90_000, force=True)
    with Callers(lh_server_of_session.address) as callers:

        def call(rpc: str, request: object) -> Any:
            response = callers.call("anonymous", rpc, request)
            if hasattr(response, "forced_changes"):
                response.ClearField("forced_changes")
            return response

        [signature] = read_page(call, Selection(WfRunId(id=run.id))).signatures
    assert [(change["before"], change["value"]) for change in signature["changes"]] == [(900, 90_000)]
    assert signature["is_changed_after_signature"]


def test_an_export_with_one_page_reads_its_signatures_once(client: Client, lh_server_of_session: Server) -> None:
    """06/E-5772"""
    run, rpcs = signed_purchase(client, "tea", "ann"), []
    with Callers(lh_server_of_session.address) as callers:

        def call(rpc: str, request: object) -> Any:
            rpcs.append(rpc)
            return callers.call("anonymous", rpc, request)

        whole = read_page(call, Selection(), limit=1000).signatures
        assert rpcs.count("ExportSignatures") == 1
        assert [it for it in whole if it["run"] == run.id] == read_page(call, Selection(run.wf_run_id)).signatures


def test_text_stays_text_in_every_table(client: Client, api: httpx.Client) -> None:
    """06/E-5773."""
    run = signed_purchase(client, FORMULA, "007")
    table = lh("signatures", "export", run.id)
    [row] = rows_of(table)
    assert tuple(row) == COLUMNS
    assert (row["signer"], row["notes"], row["is_refused"]) == ('="007"', '="=HYPERLINK(""x"")"', "no")
    assert exported(run.id)[0]["time"].startswith(row["time (UTC)"].replace(" ", "T"))
    assert json.loads(row["values"]) == {"item": FORMULA, "euros": 900}
    assert api.get(f"/runs/{run.id}/signatures.csv").content.decode() == table
    assert download(api, "csv", run.id).content.decode() == table


def test_masked_values_stay_masked(client: Client) -> None:
    """06/E-5773."""
    run = client.start(secret, "mallory")
    open_form(run, "a").complete("ann", Consent(True))
    [signature] = exported(run.id)
    assert (signature["values"], signature["answer"]) == ({"requester": "*****"}, {"given": "*****"})


def test_a_refused_answer_is_marked(client: Client) -> None:
    """06/E-5770."""
    run = client.start(board, "rita")
    open_form(run, "a").complete("ann", {"amount": -1})
    open_form(run, "a").complete("ann", Vote(1))
    assert [(each["answer"], each["is_refused"]) for each in exported(run.id)] == [
        ({"amount": -1}, True),
        ({"amount": 1}, False),
    ]


def test_a_period_goes_by_the_time_of_the_signature(
    client: Client, api: httpx.Client, lh_server_of_session: Server
) -> None:
    """06/E-5772, E-5774. All forms open before the period, and no page is spent on the earlier signatures."""
    forms = [open_form(client.start(consent, number), "a") for number in range(13)]
    for form in forms[:10]:
        form.complete("early", Consent(True))
    for form, signer in zip(forms[10:], ("first", "last", "late"), strict=True):
        lh_server_of_session.skip(timedelta(days=1))
        form.complete(signer, Consent(True))
    times = {each["signer"]: each["time"] for each in exported()}
    period = {"earliest": times["first"], "latest": times["last"]}
    in_period = exported("--earliest", period["earliest"], "--latest", period["latest"])
    assert [each["signer"] for each in in_period] == ["first", "last"]

    pages = [ok(api.get("/signatures", params={**period, "limit": 1}))]
    while bookmark := pages[-1].get("next_bookmark"):
        pages.append(ok(api.get("/signatures", params={**period, "limit": 1, "bookmark": bookmark})))
    assert [len(page["signatures"]) for page in pages] == [1, 1]
    assert [each for page in pages for each in page["signatures"]] == in_period

    partial = api.get("/signatures.csv", params={"limit": 1})
    assert rows_of(partial.content.decode())[-1]["run"].endswith(f"bookmark={partial.headers['Next-Bookmark']}")
    before_all = datetime.fromisoformat(times["early"]) - timedelta(days=999)
    assert exported("--latest", before_all.isoformat()) == []


def test_a_run_includes_its_descendants(client: Client, api: httpx.Client, monkeypatch: pytest.MonkeyPatch) -> None:
    """06/E-5772, E-5774."""
    signers = ["ann", "bob", "cleo"]
    run = client.start(project, len(signers))
    for signer in signers:
        [form] = eventually(lambda: [it for it in client.user_tasks(group="a") if it.id.startswith(run.id)], "it opens")
        form.complete(signer, Consent(True))
    run.result(timeout=DEADLINE_SECONDS)
    assert [each["signer"] for each in exported(run.id)] == signers

    first = ok(api.get(f"/runs/{run.id}/signatures", params={"limit": 2}))
    rest = ok(api.get(f"/runs/{run.id}/signatures", params={"bookmark": first["next_bookmark"]}))
    assert [[each["signer"] for each in page["signatures"]] for page in (first, rest)] == [signers[:2], signers[2:]]

    endless = ExportPage([], b"more")
    monkeypatch.setattr(downloads, "read_pages", lambda *_: itertools.repeat(endless))
    assert "lh signatures export" in ok(download(api, "csv", run.id), 413)["message"]


def test_mistakes_are_refused(api: httpx.Client) -> None:
    assert "nowhere" in problem(api.get("/runs/nowhere/signatures.csv"), 404)
    assert "bookmark" in problem(api.get("/signatures", params={"bookmark": "AAAA"}), 400).lower()
    backwards = {"earliest": "2027-02-01T00:00:00Z", "latest": "2027-01-01T00:00:00Z"}
    assert "after" in problem(api.get("/signatures", params=backwards), 400)
    for words, code in ((["nowhere"], 1), (["--earliest", "1d", "--latest", "2d"], 2)):
        done = subprocess.run([LH, "signatures", "export", *words], capture_output=True, timeout=DEADLINE_SECONDS)
        assert (done.returncode, done.stdout) == (code, b"")
