"""The payout of the example passes two departments, in Chromium and with a real OpenID provider.

Python workers send tokens only over TLS, so they run before and after, while the server has no authentication.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import grpc
import pytest
import requests
from anyio.from_thread import start_blocking_portal

from examples.approvals.process import DEPARTMENTS, payout
from littlehorse.client import Client, NotAllowed
from littlehorse.durable import deploy
from littlehorse.model import CompleteUserTaskRunRequest, UserTaskRunId, VariableValue, WfRunId
from littlehorse.worker import Workers
from tests.durable.signed_forms.forms import open_form
from tests.server.security.callers import Callers, acls
from tests.support.driver import DEADLINE_SECONDS, ServerProcess, eventually
from tests.support.openid_provider import RealProvider
from tests.web.dashboard.chromium import chromium
from tests.web.published import account, start_server

pytestmark = pytest.mark.timeout(300)

STAFF = ("rita", "ann", "bob")
RACES = [f"race-{number}" for number in range(5)]


@dataclass(frozen=True)
class Office:
    """The interfaces of a server. A form is `RUN/TASK`."""

    url: str
    callers: Callers
    tokens: dict[str, str]

    def sign_in(self, browser: Any, user: str, form: str) -> Any:
        """Follows the link to a form."""
        page = browser.new_context().new_page()
        page.goto(self.link(form))
        page.get_by_role("button", name=re.compile("^Log in at")).click()
        page.get_by_label("Account").fill(user)
        page.get_by_role("button", name="Sign in").click()
        page.get_by_role("heading", name="Approval").wait_for()
        return page

    def link(self, form: str) -> str:
        return f"{self.url}#/inbox?run={form.replace('/', '&task=')}"

    def http(self, user: str, path: str, body: object = None) -> requests.Response:
        with requests.Session() as session:
            session.trust_env = False
            session.headers["Authorization"] = f"Bearer {self.tokens[user]}"
            method = "GET" if body is None else "POST"
            return session.request(method, f"{self.url}v1/user-tasks{path}", json=body, timeout=DEADLINE_SECONDS)

    def complete(self, caller: str, form: str, user: str = "") -> str:
        """Answers as a published client does, and returns the refusal."""
        run, _, guid = form.partition("/")
        id = UserTaskRunId(wf_run_id=WfRunId(id=run), user_task_guid=guid)
        results = {"approved": VariableValue(bool=True)}
        request = CompleteUserTaskRunRequest(user_task_run_id=id, user_id=user, results=results)
        try:
            self.callers.call(self.tokens[caller], "CompleteUserTaskRun", request)
        except grpc.RpcError as error:
            return f"{error.code().name} {error.details()}"
        return ""

    def require_refusal(self, page: Any, user: str, form: str, reason: str) -> None:
        page.get_by_text("A colleague must do this task.").wait_for()
        assert reason in page.locator("article").inner_text()
        assert page.locator("article").get_by_role("button", name="Approve and sign").count() == 0
        assert self.http(user, "?text=march").json()["matches"] == 0
        for verb, body in (("claim", {}), ("complete", {"answers": {"approved": True}})):
            response = self.http(user, f"/{form}/{verb}", body)
            assert (response.status_code, reason in response.text) == (403, True)
        assert self.complete(user, form).startswith(f"PERMISSION_DENIED {reason}")
        assert self.complete("admin", form, user).startswith(f"PERMISSION_DENIED {reason}")


@contextmanager
def working(folder: Path, monkeypatch: pytest.MonkeyPatch, *, deploys: bool) -> Iterator[Client]:
    server = ServerProcess(folder / "data", "--shards", "1")
    host, _, port = server.start().rpartition(":")
    monkeypatch.setenv("LHC_API_HOST", host)
    monkeypatch.setenv("LHC_API_PORT", port)
    try:
        if deploys:
            deploy(payout)
        with (
            start_blocking_portal() as portal,
            portal.wrap_async_context_manager(portal.call(Workers, [payout])),
            Client() as client,
        ):
            yield client
    finally:
        server.kill()


@contextmanager
def secured(folder: Path) -> Iterator[Office]:
    """Everybody belongs to both departments. Afterwards, `anonymous` may run workers, but not act for others."""
    accounts = {name: account(name, "staff", *DEPARTMENTS) for name in STAFF} | {"admin": account("admin", "admins")}
    (folder / "data.log").unlink()  # it has the address of the previous dashboard
    with RealProvider(folder, accounts) as provider:
        flags = "--dashboard-client-id", provider.PUBLIC_CLIENT, "--audit-log", str(folder / "audit.log")
        server, url = start_server(folder, provider, *flags)
        try:
            provider.allow(url)
            tokens = {name: provider.tokens(name)["id_token"] for name in accounts}
            with Callers(server.address) as callers:
                rights = acls(("ACL_USER_TASK", "RUN"), name="inbox/")
                rights.MergeFrom(acls(("ACL_USER_TASK", "RUN")))
                callers.put(tokens["admin"], "group:staff", rights)
                yield Office(url, callers, tokens)
                rights = acls(("ACL_ALL_RESOURCES", "READ"), ("ACL_ALL_RESOURCES", "RUN"))
                callers.put(tokens["admin"], "anonymous", rights)
        finally:
            server.kill()


def approve(page: Any) -> None:
    page.locator("article").get_by_role("button", name="Approve and sign").click()
    page.locator(".saved").get_by_text("Yes").wait_for()


def accepted_answers(log: Path) -> list[str]:
    lines = map(json.loads, log.read_text().splitlines())
    answers = (line for line in lines if line.get("rpc") in ("ChangeInboxTask", "CompleteUserTaskRun"))
    return [line["identity"] for line in answers if line["result"] == "OK"]


def test_a_payout_needs_two_people_besides_its_requester(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """06/E-4701, E-4704, E-4707."""
    with working(tmp_path, monkeypatch, deploys=True) as client:
        runs = [client.start(payout, key, "Rita@example.com", key=key) for key in ("march", *RACES)]
        (finance, legal), *races = [[open_form(run, group).id for group in DEPARTMENTS] for run in runs]

    with secured(tmp_path) as office, chromium() as browser:
        pages = [office.sign_in(browser, user, legal if user == "bob" else finance) for user in STAFF]
        rita, ann, bob = pages
        office.require_refusal(rita, "rita", finance, "rita is excluded")
        assert office.http("ann", "?text=march").json()["matches"] == 2
        approve(ann)
        ann.goto(office.link(legal))
        office.require_refusal(ann, "ann", legal, "ann has answered")
        approve(bob)

        unanswered = []
        with ThreadPoolExecutor(2) as threads:
            for forms in races:
                refusals = threads.map(lambda form: office.complete("ann", form), forms)
                [refused] = [form for form, refusal in zip(forms, refusals, strict=True) if refusal]
                unanswered.append(refused)
        on_behalf = {"user": "bob", "answers": {"approved": True}}
        assert office.http("admin", f"/{unanswered[0]}/complete", on_behalf).status_code == 204
        bob.goto(office.link(unanswered[0]))
        bob.get_by_text("Entered by admin on behalf of bob.").wait_for()
        for page in pages:
            page.context.close()
        expected = ["ann", "bob", *["ann"] * len(RACES), "admin"]
        eventually(lambda: accepted_answers(tmp_path / "audit.log") == expected, "the log has every answer")

    with working(tmp_path, monkeypatch, deploys=False) as client:
        assert client.run("march").result(timeout=DEADLINE_SECONDS) == "paid march, approved by ann and bob"
        with pytest.raises(NotAllowed, match="known person"):
            client.user_task(unanswered[1]).complete("bob", {"approved": True})
