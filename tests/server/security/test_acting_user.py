"""Callers complete user tasks in their own name; acting for others is a right of its own, and is logged (06/U-45a)."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from littlehorse.model import (
    CompleteUserTaskRunRequest,
    ListUserTaskRunRequest,
    PutUserTaskDefRequest,
    PutUserTaskRunCommentRequest,
    SaveUserTaskRunProgressRequest,
    UserTaskRun,
    UserTaskRunId,
    VariableValue,
)
from tests.server.security.callers import ADMIN, Callers, acls
from tests.server.security.provider import Provider
from tests.server.security.runs import deploy, start
from tests.support.driver import ServerProcess, eventually


@pytest.fixture
def callers(tmp_path: Path, provider: Provider) -> Iterator[Callers]:
    """Callers of a server with an audit log and a workflow that waits for Ann's approval."""
    server = ServerProcess(tmp_path / "data", "--audit-log", str(tmp_path / "audit.log"), *provider.flags)
    with Callers(server.start()) as callers:
        callers.lock()
        callers.call(ADMIN, "PutUserTaskDef", PutUserTaskDefRequest(name="approve"))
        deploy(callers, "approval", lambda thread: thread.assign_user_task("approve", user_id="ann") and None)
        callers.put(ADMIN, "bob", acls(("ACL_USER_TASK", "RUN")))
        callers.put(ADMIN, "bridge", acls(("ACL_USER_TASK", "RUN"), ("ACL_USER_TASK", "WRITE_METADATA")))
        yield callers
    server.kill()


def approval(callers: Callers) -> UserTaskRunId:
    """Starts a run, and returns the user task that it waits for."""
    run = start(callers, "approval")
    request = ListUserTaskRunRequest(wf_run_id=run.id)
    (task,) = eventually(lambda: callers.call(ADMIN, "ListUserTaskRuns", request).results, "the task is there")
    id: UserTaskRunId = task.id
    return id


def test_callers_act_in_their_own_name(callers: Callers) -> None:
    """Another name is refused; without one, the caller's is stored."""
    id = approval(callers)
    for rpc, request in (
        ("CompleteUserTaskRun", CompleteUserTaskRunRequest(user_task_run_id=id, user_id="ann")),
        ("SaveUserTaskRunProgress", SaveUserTaskRunProgressRequest(user_task_run_id=id, user_id="ann")),
        ("PutUserTaskRunComment", PutUserTaskRunCommentRequest(user_task_run_id=id, user_id="ann", comment="fine")),
    ):
        assert callers.code("bob", rpc, request=request) == "PERMISSION_DENIED", rpc
    callers.call("bob", "CompleteUserTaskRun", CompleteUserTaskRunRequest(user_task_run_id=id))
    done: UserTaskRun = callers.call(ADMIN, "GetUserTaskRun", id)
    assert done.user_id == "bob"


def test_every_answer_is_logged(callers: Callers, tmp_path: Path) -> None:
    """06/E-4707: the line names the caller and the user, however many results precede the user in the request."""
    own, other = approval(callers), approval(callers)
    callers.call("bob", "CompleteUserTaskRun", CompleteUserTaskRunRequest(user_task_run_id=own, user_id="bob"))
    callers.call("bridge", "CompleteUserTaskRun", CompleteUserTaskRunRequest(user_task_run_id=other, user_id="ann"))
    done: UserTaskRun = callers.call(ADMIN, "GetUserTaskRun", other)
    assert done.user_id == "ann"

    results = {f"{number:05}": VariableValue() for number in range(10_000)}
    crowded = CompleteUserTaskRunRequest(user_task_run_id=approval(callers), results=results, user_id="ann@example.com")
    assert callers.code("bridge", "CompleteUserTaskRun", request=crowded) == "INVALID_ARGUMENT"

    def completions() -> list[tuple[str, str]]:
        found = map(json.loads, (tmp_path / "audit.log").read_text().splitlines())
        return [(it["principal"], it["request"]["user_id"]) for it in found if it["rpc"] == "CompleteUserTaskRun"]

    eventually(lambda: len(completions()) == 3, "the answers are logged")
    assert completions() == [("bob", "bob"), ("bridge", "ann"), ("bridge", "ann@example.com")]
