"""A restore applies the log to runs that only its copy of the stores has, with all records that they refer to."""

import time
from collections.abc import Callable
from pathlib import Path

import pytest

from littlehorse.model import DeleteWfRunRequest, SearchWfRunRequest, WfRun, WfRunId
from littlehorse.workflow import WorkflowThread
from tests.faults.backups import run_lh
from tests.server.archive.moments import archived_until
from tests.server.archive.test_differences import moment_after, text_of
from tests.support.driver import Client, EventLoopThread, ServerProcess

STEPS = 100
"""So many NodeRuns get records of their own."""


def cancel(client: Client, id: WfRunId) -> None:
    """Also cancels the child, which only the record of its parent names."""
    run_lh("runs", "cancel", id.id, address=client.address)


def delete(client: Client, id: WfRunId) -> None:
    """Also deletes the NodeRuns that have left the record of the run."""
    client.stub.DeleteWfRun(DeleteWfRunRequest(id=id))


def runs_of(client: Client) -> list[WfRun]:
    """Returns all runs."""
    return [client.stub.GetWfRun(id) for id in client.stub.SearchWfRun(SearchWfRunRequest()).results]


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("change", [cancel, delete])
def test_a_command_reaches_all_records(
    tmp_path: Path, loop_thread: EventLoopThread, change: Callable[[Client, WfRunId], None]
) -> None:
    """The run has a child and many steps, and is older than the archive."""
    server, restored = ServerProcess(tmp_path / "data"), ServerProcess(tmp_path / "restored")

    def parent(thread: WorkflowThread) -> None:
        for _ in range(STEPS):
            thread.throw_event("passed", 1, auto_register=True, return_type=int)
        thread.wait_for_child_wf(thread.run_wf(client.name("child")))

    try:
        client = Client(server.start(), loop_thread, "stored")
        client.deploy("child", lambda thread: thread.sleep(86_400))
        id = client.start(client.deploy("parent", parent)).id
        server.terminate()  # so that the store has the run
        client = Client(server.start(), loop_thread, "stored")
        run_lh("backups", "create", tmp_path / "archive", "--follow", address=server.address)
        moment_after(archived_until(server.address, 1)[0])
        before = runs_of(client)
        change(client, id)
        after, moment_ms = runs_of(client), moment_after(time.time_ns() // 1_000_000)
        archived_until(server.address, moment_ms)
        run_lh("backups", "restore", tmp_path / "archive", restored.data_dir, "--until", text_of(moment_ms))
        assert runs_of(Client(restored.start(), loop_thread, "stored")) == after != before
    finally:
        server.kill()
        restored.kill()
