"""What the right `inbox` allows, and what it does not (08/A-11, 06/U-90 to U-93)."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest

from littlehorse._connection.admin.client import SERVICE
from littlehorse._definitions.rights import inbox_acl
from littlehorse.model import (
    ASSIGNED,
    COMPLETED,
    DONE,
    UNASSIGNED,
    AssignUserTaskRunRequest,
    CancelUserTaskRunRequest,
    PutTenantRequest,
    ResumeWfRunRequest,
    ServerACLs,
    StopWfRunRequest,
    UserTaskRunId,
)
from tests.server.security.callers import acls
from tests.server.security.sign_in.office import INBOX, Office, refusal, runs_of, values
from tests.server.security.table import grants
from tests.support.driver import eventually

ACTIONS = ("CLAIM", "RELEASE", "SAVE", "COMPLETE", "COMMENT")


def test_a_clerk_can_call_nothing_else(office: Office) -> None:
    """08/A-11: every RPC of the contract and every administrative one."""
    clerk = office.clerk("ann", "warehouse")
    admin = [f"lhadmin.Admin/{method.name}" for method in SERVICE.methods]
    codes = {rpc: office.callers.code(clerk, rpc) for rpc in [*grants(), *admin]}
    passed = {rpc for rpc, code in codes.items() if code != "PERMISSION_DENIED"}
    own = ("GetCallerProfile", "SearchInbox", "GetInboxTask", "ChangeInboxTask")
    own += ("GetPerson", "PutPerson", "ListCases", "RecordSignIn")  # they reach only the caller's own records
    own += ("PutBlob", "GetBlobChunk")  # for the files of forms; they reach only a blob whose key the caller has
    assert passed == {"GetServerVersion", "Whoami", *(f"lhadmin.Admin/{name}" for name in own)}


def test_tasks_of_other_groups_are_out_of_reach(office: Office) -> None:
    """06/U-90, U-94: no refusal changes the task or names its group."""
    task, clerk = office.offer("salaries", "payroll", customer="Smith"), office.clerk("wes", "pay", "Payroll")
    before = office.get(office.admin, task)
    refusals = [refusal(office.change, clerk, task, it, text="x", count=1) for it in ACTIONS]
    refusals += [refusal(lambda: office.get(clerk, task)), refusal(lambda: office.search(clerk, groups=["payroll"]))]
    assert all(text.startswith("PERMISSION_DENIED") and "payroll" not in text for text in refusals), refusals
    assert office.search(clerk, text="smith").ByteSize() == 0
    assert office.get(office.admin, task) == before


def test_a_clerk_cannot_be_another_user(office: Office) -> None:
    """06/U-90, U-94: not even for a task of its own group."""
    task, clerk = office.offer("as-other", "gate"), office.clerk("eve", "gate")
    for action in ACTIONS:
        text = refusal(office.change, clerk, task, action, user="boss", text="x", count=1)
        assert "to act for another user" in text
    assert refusal(lambda: office.search(clerk, user_id="boss")).startswith("PERMISSION_DENIED")
    office.change(office.admin, task, "CLAIM", user="boss")
    assert runs_of(office.search(office.admin, user_id="boss", list="MINE")) == ["as-other"]


def test_from_offer_to_completion(office: Office, folder: Path) -> None:
    """06/U-91, U-92: a draft claims the task and stays when it is released, but does not fill an emptied field."""
    task, ann, bob = office.offer("shelf", "aisle"), office.clerk("ann", "aisle"), office.clerk("bob", "aisle")
    office.change(ann, task, "SAVE", remark="half done")
    for action in ACTIONS[:4]:
        text = refusal(office.change, bob, task, action, count=1)
        assert text == "FAILED_PRECONDITION: The user task is claimed by ann."
    assert (office.search(ann).mine, office.search(bob).matches) == (1, 0)
    office.change(bob, task, "COMMENT", text="I can take over")
    for _ in range(2):
        office.change(ann, task, "RELEASE")
    released = office.get(bob, task)
    assert (released.task.status, dict(released.task.results)) == (UNASSIGNED, values(remark="half done"))
    assert "Required fields are missing: count" in refusal(lambda: office.change(bob, task, "COMPLETE"))
    assert office.get(bob, task) == released
    for _ in range(2):
        office.change(bob, task, "COMPLETE", count=7)
    for token, count in ((bob, 8), (ann, 7)):
        assert "already completed by bob" in refusal(office.change, token, task, "COMPLETE", count=count)
    done = office.get(ann, task).task
    assert (done.status, done.user_id, dict(done.results)) == (DONE, "bob", values(count=7))
    history = [(event.WhichOneof("event"), event.assigned.new_user_id or event.saved.user_id) for event in done.events]
    assert history == [
        ("assigned", ""), ("assigned", "ann"), ("saved", "ann"), ("comment_added", ""), ("assigned", ""),
        ("assigned", "bob"), ("completed", ""),
    ]  # fmt: skip
    assert office.call("GetWfRun", task.wf_run_id).status == COMPLETED

    def completions() -> list[dict[str, object]]:
        lines = map(json.loads, (folder / "audit.log").read_text().splitlines())
        return [it["request"] for it in lines if it.get("identity") == "bob" and it["result"] == "OK"][1:]

    id = {"wf_run_id": {"id": "shelf"}, "user_task_guid": task.user_task_guid}
    assert eventually(completions, "the completion is logged")[0] == {"id": id, "action": "COMPLETE"}
    assert "half done" not in (folder / "audit.log").read_text()


@pytest.mark.parametrize("action", ["CLAIM", "SAVE", "COMPLETE"])
def test_exactly_one_clerk_succeeds(office: Office, action: str) -> None:
    """06/U-91."""
    clerks = [office.clerk(f"racer-{number}", "race") for number in range(6)]

    def succeeds(task: UserTaskRunId, number: int) -> bool:
        try:
            office.change(clerks[number], task, action, count=number)
        except grpc.RpcError as error:
            if error.code() is not grpc.StatusCode.FAILED_PRECONDITION:
                raise
            return False
        return True

    with ThreadPoolExecutor(len(clerks)) as pool:
        for round in range(5):
            task = office.offer(f"race-{action.lower()}-{round}", "race")
            outcomes = list(pool.map(succeeds, [task] * len(clerks), range(len(clerks))))
            assert outcomes.count(True) == 1
            found, winner = office.get(clerks[0], task).task, outcomes.index(True)
            assert found.user_id == f"racer-{winner}"
            assert dict(found.results) == ({} if action == "CLAIM" else values(count=winner))


def test_access_follows_the_assignment(office: Office) -> None:
    """06/U-90, U-93: a task that is assigned to a person needs no group, and has none to return to."""
    task, old, new = office.offer("moved", "old"), office.clerk("olga", "old"), office.clerk("nina")
    office.change(old, task, "CLAIM")
    office.call(
        "AssignUserTaskRun", AssignUserTaskRunRequest(user_task_run_id=task, override_claim=True, user_id="nina")
    )
    assert refusal(lambda: office.change(old, task, "COMPLETE", count=1)).startswith("PERMISSION_DENIED")
    assert (runs_of(office.search(old)), runs_of(office.search(new))) == ([], ["moved"])
    assert "has no group" in refusal(lambda: office.change(new, task, "RELEASE"))
    office.call("CancelUserTaskRun", CancelUserTaskRunRequest(user_task_run_id=task))
    assert "was cancelled" in refusal(lambda: office.change(new, task, "COMPLETE", count=1))


def test_a_stopped_run_takes_the_result_when_it_resumes(office: Office) -> None:
    """06/U-92, 03/E-471."""
    task = office.offer("paused", "pause")
    office.call("StopWfRun", StopWfRunRequest(wf_run_id=task.wf_run_id))
    office.change(office.clerk("paul", "pause"), task, "COMPLETE", count=1)
    office.call("ResumeWfRun", ResumeWfRunRequest(wf_run_id=task.wf_run_id))
    assert office.call("GetWfRun", task.wf_run_id).status == COMPLETED


def test_a_right_can_name_the_group(office: Office) -> None:
    """08/A-11: it does not include the groups of the token. Rights in a tenant stay there."""
    office.callers.put(office.admin, "group:3f2a", ServerACLs(acls=[inbox_acl("dock")]))
    docker, task = office.issuer.token("dan", "3f2a", "yard"), office.offer("at-dock", "dock")
    office.offer("in-yard", "yard")
    assert runs_of(office.search(docker)) == ["at-dock"]
    office.change(docker, task, "CLAIM")
    office.call("PutTenant", PutTenantRequest(id="south"))
    office.callers.put(office.admin, "group:south", ServerACLs(), south=INBOX)
    southerner = office.issuer.token("sam", "south", "yard")
    assert "or the right `inbox`" in refusal(lambda: office.search(southerner))
    assert office.callers.code(southerner, "lhadmin.Admin/SearchInbox", "south") == "OK"
    assert office.callers.code(office.clerk("dan"), "lhadmin.Admin/GetInboxTask", "south", task) == "NOT_FOUND"


def test_other_rights_keep_their_meaning(office: Office) -> None:
    """08/A-11: they cover all groups, but do not show variables, and a right for certain names is no inbox."""
    task = office.offer("for-all", "anybody", customer="Jones")
    for name, rights in {
        "reader": acls(("ACL_USER_TASK", "READ")),
        "runner": acls(("ACL_USER_TASK", "RUN")),
        "named": acls(("ACL_USER_TASK", "ALL_ACTIONS"), prefix="inbox"),
        "assigner": ServerACLs(acls=[*INBOX.acls, *acls(("ACL_USER_TASK", "WRITE_METADATA")).acls]),
    }.items():
        office.callers.put(office.admin, name, rights)
    reader, runner, named, assigner = (
        office.issuer.token(it, "anybody") for it in ("reader", "runner", "named", "assigner")
    )
    assert not office.get(reader, task).title_values
    assert [office.search(token, text="jones").matches for token in (reader, office.admin)] == [0, 1]
    for call in (
        lambda: office.change(reader, task, "CLAIM"),
        lambda: office.search(runner),
        lambda: office.change(named, task, "CLAIM"),
        lambda: office.change(assigner, task, "COMPLETE", user="boss", count=1),
    ):
        assert refusal(call).startswith("PERMISSION_DENIED")
    office.change(runner, task, "CLAIM")
    assert office.get(reader, task).task.status == ASSIGNED
