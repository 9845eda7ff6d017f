"""After an upgrade, a deployment of unchanged code stores what it would store on a new server (03/E-6450)."""

import json
import subprocess
import sys
from pathlib import Path

import pytest
from google.protobuf.json_format import MessageToDict

from littlehorse._connection.admin.client import calls_on
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.spec_extensions import is_resumable
from littlehorse.config import LHConfig
from littlehorse.durable.format.bundle import Bundle
from littlehorse.model import GetLatestWfSpecRequest, TaskDefId
from littlehorse.testing import Server
from tests.released.sdk import python_of_release
from tests.support.driver import DEADLINE_SECONDS

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]

PROGRAM = """
from datetime import datetime
from pydantic import BaseModel
from littlehorse.agents import DurableLoop, Loop
from littlehorse.durable import Schedule, receive, task, workflow

class Document(BaseModel):
    content: bytes = b""
    fee: float = 0

@task(schedules=Schedule("yearly", "0 0 1 1 *", inputs={"document": Document()}))
async def store(document: Document) -> Document:
    return document

@workflow
async def archive(document: Document) -> Document:
    await receive("due", datetime)
    return await store(document)

async def buyer(loop: Loop, prompt: str) -> str:
    return prompt

agent = DurableLoop(buyer, deps_type=Document)
"""


def deploy_with(python: str | Path, folder: Path) -> None:
    code = "import app; from littlehorse.durable import deploy; deploy(app.archive, app.agent)"
    subprocess.run([python, "-c", code], cwd=folder, check=True)


def rules_of_new_runs() -> dict[str, object]:
    """Returns all that a new run or job takes from the server, without versions and times."""
    with LHConfig() as config:
        call = calls_on(config.channel(), DEADLINE_SECONDS)
        found: dict[str, object] = {"store": json.loads(call(RPC.GetTaskDefSchema, TaskDefId(name="store")).json)}
        for name in ("archive", "buyer", "task-store"):
            spec = call(RPC.GetLatestWfSpec, GetLatestWfSpecRequest(name=name))
            found[name] = MessageToDict(spec)["threadSpecs"]
            if is_resumable(spec):
                found[f"code of {name}"] = Bundle.from_bytes(call(RPC.GetWfSpecCode, spec.id).bundle)
    return found


@pytest.mark.parametrize("release", ["0.4.0", "0.5.0"])
def test_unchanged_code_gets_what_it_gets_on_a_new_server(release: str, lh_server: Server, tmp_path: Path) -> None:
    (tmp_path / "app.py").write_text(PROGRAM)
    (sdk := tmp_path / "sdk").mkdir()
    deploy_with(python_of_release(release, sdk), tmp_path)
    released = rules_of_new_runs()
    deploy_with(sys.executable, tmp_path)
    upgraded = rules_of_new_runs()
    lh_server.forget_everything()
    deploy_with(sys.executable, tmp_path)
    assert upgraded == rules_of_new_runs() != released


def test_a_worker_of_the_last_release_cannot_undo_the_upgrade(
    lh_server: Server, tmp_path: Path, capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """02/E-5404"""
    (tmp_path / "app.py").write_text(PROGRAM)
    (sdk := tmp_path / "sdk").mkdir()
    released = python_of_release("0.5.0", sdk)
    deploy_with(sys.executable, tmp_path)
    upgraded = rules_of_new_runs()
    with pytest.raises(subprocess.CalledProcessError):
        deploy_with(released, tmp_path)
    assert "was deployed with a later release" in capfd.readouterr().err
    assert rules_of_new_runs() == upgraded
    monkeypatch.setenv("LHC_WORKFLOW_RELEASE", "2")
    deploy_with(released, tmp_path)
    assert rules_of_new_runs()["code of archive"] != upgraded["code of archive"]
