"""A server that authenticates people by their tokens, with workers and a client for each name."""

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import grpc
import pytest
from anyio.from_thread import start_blocking_portal

from littlehorse._cli.main import main
from littlehorse._connection.admin.admin_pb2 import InboxTask
from littlehorse._text.run_ids import run_id_of
from littlehorse.client import Client, UserTask
from littlehorse.durable import deploy
from littlehorse.model import UserTaskRunId
from littlehorse.worker import Workers
from tests.server.security.callers import Callers
from tests.server.security.certificates import Authority
from tests.server.security.provider import HOUR, Provider
from tests.support.driver import ServerProcess

ISSUER = "https://login.example"


class Staff:
    """The callers of a server. A name without a principal has all rights, and its own subject by default."""

    def __init__(self, provider: Provider, callers: Callers, patch: pytest.MonkeyPatch, stack: ExitStack) -> None:
        self._provider = provider
        self._callers = callers
        self._patch = patch
        self._stack = stack
        self._clients: dict[str, Client] = {}

    def register(self, name: str, subject: str, issuer: str = ISSUER) -> None:
        """Gives a name to an account."""
        self._provider.token_info[name] = {
            "active": True,
            "token_type": "Bearer",
            "scope": "openid",
            "client_id": "portal",
            "exp": int(time.time()) + HOUR,
            "username": name,
            "iss": issuer,
            "sub": subject,
            "groups": ["admins"],
        }

    def sign_in(self, name: str) -> None:
        """Makes this name that of new clients and workers, and of `lh`."""
        if name not in self._provider.token_info:
            self.register(name, f"subject-of-{name}")
        self._patch.setenv("LHC_OAUTH_CLIENT_ID", name)

    def client(self, name: str) -> Client:
        """Returns the client of a name."""
        if name not in self._clients:
            self.sign_in(name)
            self._clients[name] = self._stack.enter_context(Client())
        return self._clients[name]

    def lh(self, name: str, *words: str) -> int:
        """Executes a command, and returns its exit status."""
        self.sign_in(name)
        return main(list(words))

    def call(self, name: str, rpc: str, request: Any) -> Any:
        """Calls an RPC."""
        self.sign_in(name)
        return self._callers.call(name, rpc, request)

    def code(self, name: str, rpc: str, request: Any) -> str:
        """Returns the status of a call, which may be a poll."""
        self.sign_in(name)
        return self._callers.code(name, rpc, request=request)

    def answer(self, name: str, form: UserTask, answer: object, user: str = "") -> None:
        """Completes a form, possibly on behalf of another user."""
        self.client(name).user_task(form.id).complete(user or name, answer)

    def shown(self, name: str, form: UserTask) -> InboxTask:
        """Returns a form as the inbox gets it."""
        run, _, guid = form.id.partition("/")
        task: InboxTask = self.call(name, "GetInboxTask", UserTaskRunId(wf_run_id=run_id_of(run), user_task_guid=guid))
        return task


@contextmanager
def staff_of(folder: Path, *workflows: Any) -> Iterator[Staff]:
    """Deploys and serves workflows. Workers send tokens only over TLS."""
    authority = Authority(folder / "tls")
    certificate, key = authority.issue("server", "server")
    with ExitStack() as stack:
        provider = stack.enter_context(Provider())
        flags = "--tls-cert", str(certificate), "--tls-key", str(key), "--audit-log", str(folder / "audit.log")
        server = ServerProcess(folder / "data", "--shards", "2", *flags, *provider.flags, "--admin", "group:admins")
        stack.callback(server.kill)
        address = server.start()
        host, _, port = address.rpartition(":")
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        settings = {
            "API_HOST": host,
            "API_PORT": port,
            "API_PROTOCOL": "TLS",
            "CA_CERT": str(authority.certificate),
            "OAUTH_CLIENT_SECRET": "secret",
            "OAUTH_ACCESS_TOKEN_URL": f"{provider.url}/token",
        }
        for name, value in settings.items():
            patch.setenv(f"LHC_{name}", value)
        credentials = grpc.ssl_channel_credentials(authority.certificate.read_bytes())
        staff = Staff(provider, stack.enter_context(Callers(address, credentials)), patch, stack)
        staff.sign_in("worker")
        deploy(*workflows)
        portal = stack.enter_context(start_blocking_portal())
        stack.enter_context(portal.wrap_async_context_manager(portal.call(Workers, list(workflows))))
        yield staff
