"""The HTTP API, inbound webhooks and the dashboard, served in the test's process."""

from __future__ import annotations

import json
import uuid
from contextlib import closing
from datetime import UTC, datetime
from functools import cached_property
from pathlib import Path
from urllib.parse import quote

import grpc
import httpx
import standardwebhooks
from google.protobuf.json_format import MessageToDict

from littlehorse._text.run_ids import run_id_of
from littlehorse._web.dashboard.pages import DashboardApi, Viewer
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.server_client import ServerClient, ServerTarget
from littlehorse._web.in_process import serve_with
from littlehorse._web.settings.process import WebSettings
from tests.conformance.program.ledger import fields_in_json
from tests.conformance.releases import Release
from tests.conformance.samples import Fields, Sample
from tests.conformance.ways.command_line import text_of
from tests.conformance.ways.interface import (
    EVENT,
    REQUEST,
    USER,
    YEARLY,
    Access,
    Address,
    Interface,
    Refused,
    answers_in_json,
)
from tests.web.api.conftest import client_of

_WEBHOOK_SECRET = "whsec_b2xkIHNlY3JldCBvZiB0aGUgc2hvcA=="


def _target(access: Access) -> ServerTarget:
    return ServerTarget(access.address, access.certificate, tenant=access.tenant)


def _serve(interface: Interface, webhooks: Path | None = None) -> httpx.Client:
    settings = WebSettings(_target(interface.access), "127.0.0.1:0", inbound_webhooks=webhooks)
    web = interface.stack.enter_context(closing(serve_with(settings)))
    return interface.stack.enter_context(client_of(web.url))


def _content(response: httpx.Response) -> dict:
    assert response.status_code != httpx.codes.INTERNAL_SERVER_ERROR, response.text
    if not response.is_success:
        raise Refused(f"{response.status_code}: {response.json()['detail']}")
    return response.json() if response.content else {}


def _name(run: Address) -> str:
    return run.id if run.key is None else "key:" + quote(run.key, safe="")


class Http(Interface):
    """A service in another language."""

    checks_mistakes = True

    @cached_property
    def _api(self) -> httpx.Client:
        api = _serve(self)
        if self.access.principal:
            api.headers["Authorization"] = f"Bearer {self.access.principal}"
        return api

    def _call(self, route: str, body: object = None, query: dict[str, str] | None = None, **parts: str) -> dict:
        method, path = route.format(workflow=self.target.workflow, **parts).split(" ")
        return _content(self._api.request(method, path, json=body, params=query))

    def start(self, key: str, claim: Sample) -> Address:
        started = self._call("POST /workflows/{workflow}/runs", self.target.inputs(claim.json()), {"key": key})
        return Address(started["run"], key)

    def schedule(self, key: str, claim: Sample) -> Address:
        body = {"workflow": self.target.workflow, "cron": YEARLY, "inputs": self.target.inputs(claim.json())}
        self._call("PUT /schedules/{schedule}", body, schedule=key)
        started = self._call("POST /schedules/{schedule}/runs", {}, schedule=key)
        self._call("DELETE /schedules/{schedule}", schedule=key)
        return Address(started["run"])

    def _send(self, run: Address, event: str, content: object) -> None:
        self._call("POST /runs/{run}/events/{event}", {"content": content}, run=_name(run), event=event)

    def send_event(self, run: Address, claim: Sample) -> None:
        self._send(run, EVENT, claim.json())

    def send_keyed_event(self, key: str, claim: Sample) -> None:
        self._call("POST /events/{event}", {"key": key, "content": claim.json()}, event=EVENT)

    def request(self, run: Address, claim: Sample) -> None:
        self._send(run, f"request-{REQUEST}", {"id": "1", "content": claim.json()})

    def answer(self, user_task: str, claim: Sample | None) -> None:
        run, _, task = user_task.partition("/")
        body = {"user": USER, "answers": answers_in_json(claim)}
        self._call("POST /user-tasks/{run}/{task}/complete", body, run=run, task=task)

    def read(self, run: Address, release: Release) -> Fields:
        return fields_in_json(self._call("GET /runs/{run}", run=_name(run))["result"])

    def search(self, path: str, value: object) -> set[str]:
        parameter = f"var.{path}:is" if value is None else f"var.{path}"
        page = self._call("GET /workflows/{workflow}/runs", query={parameter: text_of(value)})
        return {row["run"] for row in page["runs"]}


class Webhook(Interface):
    """A provider that signs its deliveries. Unknown fields are dropped, so it makes no mistakes."""

    @cached_property
    def _api(self) -> httpx.Client:
        inputs = ", ".join(f'{name} = "/{name}"' for name in self.target.inputs(None))
        lines = [
            "[claims]",
            'provider = "standard"',
            'secret_file = "secret"',
            'token_file = "token"' if self.access.principal else "",
            "rules = [",
            f'{{ when = {{ "/type" = "start" }}, start = "{self.target.workflow}", inputs = {{ {inputs} }} }},',
            f'{{ when = {{ "/type" = "event" }}, event = "{EVENT}", key = "/key", content = "/content" }},',
            "]",
        ]
        (self.folder / "secret").write_text(_WEBHOOK_SECRET)
        (self.folder / "token").write_text(self.access.principal)
        (self.folder / "webhooks.toml").write_text("\n".join(lines))
        return _serve(self, self.folder / "webhooks.toml")

    def _deliver(self, payload: dict[str, object]) -> dict:
        """Delivers a payload twice, as a provider may."""
        body, delivery, now = json.dumps(payload), uuid.uuid4().hex, datetime.now(UTC)
        headers = {
            "webhook-id": delivery,
            "webhook-timestamp": str(int(now.timestamp())),
            "webhook-signature": standardwebhooks.Webhook(_WEBHOOK_SECRET).sign(delivery, now, body),
        }
        method, path = "POST /webhooks/{webhook}".format(webhook="claims").split(" ")
        first, _ = (_content(self._api.request(method, path, content=body, headers=headers)) for _ in range(2))
        return first

    def start(self, key: str, claim: Sample) -> Address:
        return Address(self._deliver({"type": "start", **self.target.inputs(claim.json())})["run"])

    def send_keyed_event(self, key: str, claim: Sample) -> None:
        self._deliver({"type": "event", "key": key, "content": claim.json()})


class Dashboard(Interface):
    """A person in a browser, who enters each record as JSON. The requests are those that the pages send."""

    checks_mistakes = True

    @cached_property
    def _viewer(self) -> Viewer:
        token = (lambda: self.access.principal) if self.access.principal else None
        return Viewer(self.stack.enter_context(closing(ServerClient(_target(self.access), token))), USER)

    def _view(self, name: str, fields: dict[str, str]) -> dict:
        try:
            response = DashboardApi().view(self._viewer, name, {key: [text] for key, text in fields.items()}, None)
        except (RequestError, grpc.RpcError) as error:
            raise _refusal(error) from error
        return json.loads(response.body)

    def _submit(self, rpc: str, request: dict[str, object], values: dict[str, object]) -> dict:
        texts = {name: None if value is None else text_of(value) for name, value in values.items()}
        body = json.dumps({"request": request, "texts": texts}).encode()
        try:
            response = DashboardApi().write(self._viewer, rpc, body, "127.0.0.1", is_form=True)
        except (RequestError, grpc.RpcError) as error:
            raise _refusal(error) from error
        return json.loads(response.body)

    def start(self, key: str, claim: Sample) -> Address:
        started = self._submit("RunWf", {"wfSpecName": self.target.workflow}, self.target.inputs(claim.json()))
        return Address(started["id"]["id"])

    def schedule(self, key: str, claim: Sample) -> Address:
        request = {"id": key, "cron": YEARLY, "target": {"wfSpecName": self.target.workflow}}
        self._submit("ChangeSchedule", request, self.target.inputs(claim.json()))
        started = self._submit("ChangeSchedule", {"id": key, "run_id": ""}, {})
        deletion = json.dumps({"id": {"id": key}}).encode()
        DashboardApi().write(self._viewer, "DeleteScheduledWfRun", deletion, "127.0.0.1")
        return Address(started["wf_run_id"]["id"])

    def send_event(self, run: Address, claim: Sample) -> None:
        request = {"wfRunId": MessageToDict(run_id_of(run.id)), "externalEventDefId": {"name": EVENT}}
        self._submit("PutExternalEvent", request, {"content": claim.json()})

    def send_keyed_event(self, key: str, claim: Sample) -> None:
        request = {"key": key, "externalEventDefId": {"name": EVENT}}
        self._submit("PutCorrelatedEvent", request, {"content": claim.json()})

    def answer(self, user_task: str, claim: Sample | None) -> None:
        run, _, task = user_task.partition("/")
        self._view("piece-of-work", {"run": run, "task": task, "user": USER})
        answers = answers_in_json(None) if claim is None else claim.json()
        task_id = {"wfRunId": MessageToDict(run_id_of(run)), "userTaskGuid": task}
        self._submit("CompleteUserTaskRun", {"userTaskRunId": task_id, "userId": USER}, answers)

    def correct(self, run: Address, claim: Sample) -> None:
        request = {"wfRunId": MessageToDict(run_id_of(run.id)), "name": "claim"}
        self._submit("SetVariable", request, {"claim": claim.json()})

    def read(self, run: Address, release: Release) -> Fields:
        return fields_in_json(json.loads(self._view("run", {"id": run.id})["result"]["text"]))

    def search(self, path: str, value: object) -> set[str]:
        page = self._view("runs", {"workflow": self.target.workflow, f"var.{path}": text_of(value)})
        return {row["id"] for row in page["rows"]}


def _refusal(error: RequestError | grpc.RpcError) -> Refused:
    return Refused(error.details() if isinstance(error, grpc.RpcError) else str(error))
