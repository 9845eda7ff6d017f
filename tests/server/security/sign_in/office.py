"""A company whose staff get their rights from groups, with workflows that consist of one user task."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Any

import grpc

from littlehorse._connection.admin.admin_pb2 import (
    ChangeInboxTaskRequest,
    InboxTask,
    SearchInboxRequest,
    SearchInboxResponse,
)
from littlehorse._definitions.rights import inbox_acl
from littlehorse.model import (
    PutUserTaskDefRequest,
    RunWfRequest,
    ServerACLs,
    UserTaskField,
    UserTaskRunId,
    VariableType,
    VariableValue,
    WfRunId,
)
from littlehorse.workflow import Workflow, WorkflowThread
from tests.server.security.callers import ALL_PERMISSIONS, Callers
from tests.server.security.sign_in.issuer import Issuer

INBOX = ServerACLs(acls=[inbox_acl("")])
FIELDS = [
    UserTaskField(name="count", display_name="Count", type=VariableType.INT, required=True),
    UserTaskField(name="remark", display_name="Remark", type=VariableType.STR),
]


def values(**plain: Any) -> dict[str, VariableValue]:
    """Converts texts and whole numbers."""
    return {name: VariableValue(**{type(value).__name__: value}) for name, value in plain.items()}


def refusal(call: Callable[..., Any], *arguments: Any, **named: Any) -> str:
    """Returns status and message of a call that must fail."""
    try:
        call(*arguments, **named)
    except grpc.RpcError as error:
        return f"{error.code().name}: {error.details()}"
    raise AssertionError("the call has succeeded")


def runs_of(response: SearchInboxResponse) -> list[str]:
    """Returns the ids of the listed runs."""
    return [row.task.id.wf_run_id.id for row in response.tasks]


def let_a_millisecond_pass() -> None:
    """Lists order tasks by times in milliseconds, and then by id. A quick server answers two calls in one."""
    time.sleep(0.001)


def ask(thread: WorkflowThread) -> None:
    """Offers the form to the group `team`, which has `seconds` for it."""
    thread.declare_str("customer").searchable()
    thread.declare_str("iban").searchable().masked()
    thread.declare_str("private")
    team, seconds, notes = thread.declare_str("team"), thread.declare_int("seconds"), thread.declare_str("notes")

    def offer(thread: WorkflowThread) -> Any:
        return thread.assign_user_task("stocktake", user_group=team).with_notes(notes)

    thread.do_if(seconds.is_greater_than(0), lambda it: it.cancel_user_task_run_after(offer(it), seconds)).do_else(
        offer
    )


class Office:
    """Calls one server. The group `admins` has all rights, the group `staff` the right `inbox`."""

    def __init__(self, callers: Callers, issuer: Issuer) -> None:
        self.callers, self.issuer = callers, issuer
        self.admin = issuer.token("root", "admins")

    def set_up(self) -> None:
        """Stores the principals, the form `stocktake` and the workflow `ask`."""
        self.callers.put(self.admin, "group:admins", ALL_PERMISSIONS)
        self.callers.put(self.admin, "anonymous", ServerACLs())
        self.callers.put(self.admin, "group:staff", INBOX)
        self.call("PutUserTaskDef", PutUserTaskDefRequest(name="stocktake", description="On the shelf", fields=FIELDS))
        self.deploy("ask", ask)

    def call(self, rpc: str, request: Any) -> Any:
        """Calls an RPC as the admin."""
        return self.callers.call(self.admin, rpc, request)

    def deploy(self, name: str, entrypoint: Callable[[WorkflowThread], None]) -> Any:
        """Registers a workflow."""
        return self.call("PutWfSpec", Workflow(name, entrypoint).compile())

    def clerk(self, name: str, *groups: str) -> str:
        """Returns the token of a member of the staff."""
        return self.issuer.token(name, "staff", *groups)

    def start(self, id: str, team: str, workflow: str = "ask", **variables: Any) -> None:
        """Starts a run."""
        given = values(**{"team": team, **({"seconds": 0} if workflow == "ask" else {}), **variables})
        self.call("RunWf", RunWfRequest(wf_spec_name=workflow, id=id, variables=given))

    def offer(self, id: str, team: str, workflow: str = "ask", **variables: Any) -> UserTaskRunId:
        """Starts a run, and returns its task, which is younger than all others."""
        let_a_millisecond_pass()
        self.start(id, team, workflow, **variables)
        position = self.call("GetWfRun", WfRunId(id=id)).thread_runs[0].current_node_position
        return UserTaskRunId(wf_run_id=WfRunId(id=id), user_task_guid=f"0-{position}")

    def search(self, token: str, **fields: Any) -> SearchInboxResponse:
        """Calls SearchInbox."""
        response: SearchInboxResponse = self.callers.call(token, "SearchInbox", SearchInboxRequest(**fields))
        return response

    def get(self, token: str, id: UserTaskRunId) -> InboxTask:
        """Calls GetInboxTask."""
        response: InboxTask = self.callers.call(token, "GetInboxTask", id)
        return response

    def change(
        self, token: str, id: UserTaskRunId, action: str, *, user: str = "", text: str = "", **form: Any
    ) -> None:
        """Calls ChangeInboxTask, at a later time than all earlier changes."""
        let_a_millisecond_pass()
        request = ChangeInboxTaskRequest(id=id, action=action, user_id=user, comment=text, results=values(**form))
        self.callers.call(token, "ChangeInboxTask", request)
