"""The server sees the caller's token, tenant and trace context, and its refusals keep their meaning."""

from collections.abc import Iterator
from pathlib import Path

import grpc
import httpx
import pytest

from littlehorse.model import PutQuotaRequest, PutTenantRequest, TenantId, WfRun, WfRunId, WfSpec, WfSpecId
from littlehorse.workflow import Workflow
from tests.cli.conftest import CannedServer, canned
from tests.server.security.callers import ADMIN, Callers, acls
from tests.server.security.provider import Provider
from tests.support.driver import ServerProcess, eventually
from tests.web.api.conftest import ok, problem, serving
from tests.web.api.test_webhooks import GITHUB_SECRET, from_github

__all__ = ["canned"]

START = "/workflows/order/runs"
STARTING = ("ACL_WORKFLOW", "READ"), ("ACL_WORKFLOW", "RUN")
STARTER = acls(*STARTING)


def as_caller(name: str, tenant: str = "acme") -> dict[str, str]:
    """Returns the headers of a caller."""
    return {"Authorization": f"Bearer {name}", "Tenant-Id": tenant}


@pytest.fixture(scope="module")
def locked(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[ServerProcess, Callers, Provider]]:
    """A server that checks tokens. The tenant `acme` has the workflow `order`, which `shop` and `orders` may start."""
    with Provider() as provider:
        server = ServerProcess(tmp_path_factory.mktemp("locked") / "data", "--shards", "1", *provider.flags)
        try:
            with Callers(server.start()) as callers:
                callers.lock()
                for tenant in ("acme", "limited"):
                    callers.call(ADMIN, "PutTenant", PutTenantRequest(id=tenant))
                    callers.call(ADMIN, "PutWfSpec", Workflow("order", lambda thread: None).compile(), tenant)
                callers.put(ADMIN, "shop", acls(), acme=STARTER, limited=STARTER)
                callers.put(ADMIN, "orders", acls(), acme=acls(*STARTING, name="order"))
                callers.put(ADMIN, "reader", acls(), acme=acls(("ACL_WORKFLOW", "READ")))
                yield server, callers, provider
        finally:
            server.kill()


def test_rights_and_tenants_apply(locked: tuple[ServerProcess, Callers, Provider]) -> None:
    """What one caller has read is not cached for another."""
    server, _, provider = locked
    provider.token_info["expired"] = {"active": False}
    with serving(server.address) as api:
        run = ok(api.post(START, headers=as_caller("shop")), 201)["run"]
        problem(api.post(START, headers=as_caller("guest"), json={"unknown": 1}), 403)
        problem(api.post(START, headers=as_caller("reader")), 403)
        problem(api.post(START, headers=as_caller("shop", "default")), 403)
        problem(api.get(f"/runs/{run}", headers=as_caller("shop", "limited")), 404)
        problem(api.get(f"/runs/{run}/follow", headers=as_caller("guest")), 403)
        problem(api.post(f"/runs/{run}/cancel", headers=as_caller("reader")), 403)
        problem(api.post(f"/runs/{run}/rescue", headers=as_caller("reader")), 403)
        assert ok(api.get(f"/runs/{run}", headers=as_caller("reader")))["status"] == "COMPLETED"
        for headers in ({}, as_caller("expired"), {"Authorization": "Basic c2hvcA=="}):
            for response in (api.post(START, headers=headers), api.get("/openapi.json", headers=headers)):
                problem(response, 401)
                assert response.headers["www-authenticate"] == "Bearer"
        assert START in ok(api.get("/openapi.json", headers=as_caller("reader")))["paths"]
        document = ok(api.get("/openapi.json", headers=as_caller("guest")))
        assert START not in document["paths"]
        assert "omitted" in document["info"]["description"]


def test_rights_for_one_workflow_start_it_once(locked: tuple[ServerProcess, Callers, Provider]) -> None:
    """Such a caller cannot read runs, so a repetition only gets the id."""
    headers = as_caller("orders") | {"Idempotency-Key": "once"}
    with serving(locked[0].address) as api:
        assert ok(api.post(START, headers=headers), 201)["run"] == "once"
        again = api.post(START, headers=headers)
        assert "already started" in problem(again, 409)
        assert again.json()["run"] == "once"


def test_a_quota_says_when_to_repeat(locked: tuple[ServerProcess, Callers, Provider]) -> None:
    """The web process does not wait in the caller's place."""
    server, callers, _ = locked
    callers.call(ADMIN, "PutQuota", PutQuotaRequest(tenant=TenantId(id="limited"), write_requests_per_second=1))
    with serving(server.address) as api:

        def refused() -> httpx.Response | None:
            response = api.post(START, headers=as_caller("shop", "limited"))
            return None if response.status_code == 201 else response

        response = eventually(refused, "the quota is used up")
    problem(response, 429)
    assert int(response.headers["retry-after"]) >= 1


def test_a_webhook_has_the_rights_of_its_own_token(
    locked: tuple[ServerProcess, Callers, Provider], tmp_path: Path
) -> None:
    """The sender's headers choose neither token nor tenant. Rights for one workflow are enough to find a duplicate."""
    server, _, provider = locked
    file, headers = tmp_path / "webhooks.toml", as_caller(ADMIN, "limited")
    (tmp_path / "secret").write_text(GITHUB_SECRET)
    (tmp_path / "token").write_text("reader\n")
    start = '[hub]\nprovider = "github"\nsecret_file = "secret"\ntenant = "acme"\nrules = [{start = "order"}]\n'
    file.write_text(f'{start}token_file = "token"')
    with serving(server.address, file) as api:
        assert "not set up" in problem(from_github(api, b"{}", headers), 503)
        file.write_text(
            f'{start}client_id = "orders"\nclient_secret_file = "secret"\ntoken_url = "{provider.url}/token"'
            '\nscope = "lh"\naudience = "api"'
        )
        eventually(lambda: from_github(api, b"{}", headers).status_code == 200, "the new file applies")
        assert {"grant_type": ["client_credentials"], "scope": ["lh"], "audience": ["api"]} in provider.token_requests
        ok(api.get(f"/runs/{ok(from_github(api, b'{}'))['run']}", headers=as_caller("reader")))


def test_trace_context_is_passed_on(canned: CannedServer) -> None:
    """Headers that gRPC cannot send are ignored."""
    canned.replies |= {"GetLatestWfSpec": WfSpec(id=WfSpecId(name="order")), "RunWf": WfRun(id=WfRunId(id="a"))}
    context = {"traceparent": "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", "tracestate": "a=1,b=2"}
    with serving(canned.address) as api:
        ok(api.post(START, headers=context), 201)
        assert context.items() <= canned.metadata[-1].items()
        ok(api.post(START, headers={"traceparent": "é".encode(), "tracestate": "a" * 20_000}), 201)
        assert not context.keys() & canned.metadata[-1].keys()


def test_a_started_run_is_never_hidden(canned: CannedServer) -> None:
    """If the wait fails, the caller still gets the id. If the start fails, it may have been executed."""
    outage = grpc.StatusCode.UNAVAILABLE, "the server stops"
    canned.replies |= {"GetLatestWfSpec": WfSpec(id=WfSpecId(name="order")), "RunWf": WfRun(id=WfRunId(id="a"))}
    canned.replies["GetWfRun"] = outage
    with serving(canned.address) as api:
        started = ok(api.post(f"{START}?wait=50"), 201)
        assert (started["run"], "the server stops" in started["problem"]) == ("a", True)
        canned.replies["RunWf"] = outage
        assert "may still have been made" in problem(api.post(START), 503)
