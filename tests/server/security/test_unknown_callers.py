"""Calls every RPC and route without credentials, and as a caller without a principal (08/P-3, E-7161).

The store was created without authentication, so `anonymous` is still an admin in it.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path

import grpc
import pytest
from google.protobuf.message import Message

from littlehorse._connection.admin import admin_pb2 as admin
from littlehorse._connection.admin import definition_owners_pb2 as owners
from littlehorse._connection.admin import task_queue_pb2 as queues
from littlehorse._connection.admin.people_pb2 import PersonName
from littlehorse._web import dashboard_routes as paths
from littlehorse._web.api.application import OPERATIONS
from littlehorse._web.dashboard.downloads import DOWNLOADS
from littlehorse._web.dashboard.views import VIEWS
from littlehorse._web.dashboard.writes import FORWARDED_RPCS
from littlehorse.model import DeletePrincipalRequest, PrincipalId, PutTaskDefRequest, RunWfRequest, ServerACLs
from littlehorse.model.service_pb2 import DESCRIPTOR
from littlehorse.workflow import Workflow
from tests.server.security.callers import ADMIN, ADMIN_SERVICE, ALL_PERMISSIONS, Callers
from tests.server.security.provider import Provider
from tests.support.driver import ServerProcess, eventually
from tests.web.dashboard.conftest import Browser

UNKNOWN = "printer"
NAME = "payroll"
"""The name of the stored workflow, task, limit and run."""
UNASKED = "severance"
"""A workflow and a run that no request names."""
SIGN_IN_RPCS = {"GetServerVersion", "Whoami", "GetCallerProfile"}
OWNERSHIP = owners.Ownership(kind="task", name=NAME, application="theirs")
# The rights for these depend on the request, so an empty one proves nothing.
REQUESTS: dict[str, Message] = {
    "ClaimDefinitions": owners.ClaimDefinitionsRequest(definitions=[OWNERSHIP]),
    "ClaimReleases": owners.ClaimReleasesRequest(releases=[owners.Release(kind="task", name=NAME, number="9")]),
    "TransferDefinition": OWNERSHIP,
    "PutLimit": admin.Limit(name=NAME, task=NAME, running=9),
    "DeleteLimit": admin.DeleteLimitRequest(name=NAME),
    "PauseTask": queues.PauseTaskRequest(task=NAME),
    "ResumeTask": queues.PauseTaskRequest(task=NAME),
    "RetryTaskNow": queues.RetryTaskNowRequest(task=NAME),
}
JSON = {"content_type": "application/json"}


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ServerProcess]:
    """A server that has stored definitions and runs before it got its provider."""
    server = ServerProcess(tmp_path_factory.mktemp("secured") / "data", "--shards", "1")
    try:
        with Callers(server.start()) as callers:
            callers.call("", "PutTaskDef", PutTaskDefRequest(name=NAME))
            callers.call("", "PutLimit", admin.Limit(name=NAME, task=NAME, running=1))
            for name in (NAME, UNASKED):
                callers.call("", "PutWfSpec", Workflow(name, lambda thread: thread.execute(NAME) and None).compile())
                callers.call("", "RunWf", RunWfRequest(wf_spec_name=name, id=name))
        eventually(lambda: "The dashboard is at" in server.log(), "the first dashboard has started")
        server.terminate()
        with Provider() as provider:
            server.arguments += provider.flags
            server.start()
            yield server
    finally:
        server.kill()


def test_every_rpc(secured: ServerProcess) -> None:
    methods = [*DESCRIPTOR.services_by_name["LittleHorse"].methods, *ADMIN_SERVICE.methods]
    assert len(methods) > 150
    with Callers(secured.address) as callers:

        def codes(caller: str | None) -> Iterator[tuple[str, str]]:
            for method in methods:
                rpc = f"lhadmin.Admin/{method.name}" if method.name in ADMIN_SERVICE.methods_by_name else method.name
                yield method.name, callers.code(caller, rpc, request=REQUESTS.get(method.name))

        assert {code for _, code in codes(None)} == {code for _, code in codes("anonymous")} == {"UNAUTHENTICATED"}
        answered = {rpc: code for rpc, code in codes(UNKNOWN) if code != "PERMISSION_DENIED"}
        assert answered == dict.fromkeys((*SIGN_IN_RPCS, "RecordSignIn"), "OK")
        assert not callers.call(ADMIN, "GetPerson", PersonName(name=UNKNOWN)).HasField("sign_in"), (
            "it has left no record"
        )
        assert callers.code(ADMIN, "SearchWfSpec") == "OK"


VIEWS_OF_OWN_RIGHTS = ("release", "me", "tenants", "saved-views", "definitions")
"""The views that leave out what a caller may not read, instead of refusing. They are empty for an unknown one."""


def routes() -> Iterator[tuple[str, str]]:
    """Yields the methods and paths of the dashboard and the HTTP API, with the names of stored objects."""
    for operation in OPERATIONS:
        yield operation.method, "/v1" + re.sub(r"\{[^}]*\}", NAME, operation.path)
    for query in ("", f"?id={NAME}", f"?name={NAME}", f"?workflow={NAME}"):
        yield "GET", paths.PROGRESS + query
        yield from (("GET", f"{paths.VIEWS}{name}{query}") for name in VIEWS)
        yield from (("GET", f"{paths.DOWNLOADS}{name}{query}") for name in DOWNLOADS)
    yield from (("POST", f"{prefix}{rpc}") for prefix in (paths.WRITES, paths.FORMS) for rpc in FORWARDED_RPCS)


def test_every_route(secured: ServerProcess) -> None:
    url = eventually(lambda: re.findall(r"The dashboard is at (\S+)", secured.log())[1:], "the log names it")[0]
    browser, own = Browser(url), JSON | {"origin": url.removesuffix("/"), "x_littlehorse_dashboard": "1"}

    def answered(token: str | None) -> set[str]:
        """Returns the paths that do not refuse. No response may name what the caller has not asked for."""
        headers = dict(own)
        if token is not None:
            login = browser.request("POST", paths.LOGIN, json.dumps({"place": url, "token": token}).encode(), **own)
            headers |= {"cookie": login.headers["set-cookie"].partition(";")[0], "authorization": f"Bearer {token}"}
        found = set()
        for method, path in routes():
            if token == ADMIN and (method != "GET" or "?" in path or path.startswith("/v1/runs/")):
                continue  # these would change something, or wait for the run
            response = browser.request(method, path, None if method == "GET" else b"{}", **headers)
            assert token == ADMIN or UNASKED.encode() not in response.body, path
            if response.status < 400:
                found.add(path.partition("?")[0])
        return found

    assert answered(None) == {"/api/view/release"}, "the release of the pages, which asks no server"
    assert answered(UNKNOWN) == {"/v1/openapi.json", *(paths.VIEWS + name for name in VIEWS_OF_OWN_RIGHTS)}
    assert {"/api/view/workflows", "/v1/runs"} < answered(ADMIN)


def test_a_restart_restores_the_named_admin(tmp_path: Path, provider: Provider) -> None:
    """A server without any admin says what it needs, and each start restores the admin that it names."""
    server = ServerProcess(tmp_path / "data", "--shards", "1", *provider.flags, "--admin", "")
    with pytest.raises(AssertionError, match="Name the first admin with --admin"):
        server.start()
    server.arguments = ("--shards", "1", *provider.flags)
    try:
        with Callers(server.start()) as callers:
            with pytest.raises(grpc.RpcError, match="is the last Admin"):
                callers.put(ADMIN, ADMIN, ServerACLs())
            callers.put(ADMIN, "leaver", ALL_PERMISSIONS)
            callers.call("leaver", "DeletePrincipal", DeletePrincipalRequest(id=PrincipalId(id=ADMIN)))
            assert callers.code(ADMIN, "SearchWfSpec") == "PERMISSION_DENIED"
        server.terminate()
        with Callers(server.start()) as callers:
            assert callers.code(ADMIN, "SearchWfSpec") == "OK"
    finally:
        server.kill()
