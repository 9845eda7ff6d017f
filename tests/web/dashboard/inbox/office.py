"""Runs a server whose users are clerks: their group `staff` has the right `inbox`, and they have no other."""

from __future__ import annotations

import itertools
import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from littlehorse._web.in_process import serve
from littlehorse.model import PutUserTaskDefRequest, RunWfRequest, UserTaskField, UserTaskRunId, VariableType, WfRunId
from littlehorse.utils import to_variable_value
from littlehorse.workflow import Workflow, WorkflowThread
from tests.server.security.callers import ADMIN, Callers, acls
from tests.server.security.provider import Provider
from tests.support.driver import ServerProcess

PHONE = {"width": 390, "height": 800}
FORM = PutUserTaskDefRequest(
    name="check-invoice",
    description="Compare the invoice with the delivery note.",
    fields=[
        UserTaskField(name="note", display_name="Note", type=VariableType.STR, required=True),
        UserTaskField(name="pay", display_name="Pay it", type=VariableType.BOOL),
    ],
)


def _workflow(name: str, deadline_seconds: int | None) -> Workflow:
    def entrypoint(thread: WorkflowThread) -> None:
        supplier = thread.declare_str("supplier").searchable()
        task = thread.assign_user_task(FORM.name, user_group=thread.declare_str("group")).with_notes(supplier)
        if deadline_seconds:
            thread.cancel_user_task_run_after(task, deadline_seconds)

    return Workflow(name, entrypoint)


@dataclass(frozen=True)
class Office:
    """The address of the dashboard, the provider of the logins, and a connection to the server."""

    url: str
    provider: Provider
    callers: Callers

    def call(self, rpc: str, request: Any) -> Any:
        """Calls an RPC as the administrator."""
        return self.callers.call(ADMIN, rpc, request)


@contextmanager
def open_office(folder: Path) -> Iterator[Office]:
    """Starts the server with the workflows `routine`, `urgent` (due in an hour) and `patient` (due in three days)."""
    with Provider() as provider:
        server = ServerProcess(folder / "data", "--shards", "2", *provider.flags)
        try:
            with Callers(server.start()) as callers:
                callers.lock()
                callers.put(ADMIN, "group:staff", acls(("ACL_USER_TASK", "RUN"), name="inbox/"))
                callers.call(ADMIN, "PutUserTaskDef", FORM)
                for name, deadline_seconds in {"routine": None, "urgent": 3600, "patient": 3 * 86_400}.items():
                    callers.call(ADMIN, "PutWfSpec", _workflow(name, deadline_seconds).compile())
                dashboard = serve("127.0.0.1:0", server.address)
                assert dashboard is not None
                try:
                    yield Office(dashboard.url, provider, callers)
                finally:
                    dashboard.close()
        finally:
            server.kill()


class Team:
    """A new group, with its tasks and the browsers of its clerks."""

    _numbers = itertools.count()

    def __init__(self, office: Office, browser: Any) -> None:
        self.office = office
        self.group = f"accounts-{next(self._numbers)}"
        self.problems: list[str] = []
        self._browser = browser
        self._windows: list[Any] = []

    def add_task(self, supplier: str, workflow: str = "routine", group: str = "") -> UserTaskRunId:
        """Starts a run whose task is offered to this group, or to another one."""
        id = WfRunId(id=f"invoice-{next(self._numbers):05}")
        variables = {"supplier": to_variable_value(supplier), "group": to_variable_value(group or self.group)}
        self.office.call("RunWf", RunWfRequest(wf_spec_name=workflow, id=id.id, variables=variables))
        return UserTaskRunId(wf_run_id=id, user_task_guid="0-1")

    def user(self, name: str) -> str:
        """Returns the id of a clerk of this team."""
        return f"{name}@{self.group}"

    def open(self, name: str = "ann", address: str = "", groups: list[str] | None = None, **options: Any) -> Any:
        """Opens a page on a new phone, and logs in."""
        window = self._browser.new_context(**{"viewport": PHONE} | options)
        self._windows.append(window)
        window.on("weberror", lambda error: self.problems.append(str(error.error)))
        page = window.new_page()
        page.goto(f"{self.office.url}{address}")
        self.log_in(page, name, groups)
        return page

    def log_in(self, page: Any, name: str = "ann", groups: list[str] | None = None) -> None:
        """Fills in the login page. The clerk is in this group, unless `groups` names others."""
        token = f"token-{next(self._numbers)}"
        self.office.provider.token_info[token] = {
            "active": True, "scope": "openid", "client_id": "dashboard", "exp": int(time.time()) + 3600,
            "username": self.user(name), "groups": ["staff", self.group] if groups is None else groups,
        }  # fmt: skip
        page.get_by_label(re.compile("token")).fill(token)
        page.get_by_role("button", name="Log in with the token").click()
        page.get_by_role("button", name="Log out").wait_for()

    def close(self) -> None:
        """Closes all browsers."""
        for window in self._windows:
            window.close()


def link_to(task: UserTaskRunId) -> str:
    """Returns the part of a task's link behind the address of the dashboard."""
    return f"#/inbox?run={task.wf_run_id.id}&task={task.user_task_guid}"


def finish(page: Any, note: str) -> None:
    """Fills in the form of the open task, and presses Done."""
    page.get_by_label("Note", exact=True).fill(note)
    page.locator("article").get_by_role("button", name="Done").click()
