"""Staff upload and download the files in `bytes` fields."""

from __future__ import annotations

import io
import random
import zipfile

import pytest

from littlehorse._cli.main import main
from littlehorse.client.catalog.files import FILES_BYTES_MAX
from tests.durable.signed_forms.forms import open_form
from tests.faults.data_dirs import files_with
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.web.dashboard.inbox.invoices import approve, approve_at_once, submit
from tests.web.dashboard.inbox.staff import PDF, Company, encoded, new_group

LARGEST = b"%PDF-" + random.Random(0).randbytes(FILES_BYTES_MAX - 5)
SAVE = "SaveUserTaskRunProgress"


def zipped(name: str, content: bytes = b"") -> bytes:
    """Returns an archive with one member, which is not compressed."""
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        archive.writestr(zipfile.ZipInfo(name), content)
    return buffer.getvalue()


def test_a_file_is_uploaded_and_downloaded_but_not_sent_with_its_form(company: Company) -> None:
    """06/E-5740, E-5741."""
    group = new_group()
    ann, run = company.clerk("ann", group), company.client.start(submit, "R-1", group)
    task = open_form(run, group)
    texts: dict[str, str | None] = {"invoice": encoded(PDF), "receipts/": "0", "receipts/0": encoded(b"\xff\xd8\xff1")}
    assert ann.answer(task, texts, SAVE).status == 200
    _, invoice, receipts = ann.open(task).json["fields"]
    assert (invoice["type"], invoice["bytesMax"], invoice["value"]["text"]) == ("FILE", 2 << 20, "PDF, 10 KiB")
    assert receipts["value"]["parts"]["0"]["text"] == "JPEG image, 4 bytes"
    assert encoded(PDF)[:40].encode() not in ann.open(task).body
    assert (ann.download(task, "invoice").body, ann.download(task, "receipts/0").body) == (PDF, b"\xff\xd8\xff1")
    assert [ann.download(task, path).status for path in ("euros", "receipts", "receipts/1", "other")] == [404] * 4
    assert company.clerk("eve", new_group()).download(task, "invoice").status == 403
    assert ann.answer(task, {"euros": "900"}).status == 200
    assert run.result(timeout=DEADLINE_SECONDS) == [len(PDF), 4]
    assert ann.download(task, "invoice").body == PDF


@pytest.mark.parametrize(
    ("content", "extension"),
    [
        (PDF, "pdf"),
        (b"<html><script>document.title = 'ran'</script>", "txt"),
        (b"<svg xmlns='http://www.w3.org/2000/svg' onload='alert(1)'/>", "txt"),
        (b"MZ\x90\x00", "bin"),
        (zipped("xl/workbook.xml"), "xlsx"),
        (zipped("META-INF/MANIFEST.MF"), "zip"),
        (zipped("offer.docx", zipped("word/document.xml")), "zip"),
        (b"PK\x03\x04xl/workbook.xml", "zip"),
    ],
    ids=lambda given: given if isinstance(given, str) else "",
)
def test_a_browser_only_saves_a_file(company: Company, content: bytes, extension: str) -> None:
    """06/E-5741."""
    group = new_group()
    run = company.client.start(approve, "R-2", 900, group, group, content)
    response = company.clerk("ann", group).download(open_form(run, group), "invoice")
    assert response.body == content
    assert response.headers["content-disposition"] == f'attachment; filename="invoice-{run.id}.{extension}"'
    assert response.headers["content-type"] == "application/octet-stream"
    assert response.headers["x-content-type-options"] == "nosniff"
    assert "sandbox" in response.headers["content-security-policy"]


def test_the_largest_file_is_saved_returned_and_accepted(company: Company) -> None:
    """06/E-5740, E-5742: a form that opens again begins with the file."""
    group = new_group()
    ann, run = company.clerk("ann", group), company.client.start(submit, "R-3", group)
    task = open_form(run, group)
    refused = ann.answer(task, {"euros": "1", "invoice": encoded(LARGEST + b"1")})
    assert (refused.status, refused.json["fields"]) == (400, {"invoice": refused.json["message"]})
    assert "2 MiB" in refused.json["message"]
    assert ann.answer(task, {"invoice": encoded(LARGEST)}, SAVE).status == 200
    assert ann.answer(task, {"receipts/": "0", "receipts/0": encoded(b"1")}, SAVE).status == 400
    assert ann.answer(task, {"euros": "9000"}).status == 200
    again = open_form(run, group)
    assert ann.download(again, "invoice").body == LARGEST
    assert ann.answer(again, {"euros": "900"}).status == 200
    assert run.result(timeout=DEADLINE_SECONDS) == [FILES_BYTES_MAX]


@pytest.mark.slow
def test_a_workflow_shows_the_largest_file_to_signers_in_turn(company: Company) -> None:
    """06/E-5742."""
    groups = {"ann": new_group(), "bob": new_group()}
    run = company.client.start(approve, "R-4", 900, groups["ann"], groups["bob"], LARGEST)
    for name, group in groups.items():
        clerk, task = company.clerk(name, group), open_form(run, group)
        assert clerk.download(task, "invoice").body == LARGEST
        assert clerk.answer(task, {"approved": "true"}).status == 200
    assert run.result(timeout=DEADLINE_SECONDS) == ["ann", "bob", "900"]


@pytest.mark.slow
def test_a_workflow_shows_the_largest_file_to_signers_at_once(company: Company) -> None:
    """06/E-5742."""
    groups = {"ann": new_group(), "bob": new_group(), "cem": new_group()}
    run = company.client.start(approve_at_once, list(groups.values()), LARGEST)
    tasks = {name: open_form(run, group) for name, group in groups.items()}
    for name, task in tasks.items():
        clerk = company.clerk(name, groups[name])
        assert clerk.download(task, "invoice").body == LARGEST
        assert clerk.answer(task, {"approved": "true"}).status == 200
    assert run.result(timeout=DEADLINE_SECONDS) == 3


@pytest.mark.slow
def test_erasing_a_person_erases_the_files(company: Company, monkeypatch: pytest.MonkeyPatch) -> None:
    """06/E-5743: the file is in a draft, in a refused answer, and in the form that has returned."""
    group, scan = new_group(), random.Random(1).randbytes(30_000)
    ann, run = company.clerk("ann", group), company.client.start(submit, "person-4711", group)
    assert ann.answer(open_form(run, group), {"invoice": encoded(scan)}, SAVE).status == 200
    assert ann.answer(open_form(run, group), {"euros": "9000"}).status == 200
    returned, trace = open_form(run, group), encoded(scan)[20_000:20_032].encode()
    assert files_with(trace, company.folder)
    for name, value in company.settings.items():
        monkeypatch.setenv(name, value)
    assert main(["erase", "--where", "number=person-4711"]) == 0
    assert ann.download(returned, "invoice").status == 404
    eventually(lambda: not files_with(trace, company.folder), "the file has left the disk")
