"""A bank whose server runs in the test's process, so that the test moves its clock and steps its jobs."""

from __future__ import annotations

import itertools
import os
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from datetime import timedelta
from pathlib import Path
from typing import Any
from unittest import mock

import grpc
from anyio.from_thread import start_blocking_portal
from google.protobuf.duration_pb2 import Duration
from google.protobuf.empty_pb2 import Empty

from littlehorse._connection.admin.admin_pb2 import (
    ChangeInboxTaskRequest,
    DeleteNotificationChannelRequest,
    InboxTask,
    PutNotificationChannelRequest,
    SearchInboxRequest,
)
from littlehorse._connection.admin.people_pb2 import Absence, Person, PersonName, PutPersonRequest, RecordSignInRequest
from littlehorse._server import server as server_module
from littlehorse._server.definitions import CLUSTER_SCOPE, Kind
from littlehorse._server.notifications import notifier
from littlehorse._server.notifications.people.courier import Courier
from littlehorse._server.search.people import survey
from littlehorse._server.services import Services
from littlehorse._server.settings.config import from_arguments
from littlehorse._text.run_ids import run_id_of, run_name
from littlehorse.client import Client
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.model import PutTenantRequest, RunWfRequest, ServerACLs, UserTaskRunId, VariableValue
from littlehorse.utils import to_variable_value
from littlehorse.worker import Workers
from tests.server.people import loans
from tests.server.people.post import Mail, Post, post_office
from tests.server.security.callers import ADMIN, Callers, acls
from tests.server.security.certificates import Authority
from tests.server.security.provider import Provider
from tests.support.driver import eventually

HOUR_MS = 3_600_000
DASHBOARD = "https://lh.example.com/"
_YEARS_SECONDS = 5 * 365 * 86_400


class Site:
    """The server, which has TLS because workers send their token over nothing else."""

    def __init__(self, folder: Path, provider: Provider, post: Post) -> None:
        self.folder, self.provider, self.post = folder, provider, post
        self.authority = Authority(folder / "tls")
        certificate, key = self.authority.issue("server", "server")
        self._flags = ["--data-dir", str(folder / "data"), "--shards", "2", "--health", "off", "--dashboard", "off"]
        self._flags += ["--tls-cert", str(certificate), "--tls-key", str(key), "--movable-clock", *provider.flags]
        self._flags += ["--audit-log", str(folder / "audit.log")]
        self.address = "127.0.0.1:0"
        self.token(ADMIN, client_id=ADMIN, scope="lh")
        self.start()

    def token(self, token: str, **claims: Any) -> str:
        """Makes a token valid, however far the clock moves."""
        self.provider.token_info[token] = {"active": True, "exp": int(time.time()) + _YEARS_SECONDS, **claims}
        return token

    def start(self) -> None:
        """Starts the server without the jobs that send messages, and creates these for the test."""
        create_jobs = server_module.create_jobs  # type: ignore[attr-defined]

        def other_jobs(services: Services, *arguments: Any) -> Any:
            self.services, self.courier, self.notifier = services, Courier(services), arguments[1]
            return [job for job in create_jobs(services, *arguments) if job._name not in ("people", "notifications")]

        with mock.patch.object(server_module, "create_jobs", other_jobs):
            self._server = server_module.Server(from_arguments([*self._flags, "--listen", self.address], "lh"))
            self.address = self._server.start()
        credentials = grpc.ssl_channel_credentials(self.authority.certificate.read_bytes())
        self._clock = grpc.secure_channel(self.address, credentials)
        self.callers = Callers(self.address, credentials)

    def stop(self) -> None:
        """Stops the server. Outcomes of deliveries that the jobs have not recorded are lost."""
        self._clock.close()
        self.callers.__exit__(None, None, None)
        self._server.stop()

    def skip(self, **duration: float) -> None:
        """Moves the clock."""
        self.callers.call(ADMIN, "Whoami", Empty())  # the clock accepts only a token that the server has cached
        request = Duration()
        request.FromTimedelta(timedelta(**duration))
        call: Any = self._clock.unary_unary("/littlehorse.testing.Clock/Skip", Duration.SerializeToString)
        call(request, metadata=[("authorization", f"Bearer {ADMIN}")], timeout=60)

    def flush(self) -> None:
        """Lets the jobs see all changes."""
        for shard in range(len(self.services.stores)):
            self.services.engine.flush(shard)

    def deliver(self) -> None:
        """Steps both jobs until they have sent all that is due."""
        self.flush()
        while self.courier.step() == 0:
            pass
        self.notifier.step()
        while self.notifier._loop.is_sending:
            self.notifier._loop.wait(1)
            self.notifier.step()


@contextmanager
def open_site(folder: Path) -> Iterator[Site]:
    """Starts the server. The group `staff` has the right `inbox`, and `applicants` may start any workflow."""
    with (
        Provider() as provider,
        post_office() as post,
        mock.patch.object(survey, "COST_FACTOR", 0),
        mock.patch.multiple(notifier, SEARCH_SECONDS=0, COST_FACTOR=0),
    ):
        site = Site(folder, provider, post)
        try:
            site.callers.put(ADMIN, "anonymous", ServerACLs())
            site.callers.put(ADMIN, "group:staff", acls(("ACL_USER_TASK", "RUN"), name="inbox/"))
            site.callers.put(ADMIN, "group:applicants", acls(("ACL_WORKFLOW", "RUN"), prefix="requester/"))
            yield site
        finally:
            site.stop()


class Bank:
    """A tenant of its own with workers, and a channel that tells people. Its names of people are new."""

    _numbers = itertools.count()

    def __init__(self, site: Site, stack: ExitStack, workflows: Sequence[Any] = loans.ALL) -> None:
        self._workflows = workflows
        self.site, self.post, self._number = site, site.post, next(self._numbers)
        self.tenant = f"bank-{self._number}"
        site.callers.call(ADMIN, "PutTenant", PutTenantRequest(id=self.tenant))
        host, _, port = site.address.rpartition(":")
        self.settings = {
            "LHC_API_HOST": host, "LHC_API_PORT": port, "LHC_API_PROTOCOL": "TLS", "LHC_TENANT_ID": self.tenant,
            "LHC_CA_CERT": str(site.authority.certificate), "LHC_OAUTH_ACCESS_TOKEN_URL": f"{site.provider.url}/token",
            "LHC_OAUTH_CLIENT_ID": ADMIN, "LHC_OAUTH_CLIENT_SECRET": "secret",
        }  # fmt: skip
        with mock.patch.dict(os.environ, self.settings):
            self._config = LHConfig()
        deploy(*workflows, config=self._config)
        self._running = stack.enter_context(ExitStack())
        self._connect()
        self._signed_in: set[str] = set()
        stack.callback(self._forget_people)
        self.operators = self.name("operators")
        self.put_channel()
        stack.callback(self.call, ADMIN, "DeleteNotificationChannel", DeleteNotificationChannelRequest(name="staff"))
        site.deliver()
        self.post.mails.clear()

    def _connect(self) -> None:
        self.client = self._running.enter_context(Client(self._config))
        portal = self._running.enter_context(start_blocking_portal())
        workers = portal.call(lambda: Workers(self._workflows, config=self._config))
        self._running.enter_context(portal.wrap_async_context_manager(workers))

    def _forget_people(self) -> None:
        """Deletes the sign-ins, which all tenants share."""
        for name in self._signed_in:
            if self.site.services.definitions.get(Kind.SIGN_IN, CLUSTER_SCOPE, name):
                self.call(ADMIN, "DeletePerson", PersonName(name=name))

    def restart(self) -> None:
        """Stops the workers and the server, and starts them again."""
        self._running.close()
        self.site.stop()
        self.site.start()
        self._connect()

    @property
    def now_ms(self) -> int:
        """The server's time."""
        return self.site.services.clock_ms()

    def name(self, word: str) -> str:
        """Returns a name that no other test uses."""
        return f"{word}{self._number}"

    def call(self, caller: str, rpc: str, request: Any) -> Any:
        """Calls an RPC in the tenant. The token of a person is that person's name."""
        return self.site.callers.call(caller, rpc, request, self.tenant)

    def put_channel(self, **settings: Any) -> None:
        """Stores the channel."""
        defaults = {"target": f"{self.operators}@example.com", "smtp": self.post.url, "topics": ["people"]}
        request = PutNotificationChannelRequest(name="staff", dashboard=DASHBOARD, **defaults | settings)
        self.call(ADMIN, "PutNotificationChannel", request)

    def sign_in(self, word: str, *groups: str, role: str = "staff", **claims: Any) -> str:
        """Signs a person in, and returns the name."""
        name = self.name(word)
        own = {"username": name, "sub": f"id-{name}", "email": f"{name}@example.com", "groups": [role, *groups]}
        self._signed_in.add(name)
        self.site.token(name, scope="openid", client_id="dashboard", **own | claims)
        self.call(name, "RecordSignIn", RecordSignInRequest())
        return name

    def put(self, caller: str, **fields: Any) -> Person:
        """Calls PutPerson."""
        person: Person = self.call(caller, "PutPerson", PutPersonRequest(**fields))
        return person

    def leave(self, name: str, deputy: str = "", hours: float = 24, after_hours: float = 0) -> Person:
        """Enters the absence of a person, as that person."""
        from_ms = self.now_ms + int(after_hours * HOUR_MS)
        return self.put(name, absence=Absence(from_ms=from_ms, until_ms=from_ms + int(hours * HOUR_MS), deputy=deputy))

    def start(self, workflow: Any, *inputs: Any) -> str:
        """Starts a run, and returns its first form as RUN/TASK."""
        return self.open_forms(self.client.start(workflow, *inputs).id)[0]

    def request(self, caller: str, workflow: str, *, waits: bool = True, **inputs: Any) -> str:
        """Starts a run as a person. Returns its first form, or without `waits` its id."""
        variables = {name: to_variable_value(value) for name, value in inputs.items()}
        run: str = self.call(caller, "RunWf", RunWfRequest(wf_spec_name=workflow, variables=variables)).id.id
        return self.open_forms(run)[0] if waits else run

    def open_forms(self, run: str, count: int = 1) -> list[str]:
        """Waits until a run has so many open forms."""

        def found() -> list[str]:
            forms = [form.id for form in self.client.run(run.partition("/")[0]).user_tasks() if form.is_open]
            return sorted(forms) if len(forms) == count else []

        return eventually(found, "the forms open")

    def get(self, caller: str, form: str) -> InboxTask:
        """Calls GetInboxTask."""
        found: InboxTask = self.call(caller, "GetInboxTask", id_of(form))
        return found

    def inbox(self, caller: str) -> list[str]:
        """Returns the forms that a person has to do."""
        ids = (it.task.id for it in self.call(caller, "SearchInbox", SearchInboxRequest(limit=200)).tasks)
        return sorted(f"{run_name(id.wf_run_id)}/{id.user_task_guid}" for id in ids)

    def change(self, caller: str, form: str, action: str = "COMPLETE", **fields: Any) -> None:
        """Calls ChangeInboxTask. An answer approves."""
        results = {"approved": VariableValue(bool=True)}
        self.call(
            caller,
            "ChangeInboxTask",
            ChangeInboxTaskRequest(id=id_of(form), action=action, **{"results": results} | fields),
        )

    def mails(self, **duration: float) -> list[Mail]:
        """Lets a time pass, by default two minutes, and returns the e-mails that are sent then."""
        before = len(self.post.mails)
        self.site.skip(**duration or {"minutes": 2})
        self.site.deliver()
        return sorted(self.post.mails[before:])

    def reports(self) -> str:
        """Returns what the operators have been told, once problems have lasted long enough."""
        self.mails()
        self.mails()
        return "\n".join(mail.text for mail in self.post.to(self.operators))


def id_of(form: str) -> UserTaskRunId:
    """Parses RUN/TASK."""
    run, _, guid = form.partition("/")
    return UserTaskRunId(wf_run_id=run_id_of(run), user_task_guid=guid)


def summaries(mails: list[Mail]) -> list[tuple[str, str]]:
    """Returns the name in the address, and the subject."""
    return [(mail.to.partition("@")[0], mail.subject) for mail in mails]
