"""The `bytes` of a model are text in the versions of 0.4.0, and base64 in all new ones (03/E-6302, E-6303, E-6317)."""

import json
from collections.abc import Iterator
from pathlib import Path
from queue import SimpleQueue
from types import ModuleType

import pytest

from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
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
from tests.support.earlier_rules import deploying_as_0_4_0
from tests.web.api.conftest import ok, serving

PROGRAM = """
from littlehorse.durable import external_task

class Note(BaseModel):
    text: bytes

@external_task
async def translate(note: Note) -> Note: ...

@task
async def measure(note: Note) -> int:
    return len(note.text)

@workflow
async def double(note: Note) -> Note:
    return Note(text=note.text * 2)

@workflow
async def translated() -> int:
    return len((await translate(Note(text=b"test"))).text)
"""


def program(folder: Path) -> ModuleType:
    return module_of(PROGRAM, folder)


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


@pytest.mark.parametrize(("is_redeployed", "sent", "length"), [(False, "test", 4), (True, "dGVzdA==", 3)])
def test_a_deployment_makes_bytes_base64(
    lh_server: Server,
    config: LHConfig,
    tmp_path: Path,
    caplog: pytest.LogCaptureFixture,
    is_redeployed: bool,
    sent: str,
    length: int,
) -> None:
    """The texts `test` and `Test` have four letters, and are the base64 of three bytes."""
    app = program(tmp_path)
    definitions = app.measure, app.double, app.translated
    with deploying_as_0_4_0():
        workers = lh_server.workers(*definitions)
    if is_redeployed:
        deploy(*definitions)
        for name in ("measure", "double", "translated"):
            assert f"In {name}, the bytes of Note.text become base64" in caplog.text

    with workers, Client() as client, serving(lh_server.address) as api:
        assert client.run_task(app.measure, app.Note(text=b"test")).result(timeout=SECONDS) == 4
        inputs = {"note": {"text": "test"}}
        assert ok(api.post("/workflows/task-measure/runs?wait=50", json=inputs), 201)["result"] == length
        letter = {"text": "YQ==" if is_redeployed else "a"}
        doubled = ok(api.post("/workflows/double/runs?wait=50", json={"note": letter}), 201)["result"]
        assert doubled["text"] == ("YWE=" if is_redeployed else "aa")

        run = client.start(app.translated)
        assert translate_once(config) == sent
        assert run.result(timeout=SECONDS) == length


def test_a_job_of_0_4_0_keeps_its_text_and_new_jobs_have_base64(config: LHConfig, tmp_path: Path) -> None:
    """03/E-6317: for a declared task, a task by its name, and a job from an outbox."""
    app = program(tmp_path)
    with pytest.MonkeyPatch.context() as earlier_release, Client() as client:
        earlier_release.setattr(job_workflow, "_mark_files", lambda request: None)
        earlier = client.run_task("translate", {"text": ""}).id
    translate_once(config)
    note = app.Note(text=b"test")
    sent, received = "dGVzdA==", b"M\xeb-"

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
        assert client.run_by_id(earlier).result(app.Note, timeout=SECONDS).text == b"Test"
