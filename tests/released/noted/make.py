"""Creates the archive of `scenes.py`.

    ../released/.venv/bin/python -m tests.released.noted.make

Use the `python` of a build of 6cb5db69, and set `LH_BINARY` to its `lh`.
"""

import os
import tempfile
from pathlib import Path
from traceback import StackSummary
from unittest import mock

from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.model import SearchTaskRunRequest, TaskStatus
from tests.released import copies
from tests.released.noted import program
from tests.released.noted.scenes import (
    ARCHIVE,
    CODE_KEY,
    DATABASE,
    FAILED,
    WORKFLOWS,
    own_functions,
    scenes_at,
    serving,
)
from tests.released.operated import settings
from tests.released.workflows.make import relative_frame
from tests.support.driver import ServerProcess, eventually

BLOCKED_TASKS = ("check", "save", "report")
"""Each run calls one of these before it waits for `go`."""


def wait_for_tasks(config: LHConfig, status: TaskStatus, count: int) -> None:
    requests = [SearchTaskRunRequest(task_def_name=name, status=status) for name in BLOCKED_TASKS]

    def are_there() -> bool | None:
        return sum(len(config.stub().SearchTaskRun(request).results) for request in requests) == count or None

    eventually(are_there, f"{count} tasks", seconds=30, pause=0.5)


def leave_runs(client: Client, config: LHConfig) -> None:
    functions = own_functions()
    held = {name: functions[name] for name in BLOCKED_TASKS}
    others = {name: function for name, function in functions.items() if name not in held}

    def start(moment: str) -> int:
        return len([client.start(scene.workflow, *scene.arguments, key=scene.key) for scene in scenes_at(moment)])

    with serving(functions):
        count = start("waiting")
        wait_for_tasks(config, TaskStatus.TASK_SUCCESS, count)
        failing = client.start(FAILED.workflow, key=FAILED.key)
        eventually(lambda: failing.status() == "ERROR" or None, "the failure", seconds=30)
    with serving(others):
        start("finished")
        start("queued")
        wait_for_tasks(config, TaskStatus.TASK_SCHEDULED, 2 * count)
    queued = [client.run(scene.key) for scene in scenes_at("queued")]
    for run in queued:
        run.stop()
    with serving(held):
        wait_for_tasks(config, TaskStatus.TASK_SUCCESS, 2 * count)
    for run in queued:
        run.resume()


def save(folder: Path) -> None:
    server = ServerProcess(folder / "server", "--shards", "1")
    try:
        os.environ.update(settings(server.start()), LHC_CODE_KEY=CODE_KEY)
        os.environ.update({program.DATABASE_VARIABLE: str(folder / DATABASE), program.OUTAGE_VARIABLE: "1"})
        deploy(*WORKFLOWS)
        with Client() as client, LHConfig() as config:
            leave_runs(client, config)
        assert server.terminate() == 0, server.log()
    finally:
        server.kill()
    (folder / "server.log").unlink()
    copies.pack(folder, ARCHIVE)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as name, mock.patch.object(StackSummary, "format_frame_summary", relative_frame):
        save(Path(name))
