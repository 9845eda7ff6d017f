"""The `bytes` of a Pydantic form reach the workflow as they were given, although Pydantic reads them as text."""

import asyncio
import base64
from collections.abc import Callable
from dataclasses import dataclass
from datetime import date
from pathlib import Path

import pytest
from pydantic import Base64Bytes, BaseModel, ConfigDict, Field, field_validator

from littlehorse._values.schemas import record_schema_of, schema_of
from littlehorse._values.schemas.comparison import differences
from littlehorse.client import Run, UserTask
from littlehorse.durable import DirectRun, ask, ask_signed, task, workflow
from littlehorse.testing import Server, World
from tests.cli.conftest import Result
from tests.durable.background_workers import served
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.web.api.conftest import serving

PDF = b"%PDF-\xff\xfe"
# Its text is valid base64, so that decoding it once too often goes unnoticed by the decoder.
TEXT = b"PDFA"


class Scan(BaseModel):
    page: bytes


class Upload(BaseModel):
    model_config = ConfigDict(strict=True)

    pdf: bytes = Field(max_length=len(PDF))
    due: date = date(2027, 1, 1)
    scans: list[Scan] = []

    @field_validator("pdf")
    @classmethod
    def require_pdf(cls, pdf: bytes) -> bytes:
        if b"PDF" not in pdf:
            raise ValueError("it is no PDF")
        return pdf


class Logo(BaseModel):
    image: Base64Bytes


@dataclass
class Folder:
    cover: bytes
    scan: Scan
    logo: Logo


@task
async def archive(upload: Upload) -> str:
    return repr(upload)


@workflow
async def collect() -> str:
    return await archive(await ask(Upload, group="clerks"))


@workflow
async def confirm(upload: Upload) -> str:
    return repr((await ask_signed(Upload, group="clerks", prefill=upload)).answer)


@workflow
async def file_away() -> str:
    return repr(await ask(Folder, group="clerks"))


@workflow
async def measure(scan: Scan) -> str:
    return repr(scan.page)


def encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


def filled_in(data: bytes) -> Upload:
    return Upload(pdf=data, due=date(2027, 3, 1), scans=[Scan(page=data)])


def form_of(run: Run[str]) -> UserTask:
    return eventually(lambda: next(iter(run.user_tasks()), None), "the form is open")


@pytest.mark.parametrize("data", [PDF, TEXT])
def test_every_interface_gives_the_workflow_the_file(
    data: bytes, lh_server: Server, lh: Callable[[str], Result], tmp_path: Path
) -> None:
    """06/E-5739. The bound and the validator see the file too, and a task gets it from the workflow."""
    upload, text = filled_in(data), encoded(data)
    (tmp_path / "invoice.pdf").write_bytes(data)
    as_json = {"pdf": text, "due": "2027-03-01", "scans": [{"page": text}]}
    with served(lh_server, collect) as client, serving(lh_server.address) as api:
        runs = [client.start(collect) for _ in range(4)]
        by_model, by_dict, by_http, by_lh = map(form_of, runs)
        by_model.complete("ann", upload)
        by_dict.complete("ann", dict(upload))
        assert api.post(f"/user-tasks/{by_http.id}/complete", json={"user": "ann", "answers": as_json}).is_success
        assert lh(f"user-tasks complete {by_lh.id} --user ann --file pdf={tmp_path}/invoice.pdf").exit_code == 0
        results = [run.result(timeout=DEADLINE_SECONDS) for run in runs]
    assert results == [*[repr(upload)] * 3, repr(Upload(pdf=data))]


@pytest.mark.parametrize("data", [PDF, TEXT])
def test_a_prefilled_file_comes_back(data: bytes, lh_server: Server) -> None:
    """06/E-5739, on a server, in a world and in a direct run."""
    upload, answer = filled_in(data), Upload(pdf=data)

    async def run_directly() -> str:
        direct = DirectRun(confirm(upload))
        direct.answer(answer, user="ann")
        return await direct.result()

    in_world = World().start(confirm, upload)
    in_world.answer(answer, user="ann")
    with served(lh_server, confirm) as client:
        run = client.start(confirm, upload)
        form_of(run).complete("ann", {})
        on_server = run.result(timeout=DEADLINE_SECONDS)
    assert {on_server, in_world.result(), asyncio.run(run_directly())} == {repr(upload)}


def test_a_dataclass_may_contain_such_a_model(lh_server: Server) -> None:
    """06/E-5739. The dataclass and `Base64Bytes` decode their fields themselves."""
    folder = Folder(TEXT, Scan(page=PDF), Logo(image=base64.b64encode(TEXT)))
    with served(lh_server, file_away) as client:
        run = client.start(file_away)
        form_of(run).complete("ann", folder)
        assert run.result(timeout=DEADLINE_SECONDS) == repr(folder)


def test_a_text_that_is_no_base64_is_no_file(lh_server: Server) -> None:
    """03/E-6302, 06/E-5739."""
    assert "format" not in schema_of(Scan)["$defs"]["Scan"]["properties"]["page"]
    assert schema_of(Logo)["$defs"]["Logo"]["properties"]["image"]["format"] == "byte"
    with served(lh_server, measure, collect) as client, serving(lh_server.address) as api:
        assert "must be base64" in api.post("/workflows/measure/runs", json={"scan": {"page": "é"}}).text
        run = client.start(collect)
        first = form_of(run)
        assert api.post(f"/user-tasks/{first.id}/complete", json={"user": "ann", "answers": {"pdf": "PDF!"}}).is_success
        second = eventually(lambda: next((it for it in run.user_tasks() if it.id != first.id), None), "it asks again")
        assert "must be base64" in second.notes


@pytest.mark.parametrize("model", [Scan, Upload])
def test_a_model_is_compatible_with_its_stored_description_as_base64(model: type) -> None:
    """06/E-5739. 0.3.0 has stored the schema that forms still have, and its programs must deploy again."""
    stored, present = record_schema_of(model), schema_of(model)
    assert differences(stored, present) == differences(present, stored) == []
