"""The `bytes` of a model stay text for code that 0.4.0 has deployed, until it changes (03/E-6302, E-6303, E-6317)."""

import json
from collections.abc import Iterator
from pathlib import Path
from queue import SimpleQueue
from types import ModuleType

import pytest

from littlehorse._values.schemas import builder
from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.durable.compiler.freezing.settings import provenance
from littlehorse.durable.deploying import job_workflow
from littlehorse.model import (
    JSON_OBJ,
    TASK_SUCCESS,
    PollTaskRequest,
    PutTaskDefRequest,
    ReportTaskRun,
    ReturnType,
    TaskDefId,
    TypeDefinition,
    VariableDef,
)
from littlehorse.outbox.message import Message
from littlehorse.outbox.sender import Sender
from littlehorse.outbox.writer import OutboxWriter
from littlehorse.testing import Server
from tests.durable.values.modules import SECONDS, module_of
from tests.web.api.conftest import ok, serving

PROGRAM = """
from littlehorse.durable import external_task

class Note(BaseModel):
    text: bytes
    FIELD

@external_task
async def translate(note: Note) -> Note: ...

@task
async def measure(note: Note) -> int:
    return len(note.text)

@workflow
async def double(note: Note) -> Note:
    EDIT
    return Note(text=note.text * 2)

@workflow
async def translated() -> int:
    EDIT
    return len((await translate(Note(text=b"test"))).text)
"""


def program(folder: Path, field: str) -> ModuleType:
    """Returns the program. With a further field, the code of its workflows differs too."""
    return module_of(PROGRAM.replace("FIELD", field).replace("EDIT", "_ = 1" if field else "pass"), folder)


@pytest.fixture
def config(lh_server: Server) -> Iterator[LHConfig]:
    with LHConfig() as config:
        record = TypeDefinition(primitive_type=JSON_OBJ)
        inputs = [VariableDef(name="note", type_def=record)]
        result = ReturnType(return_type=record)
        config.stub().PutTaskDef(PutTaskDefRequest(name="translate", input_vars=inputs, return_type=result))
        yield config


def translate_once(config: LHConfig) -> str:
    """Answers one call as a program in another language, and returns the text that it has got."""
    requests: SimpleQueue[PollTaskRequest | None] = SimpleQueue()
    requests.put(PollTaskRequest(task_def_id=TaskDefId(name="translate"), client_id="java"))
    polls = config.stub().PollTask(iter(requests.get, None), timeout=SECONDS)
    task = next(polls).result
    report = ReportTaskRun(task_run_id=task.task_run_id, status=TASK_SUCCESS)
    report.time.GetCurrentTime()
    report.output.json_obj = '{"text": "Test"}'
    config.stub().ReportTask(report)
    requests.put(None)
    polls.cancel()
    return str(json.loads(task.variables[0].value.json_obj)["text"])


@pytest.mark.parametrize(
    ("field", "note", "sent", "length"),
    [("", "stay text outside Python", "test", 4), ("page: int = 0", "become base64", "dGVzdA==", 3)],
    ids=["unchanged", "changed"],
)
def test_only_a_change_makes_bytes_base64(
    lh_server: Server,
    config: LHConfig,
    tmp_path: Path,
    caplog: pytest.LogCaptureFixture,
    field: str,
    note: str,
    sent: str,
    length: int,
) -> None:
    """The texts `test` and `Test` have four letters, and are the base64 of three bytes."""
    with pytest.MonkeyPatch.context() as earlier_release:
        earlier_release.setattr(provenance, "COMPILER", 1)
        earlier_release.setattr(builder, "BASE64", {})
        first = program(tmp_path, "")
        deploy(first.measure, first.double, first.translated)
    app = program(tmp_path, field)
    definitions = app.measure, app.double, app.translated
    deploy(*definitions)
    for name in ("measure", "double", "translated"):
        assert f"In {name}, the bytes of Note.text {note}" in caplog.text

    with lh_server.workers(*definitions), Client() as client, serving(lh_server.address) as api:
        assert client.run_task(app.measure, app.Note(text=b"test")).result(timeout=SECONDS) == 4
        inputs = {"note": {"text": "test"}}
        assert ok(api.post("/workflows/task-measure/runs?wait=50", json=inputs), 201)["result"] == length
        doubled = ok(api.post("/workflows/double/runs?wait=50", json={"note": {"text": "a"}}), 201)["result"]
        assert doubled["text"] == ("YWE=" if field else "aa")

        run = client.start(app.translated)
        assert translate_once(config) == sent
        assert run.result(timeout=SECONDS) == length


def register_jobs(config: LHConfig, release: str, retries: int) -> None:
    """Starts a job with these retries as a client of a release does, which adds a version of the jobs' workflow."""
    with pytest.MonkeyPatch.context() as patch, Client() as client:
        if release == "0.4.0":
            patch.setattr(job_workflow, "_mark_files", lambda request: None)
        client.run_task("translate", {"text": ""}, retries=retries)
    translate_once(config)


@pytest.mark.parametrize(
    ("releases", "is_text"),
    [
        pytest.param(["0.4.0"], True, id="registered by 0.4.0"),
        pytest.param(["0.4.0", "present"], True, id="and extended since"),
        pytest.param([], False, id="new"),
        pytest.param(["present", "0.4.0"], False, id="and extended by 0.4.0"),
    ],
)
def test_the_files_of_jobs_stay_text_if_an_earlier_release_has_begun_them(
    config: LHConfig, tmp_path: Path, caplog: pytest.LogCaptureFixture, releases: list[str], is_text: bool
) -> None:
    """03/E-6317: for a declared task, a task by its name, and a job from an outbox."""
    for retries, release in enumerate(releases):
        register_jobs(config, release, retries)
    app = program(tmp_path, "")
    note = app.Note(text=b"test")
    sent, received = ("test", b"Test") if is_text else ("dGVzdA==", b"M\xeb-")

    with Client() as client:
        for task in (app.translate, "translate") * 2:
            job = client.run_task(task, note)
            assert translate_once(config) == sent
            assert job.result(app.Note, timeout=SECONDS).text == received

        written: list[Message] = []
        key = OutboxWriter(written.append).run_task(app.translate, note)
        Sender(config, SECONDS).send({1: Message.decode(written[0].encode())}, {})
        assert translate_once(config) == sent
        assert client.run(key).result(app.Note, timeout=SECONDS).text == received
    assert caplog.text.count("In the jobs of translate, the bytes of Pydantic models stay text") == is_text
    assert caplog.text.count("In the jobs of translate, the bytes of Pydantic models are base64") == (not releases)
