"""The `bytes` of a model stay text for code that 0.4.0 has deployed, until that code changes (03/E-6302, E-6303)."""

import json
from collections.abc import Iterator
from pathlib import Path
from queue import SimpleQueue
from types import ModuleType

import pytest

from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.durable.compiler.freezing.settings import provenance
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
from littlehorse.testing import Server
from littlehorse.values.schemas import builder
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
