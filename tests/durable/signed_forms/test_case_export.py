"""A case is exported as one archive, which has what its reader may see, and in which users' text stays text."""

import base64
import hashlib
import io
import json
import zipfile
from collections.abc import Iterator
from dataclasses import dataclass
from html.parser import HTMLParser
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import httpx
import pytest
from pydantic import BaseModel

from littlehorse._cli.main import main
from littlehorse.client import Client, NotAllowed, NotFound, Run
from littlehorse.durable import File, ask_signed, on, receive, task, workflow
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.durable.signed_forms.forms import exported, open_form
from tests.durable.signed_forms.staff import staff_of
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.web.api.conftest import serving

MARKUP = '</bdi></td><script>alert(1)</script><img src="x"> & <a href="javascript:1">'
OFFER = b"%PDF-" + bytes(range(256))
PAGE = b"<html><script>alert(1)</script></html>" * 5
PIN = "pin-4711-0815-secret"


@dataclass
class Review:
    remark: str
    photo: bytes
    scan: File


@task
async def price_of(item: str) -> int:
    return 900


@workflow
async def inspection(item: str, offer: File, pin: str) -> None:
    euros = await price_of(item)  # noqa: F841 - the form shows it
    await ask_signed(Review, group="a", shows=["item", "euros", "offer", "pin"])


@workflow(masked=["pin"])
async def purchase(item: str, offer: File, pin: str) -> None:
    await inspection.with_options(key="check")(item, offer, pin)
    await receive("delivered", dict)


@workflow
async def contract(year: int, offer: File) -> None:
    await ask_signed(Review, group=f"a{year}", shows=["year", "offer"])
    contract.continue_as_new(year + 1, File(name="next.pdf", content=OFFER + b"%d" % year))


@dataclass
class Papers:
    payslips: list[bytes]
    note: str
    key: bytes


class Statement(BaseModel):
    pdf: bytes


@task
async def statement_of(papers: Papers) -> Statement:
    return Statement(pdf=OFFER + b"statement")


@workflow
async def assessment(item: str) -> None:
    await ask_signed(Review, group="b", shows="item")


@workflow
async def mortgage(papers: Papers, amount: int, iban: str) -> None:
    @on("note")
    def add_note(text: str) -> None:
        papers.note = text

    await statement_of(papers)
    signed = await ask_signed(Review, group="a", shows="amount")
    scan = signed.answer.scan
    await assessment.with_options(key="check")("house")
    await price_of(f"{iban} {scan.name} {signed.user}")


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, purchase, contract, mortgage) as client:
        yield client


@pytest.fixture(scope="module")
def api(client: Client, lh_server_of_session: Server) -> Iterator[httpx.Client]:
    with serving(lh_server_of_session.address) as api:
        yield api


def review(remark: str = "fine") -> Review:
    return Review(remark, b"GIF8 small", File(name="../../scan.html", content=PAGE))


def started(client: Client) -> tuple[Run[None], Run[Any]]:
    run = client.start(purchase, MARKUP, File(name="offer.pdf", content=OFFER), PIN)
    eventually(lambda: [it for it in client.runs(inspection) if it.id.startswith(run.id)], "the child starts")
    return run, client.run_by_id(f"{run.id}_check")


@pytest.fixture(scope="module")
def run(client: Client) -> Run[None]:
    run, child = started(client)
    open_form(child, "a").complete("ann", review("DE\u202e10"))
    forged = {"path": "https://example.org/", "name": "invoice.pdf", "size": 1, "sha256": "0"}
    run.send_event("delivered", {MARKUP: forged})
    run.result(timeout=DEADLINE_SECONDS)
    return run


def files_of(archive: bytes) -> dict[str, bytes]:
    with zipfile.ZipFile(io.BytesIO(archive)) as opened:
        return {name: opened.read(name) for name in opened.namelist()}


def case_of(archive: bytes) -> Any:
    return json.loads(files_of(archive)["case.json"]) | {"exported_at": None}


class Page(HTMLParser):
    """What Python's own parser finds in a page."""

    def __init__(self, html: bytes) -> None:
        super().__init__()
        self.tags, self.links, self.texts = set[str](), set[str](), list[str]()
        self.feed(html.decode())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.tags.add(tag)
        self.links.update(unquote(text or "") for name, text in attrs if name in ("href", "src"))

    def handle_data(self, data: str) -> None:
        self.texts.append(data)


def test_the_archive_has_history_documents_answers_and_signatures(run: Run[None]) -> None:
    """07/E-8180."""
    files = files_of(run.export())
    case = json.loads(files["case.json"])
    assert (case["omissions"], case["signatures"]) == ([], exported(run.id))
    assert [it["workflow"] for it in case["runs"]] == ["purchase", "inspection"]
    lookup, form = case["runs"][1]["steps"]
    assert (lookup["inputs"], lookup["attempts"][0]["result"]) == ({"item": MARKUP}, 900)
    assert (files[form["answer"]["photo"]["path"]], files[form["answer"]["scan"]["path"]]) == (b"GIF8 small", PAGE)
    assert files[case["runs"][0]["inputs"]["offer"]["path"]] == OFFER
    assert sorted(it["path"][26:] for it in case["documents"]) == ["-offer.pdf", "-scan.html.txt", ".gif"]
    sums = dict(reversed(line.split("  ")) for line in files.pop("SHA256SUMS").decode().splitlines())
    assert sums == {path: hashlib.sha256(data).hexdigest() for path, data in files.items()}
    assert not any(PIN.encode() in data for data in files.values())


def test_the_page_shows_all_text_as_text(run: Run[None]) -> None:
    """07/E-8180."""
    files = files_of(run.export())
    page = Page(files["index.html"])
    assert page.tags == {
        "html", "head", "meta", "title", "style", "body", "section", "h1", "h2", "p", "table", "tr", "th", "td", "ol",
        "li", "a", "span", "bdi",
    }  # fmt: skip
    assert page.links == {path for path in files if path.startswith("documents/")}
    assert {MARKUP, "DE\\u202e10", "ann", "900", "*****"} <= set(page.texts)


def test_all_interfaces_give_the_same_case(run: Run[None], client: Client, api: httpx.Client, tmp_path: Path) -> None:
    """07/E-8180. A child stands for its case, and `lh` overwrites no file."""
    path, expected = tmp_path / "case.zip", case_of(run.export())
    assert [main(["runs", "export", f"{run.id}_check", "--to", str(path)]) for _ in range(2)] == [0, 1]
    assert (case_of(path.read_bytes()), path.stat().st_mode & 0o777) == (expected, 0o600)
    for response in (
        api.get(f"/runs/{run.id}/export"),
        api.get(api.base_url.join("/api/download/case"), params={"id": run.id}),
    ):
        assert response.headers["content-disposition"] == f'attachment; filename="case-{run.id}.zip"'
        assert case_of(response.content) == expected
    with pytest.raises(NotFound):
        client.run_by_id("unknown").export()


def test_the_archive_says_what_was_deleted_and_has_what_a_hold_has_kept(client: Client) -> None:
    """07/E-8173, E-8180."""
    run = client.start(contract, 1, File(name="first.pdf", content=OFFER))
    open_form(run, "a1").complete("ann", review())
    open_form(run, "a2")
    run.place_hold("lawsuit")
    open_form(run, "a2").complete("bob", review("second"))
    open_form(run, "a3")
    files = files_of(run.export())
    case = json.loads(files["case.json"])
    assert [it["signer"] for it in case["signatures"]] == ["ann", "bob"]
    [kept] = case["runs"][0]["earlier_rounds"]
    assert (kept["round"], kept["steps"][0]["answer"]["remark"]) == (2, "second")
    assert files[kept["variables"]["offer"]["path"]] == OFFER + b"1"
    assert files[kept["steps"][0]["answer"]["photo"]["path"]] == b"GIF8 small"
    gap, file = case["omissions"]
    assert gap.startswith(f"The run {run.id} has continued as new, which has deleted its steps before 2")
    assert file.startswith("Only the hash is available of the file first.pdf")

    parent, child = started(client)
    child.delete()
    assert case_of(parent.export())["omissions"] == [f"The run {child.id} has been deleted."]


@pytest.fixture(scope="module")
def mortgage_files(client: Client) -> dict[str, bytes]:
    run = client.start(mortgage, Papers([OFFER], base64.b64encode(PAGE + b"note").decode(), b"short"), 5, "DE1")
    open_form(run, "a").complete("ann", review())
    eventually(lambda: [it for it in client.runs(assessment) if it.id.startswith(run.id)], "the child starts")
    form = open_form(client.run_by_id(f"{run.id}_check"), "b")
    assert main(["variables", "set", run.id, "iban", "DE2", "--override-signatures"]) == 0
    form.complete("bob", review())
    run.result(timeout=DEADLINE_SECONDS)
    return files_of(run.export())


def test_the_bytes_in_records_are_documents(mortgage_files: dict[str, bytes]) -> None:
    """07/E-8180: unlike a text that looks like base64, and a short key."""
    run = json.loads(mortgage_files["case.json"])["runs"][0]
    step = next(it for it in run["steps"] if "attempts" in it)
    for papers in (run["inputs"]["papers"], run["variables"]["papers"], step["inputs"]["papers"]):
        assert (type(papers["note"]), type(papers["key"]), type(papers["payslips"][0])) == (str, str, dict)
        assert mortgage_files[papers["payslips"][0]["path"]] == OFFER
    assert mortgage_files[step["attempts"][0]["result"]["pdf"]["path"]] == OFFER + b"statement"


def test_the_step_of_a_child_lasts_until_its_end(mortgage_files: dict[str, bytes]) -> None:
    """07/E-8180."""
    parent, child = json.loads(mortgage_files["case.json"])["runs"]
    [step] = [it for it in parent["steps"] if "started_run" in it]
    assert step["ended"] >= child["ended"]


def test_the_last_wait_of_a_handler_has_not_failed(mortgage_files: dict[str, bytes]) -> None:
    """07/E-8180."""
    steps = json.loads(mortgage_files["case.json"])["runs"][0]["steps"]
    assert [(it["status"], it.get("failures")) for it in steps if "awaited_event" in it] == [("no longer needed", None)]


def test_variables_say_where_files_and_signatures_are(mortgage_files: dict[str, bytes]) -> None:
    """07/E-8180."""
    variables = json.loads(mortgage_files["case.json"])["runs"][0]["variables"]
    assert (variables["scan"][:8], variables["signed"][:17]) == ("(a file,", "(a signed answer,")


def test_the_page_tells_shown_values_from_others_that_were_changed(mortgage_files: dict[str, bytes]) -> None:
    """07/E-8180."""
    [text] = [it for it in Page(mortgage_files["index.html"]).texts if it.startswith("After ann")]
    assert text.endswith(", an operator set iban, which the form did not show under that name.")


def test_the_archive_has_only_what_its_caller_may_read(tmp_path: Path) -> None:
    """07/E-8180. The admin may sign the open form, which would show the pin."""
    with staff_of(tmp_path, purchase) as staff:
        for name, acl in ("analyst", "workflow:read"), ("clerk", "user-task:read"), ("auditor", "auditor"):
            assert staff.lh("admin", "principals", "put", name, "--acl", acl) == 0
        run, child = started(staff.client("admin"))
        form = open_form(child, "a")
        assert not any(PIN.encode() in data for data in files_of(run.export()).values())
        staff.answer("ann", form, review("for the auditor"))
        whole, part = (case_of(staff.client(name).run_by_id(run.id).export()) for name in ("auditor", "analyst"))
        assert (whole["exported_by"], whole["omissions"], len(whole["signatures"])) == ("auditor", [], 1)
        assert ("for the auditor" in json.dumps(whole), "for the auditor" in json.dumps(part)) == (True, False)
        assert "The person who exported the case may not read its signatures." in part["omissions"]
        with pytest.raises(NotAllowed):
            staff.client("clerk").run_by_id(run.id).export()
