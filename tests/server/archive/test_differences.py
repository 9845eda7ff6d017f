"""`lh runs diff --archive` says in words what has changed between two moments: definitions, schedules and runs."""

import json
import time
from pathlib import Path

import pytest

from littlehorse import create_task_def, create_workflow_spec
from littlehorse._cli.data_files.moments import _changed_variables
from littlehorse._server.backup.archive_diff import RunChange, RunState
from littlehorse._values.notes.format import with_notes
from littlehorse.client import Client, Limit
from littlehorse.config import LHConfig
from littlehorse.model import Variable, VariableValue, WfRun
from littlehorse.workflow import Workflow, WorkflowThread
from tests.faults.backups import lh, run_lh
from tests.server.archive.moments import archived_until
from tests.support.driver import ServerProcess, eventually


async def pack(tins: int) -> None:
    """A task without a worker."""


def order(thread: WorkflowThread) -> None:
    """The first version."""
    thread.execute("pack", thread.declare_int("tins"))


def order_with_pause(thread: WorkflowThread) -> None:
    """The second version, whose first step changes the names of all other nodes."""
    thread.declare_str("note")
    thread.sleep(1)
    order(thread)


def moment_after(ms: int) -> int:
    """Returns a time after `ms` that lies between all earlier and all later calls."""
    moment = eventually(lambda: (now := time.time_ns() // 1_000_000) > ms and now, "the time has come")
    eventually(lambda: time.time_ns() // 1_000_000 > moment, "the millisecond has ended")
    return int(moment)


def text_of(ms: int) -> str:
    """Returns a time as an argument."""
    return f"{ms // 1000}.{ms % 1000:03}"


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_definitions_and_runs_are_compared(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """What has not changed is not named. Without `--until`, the second moment is the end of the archive."""
    server, archive = ServerProcess(tmp_path / "data", "--shards", "2"), tmp_path / "archive"
    monkeypatch.setenv("LHC_API_HOST", "127.0.0.1")
    monkeypatch.setenv("LHC_API_PORT", server.start().rpartition(":")[2])
    try:
        with LHConfig() as config, Client() as client:
            create_task_def(pack, "pack", config)
            create_workflow_spec(Workflow("order", order), config)
            client.put_limit(Limit("one", workflow="order", running=3))
            client.put_limit(Limit("packers", task="pack", running=5))
            runs = {key: client.start("order", key=key, inputs={"tins": 1}) for key in ("same", "corrected")}
            eventually(lambda: all("no worker" in run.explain() for run in runs.values()), "both tasks are queued")
            run_lh("backups", "create", archive, "--follow", address=server.address)
            first = moment_after(archived_until(server.address, 1)[0])
            runs["corrected"].set_variable("tins", 2)
            client.put_limit(Limit("one", workflow="order", running=1))
            client.delete_limit("packers")
            create_workflow_spec(Workflow("order", order_with_pause), config)
            client.start("order", key="waits")
            client.schedule("order", "0 0 29 2 *")
            archived_until(server.address, moment_after(first))
    finally:
        server.kill()
    lines = run_lh("runs", "diff", "--archive", archive, "--from", text_of(first)).splitlines()
    [schedule] = [line for line in lines if line.startswith("The schedule ")]
    assert schedule.endswith("was created (starts order at 0 0 29 2 *).")
    assert sorted(line for line in lines[1:] if line and line != schedule) == [
        "Run corrected changed; tins: 1 → 2",
        "Run waits began to wait for a limit",
        "The WfSpec order 0.1 was created (steps added: sleep; variables added: note).",
        "The limit one was changed (running: 3 → 1).",
        "The limit packers was deleted.",
        "order: 1 began to wait for a limit",
        "order: 1 changed",
    ]
    moments = "--from", text_of(first), "--until", text_of(first)
    same = json.loads(run_lh("runs", "diff", "--archive", archive, *moments, "--output", "json"))
    assert same == {"definitions": [], "changes": [], "runs": []}
    reversed_order = lh("runs", "diff", "--archive", archive, "--from", text_of(first), "--until", text_of(first - 1))
    assert (reversed_order.returncode, "is later than" in reversed_order.stderr) == (2, True)


@pytest.mark.parametrize(
    ("before", "after", "shown"),
    [
        (VariableValue(json_obj='{"a": 1, "b": "\\u00e9"}'), VariableValue(json_obj='{"b":"é","a":1}'), ""),
        (VariableValue(json_obj='{"a":1}'), with_notes(VariableValue(json_obj='{"a":1}'), b'u{"unset":["a"]}'), ""),
        (VariableValue(json_arr="[1]"), VariableValue(array={"items": [{"int": 1}]}), ""),
        (VariableValue(json_arr="[1]"), VariableValue(json_arr="[true]"), "true"),
        (VariableValue(str="x" * 500 + "old"), VariableValue(str="x" * 500 + "new"), "old → "),
    ],
)
def test_variables_are_compared_by_value(before: VariableValue, after: VariableValue, shown: str) -> None:
    states = (RunState(WfRun(), {"order": Variable(value=value)}, []) for value in (before, after))
    changes = _changed_variables(RunChange("default", *states))
    assert [shown in change for change in changes] == [True] * bool(shown)
