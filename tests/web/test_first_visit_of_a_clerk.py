"""A new colleague on a phone, in Chromium, with a real provider and TLS. The dashboard has its own site and a path."""

from __future__ import annotations

import re
import ssl
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from http.client import HTTPSConnection
from pathlib import Path
from typing import Any
from urllib.parse import quote, urlsplit

import pytest

from littlehorse.model import (
    DONE,
    UNASSIGNED,
    ListUserTaskRunRequest,
    PutUserTaskDefRequest,
    RunWfRequest,
    UserTaskField,
    UserTaskRun,
    VariableType,
    WfRunId,
)
from littlehorse.utils import to_variable_value
from littlehorse.workflow import Workflow, WorkflowThread
from tests.server.security.callers import Callers, acls
from tests.server.security.certificates import Authority
from tests.support.driver import DEADLINE_SECONDS
from tests.support.openid_provider import RealProvider
from tests.web.dashboard.chromium import chromium_with_host
from tests.web.published import account, start_server

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]

URL = "https://intranet.example/flows/"
PHONE = {"viewport": {"width": 390, "height": 800}, "is_mobile": True, "has_touch": True}
FORM = PutUserTaskDefRequest(
    name="check", fields=[UserTaskField(name="note", display_name="Note", type=VariableType.STR, required=True)]
)


def check(thread: WorkflowThread) -> None:
    """Offers one task to a group."""
    thread.declare_str("subject").searchable()
    thread.assign_user_task(FORM.name, user_group=thread.declare_str("group"))


@dataclass(frozen=True)
class Company:
    """A server on which `staff` has the right `inbox`, and the port of its dashboard."""

    provider: RealProvider
    callers: Callers
    admin: str
    port: int
    authority: Path

    def offer(self, run: str, group: str, subject: str) -> str:
        """Starts a run with a task; returns the link that a notification of the task has."""
        variables = {"group": to_variable_value(group), "subject": to_variable_value(subject)}
        self.callers.call(self.admin, "RunWf", RunWfRequest(wf_spec_name="check", id=run, variables=variables))
        return f"{URL}#/inbox?run={run}&task={self.task(run).id.user_task_guid}"

    def task(self, run: str) -> UserTaskRun:
        """Returns the task of a run."""
        [task] = self.callers.call(
            self.admin, "ListUserTaskRuns", ListUserTaskRunRequest(wf_run_id=WfRunId(id=run))
        ).results
        return task

    def api_status(self, token: str, run: str, verb: str = "") -> int:
        """Reads a task through the HTTP API, or changes it with an answer."""
        context = ssl.create_default_context(cafile=self.authority)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        path = f"/flows/v1/user-tasks/{run}/{self.task(run).id.user_task_guid}" + (verb and f"/{verb}")
        headers = {"Content-Type": "application/json"} | ({"Authorization": f"Bearer {token}"} if token else {})
        with closing(HTTPSConnection("127.0.0.1", self.port, timeout=DEADLINE_SECONDS, context=context)) as connection:
            connection.request("POST" if verb else "GET", path, '{"answers": {"note": "x"}}' if verb else None, headers)
            with connection.getresponse() as response:
                return response.status


@pytest.fixture
def company(tmp_path: Path) -> Iterator[Company]:
    """Kim is in the groups `staff` and `warehouse` at the provider. The server has no record of Kim."""
    authority = Authority(tmp_path / "tls")
    certificate, key = authority.issue("web", "web")
    accounts = {"admin": account("admin", "admins"), "kim": account("kim", "staff", "warehouse")}
    with RealProvider(tmp_path, accounts, (certificate, key, authority.certificate)) as provider:
        provider.allow(URL)
        flags = ["--dashboard-url", URL, "--dashboard-client-id", provider.SECRET_CLIENT]
        flags += ["--dashboard-tls-cert", str(certificate), "--dashboard-tls-key", str(key)]
        environment = {"LHS_DASHBOARD_CLIENT_SECRET": provider.SECRET, "REQUESTS_CA_BUNDLE": str(authority.certificate)}
        server, listening = start_server(tmp_path, provider, *flags, **environment)
        try:
            with Callers(server.address) as callers:
                admin = provider.tokens("admin")["id_token"]
                callers.put(admin, "group:staff", acls(("ACL_USER_TASK", "RUN"), name="inbox/"))
                callers.call(admin, "PutUserTaskDef", FORM)
                callers.call(admin, "PutWfSpec", Workflow("check", check).compile())
                yield Company(provider, callers, admin, urlsplit(listening).port or 0, authority.certificate)
        finally:
            server.kill()


def open_from_a_message(page: Any, link: str) -> None:
    """Taps the link on a page of another site."""
    page.goto("data:text/html," + quote(f'<a href="{link}">Open the task</a>'))
    page.get_by_role("link").tap()


def test_a_new_colleague_completes_the_task_of_their_group_only(company: Company) -> None:
    """The link outlasts the login. After the logout, the provider asks for the account again."""
    own, foreign = company.offer("delivery", "warehouse", "Pallets"), company.offer("bonus", "payroll", "Salaries")
    with chromium_with_host("intranet.example", company.port) as browser:
        # Chromium cannot be given the authority of the test.
        page = browser.new_context(ignore_https_errors=True, **PHONE).new_page()
        open_from_a_message(page, own)
        page.get_by_role("button", name=re.compile("^Log in at")).tap()
        page.get_by_label("Account").fill("kim")
        page.get_by_role("button", name="Sign in").tap()
        page.get_by_label("Note", exact=True).fill("All there")
        assert page.url == own
        assert page.evaluate("document.documentElement.scrollWidth") <= PHONE["viewport"]["width"]
        page.locator("article").get_by_role("button", name="Done").tap()
        page.locator(".saved").get_by_text("That was your last task.").wait_for()
        done = company.task("delivery")
        assert (done.status, done.user_id, done.results["note"].str) == (DONE, "kim", "All there")

        open_from_a_message(page, foreign)
        page.get_by_role("heading", name="This task is not for you").wait_for()
        assert "Salaries" not in page.content()

        page.get_by_role("button", name="Log out").tap()
        page.get_by_role("button", name="Sign out").tap()
        page.get_by_role("button", name=re.compile("^Log in at")).tap()
        page.get_by_label("Account").wait_for()

    token = company.provider.tokens("kim")["id_token"]
    company.offer("returns", "warehouse", "Crates")
    assert [company.api_status(token, "returns", verb) for verb in ("", "complete")] == [200, 204]
    assert [company.api_status(token, "bonus", verb) for verb in ("", "complete")] == [403, 403]
    assert company.api_status("", "bonus", "complete") == 401
    assert company.task("bonus").status == UNASSIGNED
