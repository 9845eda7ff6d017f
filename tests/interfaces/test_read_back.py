"""A result from HTTP or `lh` is the same value when it is passed on, including files, NaN and infinities."""

import asyncio
import base64
import json
import math
from collections.abc import Iterator
from decimal import Decimal
from functools import partial
from pathlib import Path
from queue import SimpleQueue
from typing import Any

import httpx
import mcp
import pytest

from littlehorse._cli.main import main
from littlehorse._mcp.server import WorkflowServer
from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.model import (
    JSON_OBJ,
    TASK_SUCCESS,
    PollTaskRequest,
    PutTaskDefRequest,
    ReportTaskRun,
    ReturnType,
    TaskDefId,
    TypeDefinition,
)
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.interfaces import document_programs as programs
from tests.web.api.conftest import ok, problem, serving

# The second is also valid base64, and the third is what that base64 stands for.
FILES = [b"%PDF-1.7\n\xe2\xe3", b"test", b"\xb5\xeb-", b"plain text", b""]


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, *programs.SERVED) as client:
        client.run_task(programs.scan_folder, b"").result()
        client.run_task(programs.file_folder, programs.folder_of(b"")).result()
        yield client


@pytest.fixture(scope="module")
def api(client: Client, lh_server_of_session: Server) -> Iterator[httpx.Client]:
    settings = lh_server_of_session.settings
    with serving(f"{settings['LHC_API_HOST']}:{settings['LHC_API_PORT']}") as api:
        yield api


def result_of(api: httpx.Client, workflow: str, **inputs: object) -> Any:
    run = ok(api.post(f"/workflows/{workflow}/runs?wait=50", json=inputs), 201)
    assert run["status"] == "COMPLETED", run
    return run["result"]


def printed(capsys: pytest.CaptureFixture[str], *words: str) -> Any:
    capsys.readouterr()
    assert main(list(words)) == 0
    return json.loads(capsys.readouterr().out)


@pytest.mark.parametrize("file", FILES)
@pytest.mark.parametrize(("maker", "taker"), [("make-folder", "task-file-folder"), ("task-scan-folder", "take-folder")])
def test_files_pass_from_a_result_to_a_start(api: httpx.Client, file: bytes, maker: str, taker: str) -> None:
    """03/E-6301, E-6302, E-6303."""
    encoded = base64.b64encode(file).decode()
    folder = result_of(api, maker, file=encoded)

    assert [document["fileContent"] for document in folder["documents"]] == [encoded, "dGVzdA=="]
    assert [entry["content"] for entry in folder["entries"]] == ["test", encoded]
    assert result_of(api, taker, folder=folder) == repr(programs.folder_of(file))


@pytest.mark.parametrize("file", FILES)
def test_python_keeps_its_files(client: Client, file: bytes) -> None:
    """03/E-6302, E-6303: a text from Python is never taken for base64."""
    folder = programs.folder_of(file)

    assert client.start(programs.make_folder, file).result() == folder
    assert client.run_task(programs.scan_folder, file).result() == folder
    assert client.start(programs.take_folder, folder).result() == repr(folder)
    assert client.start("take-folder", inputs={"folder": folder}).result() == repr(folder)


@pytest.mark.parametrize("file", FILES[:2])
def test_files_pass_through_events_and_lh(
    client: Client, api: httpx.Client, file: bytes, capsys: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    """03/E-6302."""
    made = client.start(programs.make_folder, file)
    folder = printed(capsys, "runs", "result", made.id)
    assert json.loads(printed(capsys, "runs", "result", made.id, "--output", "json")["jsonObj"]) == folder

    by_http, by_lh = client.start(programs.await_folder), client.start(programs.await_folder)
    ok(api.post(f"/runs/{by_http.id}/events/folder", json={"content": folder}), 201)
    assert main(["events", "send", by_lh.id, "folder", json.dumps(folder)]) == 0
    started = printed(capsys, "runs", "start", "take-folder", "--var", f"folder={json.dumps(folder)}", "-o", "json")

    runs = by_http, by_lh, client.run_by_id(started["id"]["id"])
    assert [run.result() for run in runs] == [repr(programs.folder_of(file))] * 3


def test_each_kind_of_base64_is_decoded_and_other_texts_are_refused(api: httpx.Client) -> None:
    """03/E-6302."""
    contents = result_of(api, "own-encodings", texts={"content": "test"}, hexadecimal={"content": "cafe"})
    assert list(map(base64.b64decode, contents)) == [b"test", b"\xca\xfe"]

    folder = result_of(api, "make-folder", file="")
    folder["pages"] = {"url": "-_-_", "lines": base64.encodebytes(b"a" * 90).decode()}
    expected = programs.folder_of(b"")
    expected.pages = {"url": b"\xfb\xff\xbf", "lines": b"a" * 90}
    assert result_of(api, "take-folder", folder=folder) == repr(expected)

    waiting = ok(api.post("/workflows/await-folder/runs", json={}), 201)["run"]
    for text in ("no base64!", "dGVzdA", "dGVzdA==\n"):
        damaged = folder | {"pages": {"first": text}}
        for path, body in (
            ("/workflows/take-folder/runs", {"folder": damaged}),
            ("/workflows/task-file-folder/runs", {"folder": damaged}),
            (f"/runs/{waiting}/events/folder", {"content": damaged}),
        ):
            response = api.post(path, json=body)
            assert (response.is_client_error, "must be base64" in response.text) == (True, True), response.text


@pytest.mark.parametrize("text", ["NaN", "Infinity", "-Infinity"])
def test_a_result_shows_special_floats_as_texts_that_no_start_takes(
    client: Client, api: httpx.Client, text: str, capsys: pytest.CaptureFixture[str]
) -> None:
    """03/E-6309."""
    measure = result_of(api, "measure", text=text)
    made = client.start(programs.measure, text)
    assert printed(capsys, "runs", "result", made.id) == measure
    assert json.loads(printed(capsys, "runs", "result", made.id, "--output", "json")["jsonObj"]) == measure

    inputs = {"measure": measure, "single": text, "several": measure["samples"], "reading": {"value": text}}
    assert "number" in problem(api.post("/workflows/take-measures/runs", json=inputs), 422)

    waiting = client.start(programs.await_measure)
    assert "number" in problem(api.post(f"/runs/{waiting.id}/events/measure", json={"content": measure}), 422)


UNTYPED_JSON = {
    "bytes": "/wA=",
    "NaN": "NaN",
    "decimal": "1.10",
    "naive time": "2027-01-01T09:00:00",
    "time": "2027-01-01T09:00:00+00:00",
    "tuple": [1.0, "Infinity"],
}


@pytest.mark.parametrize("kind", UNTYPED_JSON)
def test_a_value_without_a_type_is_the_same_json_again(api: httpx.Client, kind: str) -> None:
    """03/E-5302, E-6309."""
    data = result_of(api, "make-untyped", kind=kind)
    gauge = result_of(api, "make-gauge", kind=kind)
    assert data == {"plain": UNTYPED_JSON[kind]}
    assert gauge["value"] == "NaN"
    assert gauge["extra"] in (data["plain"], "2027-01-01T09:00:00Z")  # Pydantic's spelling of UTC

    gauge["value"] = 0.5
    echoed = result_of(api, "echo-untyped", data=data, anything=data["plain"], gauge=gauge)
    assert echoed == [data, data["plain"], gauge]


def test_a_long_integer_is_shown_exactly_and_refused_as_an_input(api: httpx.Client) -> None:
    """03/E-5302."""
    data = result_of(api, "make-untyped", kind="long integer")
    gauge = result_of(api, "make-gauge", kind="long integer")
    assert data["plain"] == gauge["extra"] == 2**70

    valid = {"data": {}, "anything": 0, "gauge": {"value": 0}}
    for name, value in {"data": data, "anything": 2**70, "gauge": gauge}.items():
        assert "64 bits" in problem(api.post("/workflows/echo-untyped/runs", json=valid | {name: value}), 422)


@pytest.mark.parametrize("name", ["value", "reading"])
def test_a_dict_in_place_of_a_record_keeps_the_numbers_that_json_lacks(client: Client, name: str) -> None:
    """03/E-2200."""
    run = client.start(programs.take_sensor, {name: math.nan, "extra": 2**70})
    assert run.result() == repr(programs.Sensor(math.nan, 2**70))


async def explained_to_an_assistant(run: str) -> Any:
    config = LHConfig()
    async with mcp.Client(WorkflowServer(config, ["*"]), raise_exceptions=True) as assistant:
        result = await assistant.call_tool("explain_run", {"run": run})
    await config.aclose()
    return result.structured_content


def test_a_job_without_a_schema_shows_its_digits(
    client: Client, api: httpx.Client, capsys: pytest.CaptureFixture[str]
) -> None:
    """03/E-6307."""
    written = '{"total": 1234567890123456.78, "rates": [0.5]}'
    result_type = ReturnType(return_type=TypeDefinition(primitive_type=JSON_OBJ))
    with LHConfig() as config:
        stub = config.stub()
        stub.PutTaskDef(PutTaskDefRequest(name="add-up", return_type=result_type))
        job = client.run_task("add-up")
        requests: SimpleQueue[PollTaskRequest | None] = SimpleQueue()
        requests.put(PollTaskRequest(task_def_id=TaskDefId(name="add-up"), client_id="java"))
        polls = stub.PollTask(iter(requests.get, None))  # the end of the requests would end the poll
        report = ReportTaskRun(task_run_id=next(polls).result.task_run_id, status=TASK_SUCCESS)
        report.time.GetCurrentTime()
        report.output.json_obj = written
        stub.ReportTask(report)
        requests.put(None)
        polls.cancel()

    exact = partial(json.loads, parse_float=Decimal)
    assert exact(api.get(f"/runs/{job.id}?wait=50").text)["result"] == exact(written)
    capsys.readouterr()
    assert main(["runs", "result", job.id]) == 0
    assert exact(capsys.readouterr().out) == exact(written)
    assert exact(printed(capsys, "runs", "result", job.id, "--output", "json")["jsonObj"]) == exact(written)
    assert asyncio.run(explained_to_an_assistant(job.id))["output"] == {"total": "1234567890123456.78", "rates": [0.5]}
