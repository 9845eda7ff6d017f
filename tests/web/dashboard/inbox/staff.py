"""Clerks who use the dashboard's API as their pages do, on a server with Python workflows."""

from __future__ import annotations

import base64
import itertools
import json
import os
import re
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any
from unittest import mock
from urllib.parse import urlencode

import grpc
from anyio.from_thread import start_blocking_portal

from littlehorse.client import Client, UserTask
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.worker import Workers
from tests.server.security.callers import ADMIN, Callers, acls
from tests.server.security.certificates import Authority
from tests.server.security.provider import Provider
from tests.support.driver import ServerProcess, eventually
from tests.web.dashboard.conftest import Browser, Response
from tests.web.dashboard.inbox import invoices

PDF = b"%PDF-1.7\n" + bytes(range(256)) * 40
_numbers = itertools.count()


def encoded(data: bytes) -> str:
    """Returns a file as the page sends it."""
    return base64.b64encode(data).decode()


def new_group() -> str:
    """Returns a group without tasks."""
    return f"finance-{next(_numbers)}"


class Company:
    """The server with its dashboard and its workers, and a client with all rights."""

    def __init__(self, url: str, provider: Provider, settings: dict[str, str], folder: Path) -> None:
        self.url = url
        self.settings = settings
        self.folder = folder
        self._provider = provider
        with mock.patch.dict(os.environ, settings):
            self._config = LHConfig()
        deploy(*invoices.ALL, config=self._config)
        self.client = Client(self._config)
        self._workers = ExitStack()

    def start_workers(self) -> None:
        """Serves the workflows from a thread."""
        portal = self._workers.enter_context(start_blocking_portal())
        workers = portal.call(lambda: Workers(invoices.ALL, config=self._config))
        self._workers.enter_context(portal.wrap_async_context_manager(workers))

    def stop_workers(self) -> None:
        """Waits until they have stopped."""
        self._workers.close()

    @contextmanager
    def without_workers(self) -> Iterator[None]:
        """Lets no workflow continue during the block."""
        self.stop_workers()
        try:
            yield
        finally:
            self.start_workers()

    def clerk(self, name: str, *groups: str) -> Clerk:
        """Logs in a person who has only the right `inbox`."""
        return Clerk(self.url, self.token(name, *groups))

    def token(self, name: str, *groups: str) -> str:
        """Returns a token of such a person. A client with this text as its id gets the same token."""
        token = f"staff-{next(_numbers)}"
        self._provider.token_info[token] = {
            "active": True, "scope": "openid", "client_id": "dashboard", "exp": int(time.time()) + 3600,
            "username": name, "groups": ["staff", *groups],
        }  # fmt: skip
        return token

    def expired_token(self) -> str:
        """Returns a token that the provider refuses."""
        self._provider.token_info["expired"] = {"active": False}
        return "expired"


@contextmanager
def open_company(folder: Path) -> Iterator[Company]:
    """Starts the server and its workers. It has TLS, because workers send their token over nothing else."""
    authority = Authority(folder / "tls")
    certificate, key = authority.issue("server", "server")
    with ExitStack() as stack:
        provider = stack.enter_context(Provider())
        flags = "--shards", "1", "--health", "off", "--tls-cert", str(certificate), "--tls-key", str(key)
        server = ServerProcess(folder / "data", *flags, *provider.flags)
        stack.callback(server.kill)
        host, _, port = server.start().rpartition(":")
        url = eventually(lambda: re.search(r"The dashboard is at (\S+)", server.log()), "the log names it")[1]
        with Callers(server.address, grpc.ssl_channel_credentials(authority.certificate.read_bytes())) as callers:
            callers.lock()
            callers.put(ADMIN, "group:staff", acls(("ACL_USER_TASK", "RUN"), name="inbox/"))
        settings = {
            "LHC_API_HOST": host, "LHC_API_PORT": port, "LHC_API_PROTOCOL": "TLS",
            "LHC_CA_CERT": str(authority.certificate), "LHC_OAUTH_ACCESS_TOKEN_URL": f"{provider.url}/token",
            "LHC_OAUTH_CLIENT_ID": ADMIN, "LHC_OAUTH_CLIENT_SECRET": "secret",
        }  # fmt: skip
        company = Company(url, provider, settings, folder)
        stack.callback(company.client.close)
        stack.callback(company.stop_workers)
        company.start_workers()
        yield company


class Clerk:
    """The session of a person."""

    def __init__(self, url: str, token: str) -> None:
        self._browser = Browser(url)
        self.cookie = ""
        self.cookie = self.post("login", {"token": token, "place": url}).headers["set-cookie"].partition(";")[0]

    def get(self, path: str, **fields: str) -> Response:
        """Reads from the API. The number gets past the cache of responses."""
        query = urlencode({"attempt": next(_numbers), **fields})
        return self._browser.request("GET", f"/api/{path}?{query}", cookie=self.cookie)

    def post(self, path: str, content: object) -> Response:
        """Sends a change."""
        headers = {"origin": f"http://{self._browser.host}", "content_type": "application/json", "cookie": self.cookie}
        body = json.dumps(content).encode()
        return self._browser.request("POST", f"/api/{path}", body, x_littlehorse_dashboard="1", **headers)

    def tasks(self, name: str, text: str = "") -> list[Any]:
        """Returns the cards of a list."""
        cards: list[Any] = self.get("view/inbox", list=name, text=text).json[name]
        return cards

    def open(self, task: UserTask) -> Response:
        """Loads the form of a task."""
        return self.get("view/piece-of-work", **fields_of(task))

    def download(self, task: UserTask, field: str) -> Response:
        """Follows the link to a file."""
        return self.get("download/form-file", **fields_of(task), field=field)

    def answer(self, task: UserTask, texts: dict[str, str | None], rpc: str = "CompleteUserTaskRun") -> Response:
        """Submits the changed fields of a form."""
        return self.post(f"form/{rpc}", {"request": {"userTaskRunId": _message_of(task)}, "texts": texts})

    def change(self, task: UserTask, action: str, **fields: str) -> Response:
        """Presses another button."""
        return self.post("rpc/ChangeInboxTask", {"id": _message_of(task), "action": action, **fields})


def fields_of(task: UserTask) -> dict[str, str]:
    """Returns the parameters that name a task."""
    run, _, guid = task.id.partition("/")
    return {"run": run, "task": guid}


def _message_of(task: UserTask) -> object:
    fields = fields_of(task)
    return {"wfRunId": {"id": fields["run"]}, "userTaskGuid": fields["task"]}
