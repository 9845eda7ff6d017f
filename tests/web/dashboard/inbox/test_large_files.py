"""Files that exceed every limit for values pass through the HTTP API, the dashboard, `lh` and the export of a case."""

from __future__ import annotations

import hashlib
import io
import json
import random
import socket
import sys
import tracemalloc
import zipfile
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import urlencode, urlsplit

import httpx
import jsonschema
import openapi_spec_validator
import pytest

from littlehorse._values.files import server as blob_server
from littlehorse._web import guard
from littlehorse._web.dashboard import ServerTarget
from littlehorse._web.in_process import serve_with
from littlehorse._web.settings.process import WebSettings
from littlehorse.client import InvalidRequest
from littlehorse.client.case_export import archive
from littlehorse.durable import File
from tests.conformance.files.support import working
from tests.durable.signed_forms.forms import open_form
from tests.server.security.callers import ADMIN
from tests.support.driver import DEADLINE_SECONDS
from tests.web.api.conftest import client_of, ok, problem
from tests.web.dashboard.inbox import contracts
from tests.web.dashboard.inbox.interfaces import Caller
from tests.web.dashboard.inbox.staff import PDF, Clerk, Company, fields_of, new_group
from tests.web.test_limits import head, response_on

SCAN = b"%PDF-" + random.Random(0).randbytes(20_000_000 - 5)
ANNEX = SCAN[:2_200_000]
"""Just too large to stay inside a form."""
BINARY = {"Content-Type": "application/octet-stream"}


def sha256(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()


@pytest.fixture(scope="module")
def web(company: Company) -> Iterator[str]:
    """The address of a web process in this process, with workers for the contracts."""
    settings = company.settings
    target = ServerTarget(f"{settings['LHC_API_HOST']}:{settings['LHC_API_PORT']}", Path(settings["LHC_CA_CERT"]))
    with pytest.MonkeyPatch.context() as patch:
        for name, value in settings.items():
            patch.setenv(name, value)
        with working(*contracts.ALL), closing(serve_with(WebSettings(target, "127.0.0.1:0"))) as served:
            yield served.url


@pytest.fixture
def api(web: str) -> Iterator[httpx.Client]:
    """A client of an administrator."""
    with client_of(web) as client:
        client.headers["Authorization"] = f"Bearer {ADMIN}"
        yield client


@pytest.fixture
def admin(web: str, company: Company, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Caller:
    """An administrator with `lh`, and with the files in a folder."""
    caller = Caller(company, "admin", new_group(), tmp_path, capsys)
    caller.token = ADMIN
    (tmp_path / "annex.pdf").write_bytes(ANNEX)
    (tmp_path / "note.pdf").write_bytes(PDF)
    return caller


def upload(api: httpx.Client, content: Any, name: str = "scan.pdf") -> dict[str, str]:
    file: dict[str, str] = ok(api.post("/files", params={"name": name}, content=content, headers=BINARY), 201)
    return file


def key_of(file: dict[str, str]) -> str:
    return file["content"].rpartition(":")[2]


def test_a_file_passes_the_http_api_in_constant_memory(api: httpx.Client, company: Company) -> None:
    """11/E-9411, E-9412, E-9413; 07/E-9425."""
    group, digest, exported = new_group(), hashlib.sha256(), 0
    ok(api.get("/holds"))  # loads the code of the API
    tracemalloc.start()
    try:
        file = upload(api, (SCAN[at : at + 100_000] for at in range(0, len(SCAN), 100_000)))
        run = ok(api.post("/workflows/file-contract/runs", json={"scan": file, "group": group}), 201)["run"]
        with api.stream("GET", f"/runs/{run}/files/{sha256(SCAN)}") as response:
            for part in response.iter_raw():
                digest.update(part)
        with api.stream("GET", f"/runs/{run}/export") as export:
            exported = sum(map(len, export.iter_raw()))
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert (digest.hexdigest(), exported > len(SCAN), peak < len(SCAN) / 2) == (sha256(SCAN), True, True)
    assert response.headers["content-disposition"].startswith('attachment; filename="scan.pdf"')
    assert response.headers["content-type"] == "application/octet-stream"
    for wanted, part in {"262100-262200": SCAN[262_100:262_201], "-5": SCAN[-5:], "19999990-": SCAN[-10:]}.items():
        ranged = api.get(response.url, headers={"Range": f"bytes={wanted}"})
        assert (ranged.status_code, ranged.content) == (206, part)
    task = open_form(company.client.run(run), group)
    ann = {"Authorization": f"Bearer {company.token('ann', group)}"}
    annex = ok(api.post("/files?name=annex.pdf", content=ANNEX, headers=BINARY | ann), 201)
    answer = {"answers": {"annexes": [annex, annex]}}
    assert api.post(f"/user-tasks/{task.id}/complete", json=answer, headers=ann).status_code == 204
    assert api.get(f"/user-tasks/{task.id}/files/{sha256(ANNEX)}", headers=ann).content == ANNEX
    assert ok(api.get(f"/runs/{run}?wait=30"))["result"][1:] == [annex, annex]


def test_only_a_reader_of_the_value_gets_the_file(api: httpx.Client, admin: Caller, company: Company) -> None:
    """11/E-9413."""
    group, file, path = new_group(), upload(api, PDF), f"files/{sha256(PDF)}"
    inputs = {"contract": {"customer": "Acme", "scan": file}, "group": group}
    run = ok(api.post("/workflows/sign-contract/runs", json=inputs), 201)["run"]
    task = open_form(company.client.run(run), group)
    ann, eve = ({"Authorization": f"Bearer {company.token('ann', it)}"} for it in (group, new_group()))
    shown = api.get(f"/user-tasks/{task.id}/{path}", headers=ann)
    assert (shown.content, "scan.pdf" in shown.headers["content-disposition"]) == (PDF, True)
    assert company.clerk("ann", group).get("download/form-file", **fields_of(task), shown=sha256(PDF)).body == PDF
    problem(api.get(f"/user-tasks/{task.id}/{path}", headers=eve), 403)
    problem(api.get(f"/runs/{run}/{path}", headers=ann), 403)
    assert admin.lh("tenants", "put", "subsidiary")[0] == 0
    problem(api.get(f"/runs/{run}/{path}", headers={"Tenant-Id": "subsidiary"}), 404)
    masked = ok(api.post("/workflows/hide-contract/runs?wait=30", json={"scan": file}), 201)["run"]
    problem(api.get(f"/runs/{masked}/{path}"), 404)
    assert sha256(PDF) not in api.get(f"/runs/{masked}/export").content.decode("latin-1")


def test_an_upload_is_refused_before_its_body_or_when_it_stalls(web: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """11/E-9412."""

    def status_of(path: str, *headers: str, length: int = 1 << 30, body: bytes = b"") -> int:
        with socket.create_connection(("127.0.0.1", urlsplit(web).port or 0), DEADLINE_SECONDS) as connection:
            connection.sendall(head(path, f"Content-Length: {length}", *headers) + body)
            return response_on(connection)[0]

    token, binary = f"Authorization: Bearer {ADMIN}", "Content-Type: application/octet-stream"
    page = "Origin: http://localhost", "X-Littlehorse-Dashboard: 1"
    assert status_of("/v1/files", binary) == 401
    assert status_of("/api/upload", binary, *page) == 401
    assert status_of("/api/upload", binary, "Origin: http://shop.example", page[1]) == 403
    assert status_of("/v1/files", token, binary, "Origin: http://shop.example") == 403
    assert status_of("/v1/files", token, "Content-Type: multipart/form-data") == 415
    assert status_of("/v1/files", token, binary, length=(1 << 30) + 1) == 413
    monkeypatch.setattr(guard, "BODY_SECONDS", 0.2)
    assert status_of("/v1/files", token, binary, body=PDF) == 408


def test_the_document_accepts_the_name_of_a_blob(api: httpx.Client) -> None:
    """11/E-9411."""
    document = ok(api.get("/openapi.json?prefix=file-contract"))
    openapi_spec_validator.validate(document)
    assert "application/octet-stream" in document["paths"]["/files"]["post"]["requestBody"]["content"]
    for name in ("file-contract.File", "file-contract.result.File"):
        schema = jsonschema.Draft202012Validator(document["components"]["schemas"][name])
        contents = (upload(api, PDF)["content"], "YWJj", "lhblob:1")
        assert [schema.is_valid({"name": "a", "content": it}) for it in contents] == [True, True, False]


def test_displays_describe_a_file_without_loading_it(
    api: httpx.Client, web: str, admin: Caller, company: Company, monkeypatch: pytest.MonkeyPatch
) -> None:
    """11/E-9410, E-9422."""
    group, file, calls = new_group(), upload(api, ANNEX), list[str]()
    one, other = (
        ok(api.post("/workflows/file-contract/runs", json={"scan": it, "group": group}), 201)["run"]
        for it in (file, upload(api, PDF))
    )
    task, clerk = open_form(company.client.run(one), group), Clerk(web, company.token("ann", group))
    open_form(company.client.run(other), group)
    assert api.post(f"/user-tasks/{task.id}/save", json={"answers": {"annexes": [file]}, "user": "ann"}).is_success
    call_in_order = blob_server.call_in_order

    def counted(method_of: Any, rpc: Any, *arguments: Any, **options: Any) -> Any:
        calls.append(rpc)
        return call_in_order(method_of, rpc, *arguments, **options)

    monkeypatch.setattr(blob_server, "call_in_order", counted)
    described, reader = f"scan.pdf (2,200,000 bytes, SHA-256 {sha256(ANNEX)[:8]})", Clerk(web, ADMIN)
    texts = [clerk.open(task).body.decode(), json.dumps(clerk.tasks("mine")), admin.lh("user-tasks", "get", task.id)[1]]
    texts += [reader.get(path, workflow="file-contract").body.decode() for path in ("view/runs", "download/runs")]
    texts += [admin.tool("search_user_tasks", group=group)[1], admin.lh("runs", "diff", one, other)[1]]
    assert "2,148 KiB" in texts[0]
    assert "2,200,000 bytes" in texts[-2]
    assert clerk.answer(task, {}).status == 200
    ok(api.get(f"/workflows/file-contract/runs/{one}/result?wait=30"))
    steps = reader.get("view/run", id=one).json["threads"][0]["steps"]
    positions = [str(step["position"]) for step in steps]
    describing = [
        "".join(reader.get("view/step", id=one, thread="0", position=it).body.decode() for it in positions),
        *(reader.get(f"view/{view}", id=one).body.decode() for view in ("run", "inputs")),
        reader.get("view/compare", one=one, other=other).body.decode(),
        admin.lh("runs", "describe", one)[1],
        admin.lh("variables", "list", one)[1],
    ]
    texts += [reader.get("view/calls", id=one).body.decode(), admin.tool("wait_for_run", run=one)[1], *describing]
    assert [described[:20] in text for text in describing] == [True] * len(describing)
    assert [text for text in texts if "lhblob" in text or key_of(file) in text] == []
    assert calls == []
    assert reader.get("download/run-file", id=one, name="scan.pdf", sha256=sha256(ANNEX)).body == ANNEX
    assert set(calls) == {"GetBlobChunk"}


def test_lh_sends_and_saves_files(admin: Caller, company: Company, monkeypatch: pytest.MonkeyPatch) -> None:
    """11/E-9420, E-9421. A small file stays inside its value."""
    monkeypatch.chdir(admin.folder)
    Path("scan.pdf").write_bytes(SCAN)
    start = "runs", "start", "file-contract", "--id", "by-lh", "--var", f"group={admin.group}"
    assert "takes one file" in admin.lh(*start, "--file", "scan=scan.pdf", "--file", "scan=note.pdf")[1]
    with monkeypatch.context() as terminal:
        terminal.setattr(sys.stderr, "isatty", lambda: True)
        assert "% of 19.1 MiB  scan.pdf" in admin.lh(*start, "--file", "scan=scan.pdf")[1]
    run = company.client.run("by-lh")
    task, flags = open_form(run, admin.group), ("--file", "annexes=annex.pdf", "--file", "annexes=note.pdf")
    assert admin.lh("user-tasks", "complete", task.id, "--user", "ann", *flags)[0] == 0
    run.wait(DEADLINE_SECONDS)
    _, annex, note = json.loads(admin.lh("runs", "result", "by-lh")[1])
    assert (annex["content"][:7], note["content"][:7]) == ("lhblob:", "JVBERi0")
    status, output = admin.lh("runs", "download", "by-lh")
    assert (status, f"{sha256(ANNEX)[:8]}  annex.pdf (2,200,000 bytes)" in output) == (1, True)
    assert "exists already" in admin.lh("runs", "download", "by-lh", "scan")[1]
    assert admin.lh("runs", "download", "by-lh", sha256(SCAN)[:8], "--to", "copy")[0] == 0
    assert Path("copy").read_bytes() == SCAN
    assert admin.lh("runs", "download", "by-lh", "stamp.txt", "--to", "-") == (0, "stamped" * 1000)
    assert admin.lh("tasks", "start", "stamp", "--file", "scan=annex.pdf", "--wait")[0] == 0


def test_lh_sends_files_in_events_and_records(admin: Caller, company: Company) -> None:
    """11/E-9420."""
    run, annex = company.client.start(contracts.await_contract), admin.folder / "annex.pdf"
    assert admin.lh("events", "send", run.id, "scanned", "--file", str(annex))[0] == 0
    assert admin.lh("events", "send", run.id, "countersigned", '{"customer": "A"}', "--file", f"scan={annex}")[0] == 0
    assert run.result(timeout=DEADLINE_SECONDS) == [len(ANNEX)] * 2
    inputs = "--var", 'contract={"customer": "A"}', "--var", "group=legal", "--file", f"contract.scan={annex}"
    assert admin.lh("runs", "start", "sign-contract", *inputs)[0] == 0


def test_the_export_has_uploaded_files(admin: Caller, company: Company, monkeypatch: pytest.MonkeyPatch) -> None:
    """07/E-9425."""
    scan = company.client.upload(ANNEX, "annex.pdf")
    run = company.client.start(contracts.sign_contract, contracts.Contract("Acme", scan), admin.group)
    assert company.clerk("ann", admin.group).answer(open_form(run, admin.group), {"agreed": "true"}).status == 200
    run.wait(DEADLINE_SECONDS)
    assert admin.lh("runs", "export", run.id, "--to", str(admin.folder / "case.zip"))[0] == 0
    for source in (admin.folder / "case.zip", io.BytesIO(run.export())):
        with zipfile.ZipFile(source) as found:
            members = {name: found.read(name) for name in found.namelist()}
        path = f"documents/{sha256(ANNEX)[:16]}-annex.pdf"
        assert [name for name in members if name.startswith("documents/")] == [path]
        assert (members[path], f"{sha256(ANNEX)}  {path}\n".encode() in members["SHA256SUMS"]) == (ANNEX, True)
        assert not any(b"lhblob" in content for content in members.values())
    monkeypatch.setattr(archive, "IN_MEMORY_BYTES_MAX", 1 << 20)
    with pytest.raises(InvalidRequest, match="lh runs export"):
        run.export()


def test_a_form_explains_an_expired_or_unfinished_upload(web: str) -> None:
    """06/E-9415."""
    for text, reason in {f"lhblob:{'0' * 64}:{9:011}:{'0' * 32}": "expired", "uploading:1": "not finished"}.items():
        texts = {"group": "legal", "scan/name": "a.pdf", "scan/content": text}
        refusal = Clerk(web, ADMIN).post("form/RunWf", {"request": {"wfSpecName": "file-contract"}, "texts": texts})
        assert reason in refusal.json["fields"]["scan/content"]


def test_a_clerk_uploads_several_files_at_once(web: str, company: Company, running: Any, tmp_path: Path) -> None:
    """06/E-9414, E-9415. The draft keeps them across a reload, and the small one stays inside the answer."""
    group, problems = new_group(), list[str]()
    run = company.client.start(contracts.file_contract, File("a.pdf", PDF), group)
    task, paths = open_form(run, group), [tmp_path / "scan.pdf", tmp_path / "note.pdf"]
    paths[0].write_bytes(SCAN)
    paths[1].write_bytes(PDF)
    with running.new_context() as window:
        page = window.new_page()
        page.on("console", lambda message: problems.append(message.text))
        page.on("pageerror", lambda error: problems.append(str(error)))

        def visit(token: str, address: str) -> None:
            name, _, value = Clerk(web, token).cookie.partition("=")
            window.add_cookies([{"name": name, "value": value, "url": web}])
            page.goto("about:blank")
            page.goto(f"{web}#/{address}")

        def downloaded(link: str) -> bytes:
            with page.expect_download() as download:
                page.get_by_role("link", name=link).first.click()
            return Path(download.value.path()).read_bytes()

        visit(company.token("ann", group), f"inbox?{urlencode(fields_of(task))}")
        page.get_by_label("Choose files for Annexes").set_input_files(paths)
        page.get_by_role("progressbar", name="Upload of scan.pdf").wait_for()
        page.get_by_text("scan.pdf, 19.1 MiB").wait_for()
        page.reload()
        page.get_by_text("note.pdf, 10 KiB").wait_for()
        page.get_by_role("button", name="Save for later").click()
        assert downloaded("Download Item 1") == SCAN
        page.locator("article").get_by_role("button", name="Done", exact=True).click()
        page.locator(".saved").get_by_text("is done.").wait_for()
        _, scan, note = run.result(timeout=DEADLINE_SECONDS)
        assert (scan.sha256, vars(note)["content"]) == (sha256(SCAN), PDF)
        page.evaluate("localStorage.clear()")  # the browser remembers that its user has only the inbox
        visit(ADMIN, f"run?id={run.id}")
        assert downloaded("Download stamp.txt") == b"stamped" * 1000
    assert not problems
