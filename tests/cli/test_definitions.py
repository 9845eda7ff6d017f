"""`lh delete` of definitions."""

from __future__ import annotations

from collections.abc import Callable

import grpc
import pytest
from google.protobuf.empty_pb2 import Empty

from littlehorse.model import TaskDefId, TaskRunIdList, WfSpecId, WfSpecIdList
from tests.cli.conftest import CannedServer, Result

Lh = Callable[[str], Result]


def test_a_task_def_is_deleted(lh: Lh, canned: CannedServer) -> None:
    """By name; the output confirms it, and says if the caller may not check what needs it."""
    canned.replies = {"DeleteTaskDef": Empty(), "SearchTaskRun": TaskRunIdList(), "SearchWfSpec": WfSpecIdList()}
    result = lh("delete task-def charge-card")
    assert (result.exit_code, result.out.strip()) == (0, "Deleted task charge-card")
    assert [request.id for request in canned.requests("DeleteTaskDef")] == [TaskDefId(name="charge-card")]
    canned.replies["SearchTaskRun"] = grpc.StatusCode.PERMISSION_DENIED, "no"
    assert "could not check whether any work still needs it" in lh("delete task-def charge-card").out


def test_a_version_of_a_wf_spec_is_deleted(lh: Lh, canned: CannedServer) -> None:
    """The version is written as in tables, in parts or joined."""
    canned.replies = {"DeleteWfSpec": Empty()}
    for typed in ("order 1.2", "order/1.2"):
        assert lh(f"delete wf-spec {typed}").out.strip() == "Deleted workflow order/1.2"
    expected = WfSpecId(name="order", major_version=1, revision=2)
    assert [request.id for request in canned.requests("DeleteWfSpec")] == [expected, expected]


def test_a_missing_definition_is_reported(lh: Lh, canned: CannedServer) -> None:
    """With the message of the server."""
    canned.replies = {"DeleteStructDef": (grpc.StatusCode.NOT_FOUND, "Couldn't find StructDef 'car' version 3.")}
    result = lh("delete struct-def car 3")
    assert (result.exit_code, result.out) == (1, "")
    assert "There is no struct 'car' version 3." in result.err


@pytest.mark.parametrize("typed", ["wf-spec order", "wf-spec order 3", "user-task-def form x"])
def test_an_incomplete_id_is_refused(lh: Lh, canned: CannedServer, typed: str) -> None:
    """Nothing is sent."""
    assert lh(f"delete {typed}").exit_code == 2
    assert not canned.calls
