"""A server gives callers the rights of the groups in their tokens (08/P-12, N-10, N-12)."""

from __future__ import annotations

import json
import time
import uuid
from pathlib import Path
from typing import Any

import grpc
from google.protobuf.empty_pb2 import Empty

from littlehorse._connection.admin.admin_pb2 import CallerProfile, PutSavedViewRequest
from littlehorse.model import (
    DeletePrincipalRequest,
    PrincipalId,
    PutQuotaRequest,
    PutTaskDefRequest,
    PutTenantRequest,
    RunWfRequest,
    SearchWfSpecRequest,
    ServerACLs,
    TenantId,
)
from tests.server.security.callers import ALL_PERMISSIONS, Callers, acls
from tests.server.security.provider import HOUR
from tests.server.security.runs import PollStream
from tests.server.security.sign_in.issuer import Issuer, sign
from tests.server.security.sign_in.office import INBOX, Office, refusal
from tests.server.security.sign_in.test_signed_tokens import INVALID
from tests.support.driver import ServerProcess, eventually
from tests.support.openid_provider import RealProvider

READER, WORKER = acls(("ACL_WORKFLOW", "READ")), acls(("ACL_TASK", "RUN"), ("ACL_TASK", "READ"))


def profile(callers: Callers, token: str) -> CallerProfile:
    """Calls GetCallerProfile."""
    found: CallerProfile = callers.call(token, "GetCallerProfile", Empty())
    return found


def test_a_server_refuses_invalid_tokens(office: Office) -> None:
    """08/N-10: also if they name the group of admins."""
    claims = office.issuer.claims(groups=["admins"], jti="1")
    assert office.callers.code(sign(claims), "SearchPrincipal") == "OK"
    tokens = {name: make(claims | {"groups": ["admins", "x"]}) for name, (make, _) in INVALID.items()}
    codes = {name: office.callers.code(token, "Whoami") for name, token in tokens.items() if token.isascii()}
    assert codes == dict.fromkeys(codes, "UNAUTHENTICATED")


def test_rights_of_groups_add_up_in_each_tenant(office: Office) -> None:
    """08/P-12: the rights that one group has in a tenant do not replace the global ones of another group."""
    put, code = office.callers.put, office.callers.code
    office.call("PutTenant", PutTenantRequest(id="north"))
    put(office.admin, "group:readers", READER)
    put(office.admin, "group:sites/north", ServerACLs(), north=WORKER)
    token = office.issuer.token("new", "readers", "/sites/north", "unknown")
    refused = [
        code(token, rpc, tenant) == "PERMISSION_DENIED"
        for rpc in ("GetWfRun", "GetTaskDef")
        for tenant in (None, "north")
    ]
    assert refused == [False, False, True, False]
    assert office.callers.call(token, "Whoami", Empty()).id.id == "new"
    assert profile(office.callers, token).principals == ["group:readers", "group:sites/north"]
    assert code(office.issuer.token("boss", "admins", "sites/north"), "SearchPrincipal", "north") == "OK"
    office.call("DeletePrincipal", DeletePrincipalRequest(id=PrincipalId(id="group:readers")))
    assert code(token, "GetWfRun") == "PERMISSION_DENIED"


def test_an_own_principal_counts_alone(office: Office) -> None:
    """08/P-3, P-12: so one command locks a person out. Without any principal, the caller has no rights."""
    token = office.issuer.token("leaver", "admins")
    assert office.callers.code(token, "SearchWfSpec") == "OK"
    office.callers.put(office.admin, "leaver", ServerACLs())
    assert office.callers.code(token, "SearchWfSpec") == "PERMISSION_DENIED"
    visitor = office.issuer.token("visitor", "others")
    assert office.callers.call(visitor, "Whoami", Empty()).id.id == "visitor"
    assert profile(office.callers, visitor) == CallerProfile(
        user_id="visitor",
        token_groups=["others"],
        principals=["visitor"],
        account={"name": "visitor", "issuer": office.issuer.url, "subject": "id-visitor"},
    )


def test_handlers_check_the_rights_of_groups(office: Office) -> None:
    """08/P-5, P-12: a group that manages principals cannot make admins. Records name the person."""
    office.callers.put(office.admin, "group:helpdesk", acls(("ACL_PRINCIPAL", "WRITE_METADATA")))
    helpdesk = office.issuer.token("hal", "helpdesk", "staff")
    office.callers.put(helpdesk, "group:interns", ServerACLs(), default=READER)
    assert "Only an admin" in refusal(lambda: office.callers.put(helpdesk, "group:helpdesk", ALL_PERMISSIONS))
    office.callers.put(office.issuer.token("both", "helpdesk", "admins"), "group:second", READER)
    assert "last Admin" in refusal(lambda: office.callers.put(office.admin, "group:admins", READER))
    assert office.call("PutSavedView", PutSavedViewRequest(name="all", page="#/runs")).saved_by == "root"


def test_the_audit_log_names_the_person(office: Office, folder: Path) -> None:
    """08/P-12: for changes and for refusals."""
    office.callers.call(office.issuer.token("ada", "admins"), "PutTaskDef", PutTaskDefRequest(name="audited"))
    office.callers.code(office.clerk("ada"), "PutTaskDef")

    def lines() -> list[tuple[str, str]]:
        found = map(json.loads, (folder / "audit.log").read_text().splitlines())
        return [(line["event"], line["principal"]) for line in found if line.get("identity") == "ada"]

    eventually(lambda: len(lines()) == 2, "both are logged")
    assert lines() == [("change", "group:admins"), ("refusal", "group:staff")]


def test_the_quota_of_a_group_applies(office: Office) -> None:
    """08/P-12: its members share it."""
    office.callers.put(office.admin, "group:limited", acls(("ACL_WORKFLOW", "RUN")))
    principal = PrincipalId(id="group:limited")
    office.call(
        "PutQuota", PutQuotaRequest(tenant=TenantId(id="default"), principal=principal, write_requests_per_second=1)
    )
    token = office.issuer.token("busy", "admins-of-nothing", "limited")
    eventually(lambda: "RESOURCE_EXHAUSTED" in [office.callers.code(token, "RunWf") for _ in range(9)], "it is limited")


def test_a_poll_ends_with_the_rights_of_its_group(office: Office) -> None:
    """08/G-2, P-12."""
    office.callers.put(office.admin, "group:workers", WORKER)
    office.call("PutTaskDef", PutTaskDefRequest(name="pack"))
    office.deploy("pack", lambda thread: thread.execute("pack") and None)
    with PollStream(office.callers, office.issuer.token("packer", "workers"), "pack") as polls:
        office.call("RunWf", RunWfRequest(wf_spec_name="pack"))
        assert polls.take().task_def_id.name == "pack"
        polls.poll()
        office.callers.put(office.admin, "group:workers", ServerACLs())
        assert polls.end() == "PERMISSION_DENIED"


def test_many_groups_and_omitted_ones(office: Office) -> None:
    """08/N-12: Entra ID sends up to 200 ids, and above that none. Then a refusal names the cause."""
    token = office.clerk("member", *(str(uuid.uuid4()) for _ in range(200)))
    assert len(profile(office.callers, token).groups) == 201
    token = sign(office.issuer.claims("member", _claim_names={"groups": "src1"}))
    assert profile(office.callers, token).has_omitted_groups
    assert "has left your groups out" in refusal(
        lambda: office.callers.call(token, "SearchWfSpec", SearchWfSpecRequest())
    )


def test_both_methods_and_an_outage(tmp_path: Path, issuer: Issuer) -> None:
    """08/N-4, N-11, N-12: a server starts without its provider. A JWT of the issuer is never introspected."""
    issuer.is_broken = True
    server = ServerProcess(tmp_path / "data", *issuer.flags, *issuer.issuer_flags)
    answer: dict[str, Any] = {"active": True, "scope": "openid", "client_id": "web", "exp": int(time.time()) + HOUR}
    issuer.token_info["opaque"] = answer | {"aud": "lh", "username": "bob", "groups": ["staff", "warehouse"]}
    try:
        with Callers(server.start()) as callers:
            token = issuer.token("ann", "admins")
            assert callers.code(token, "Whoami") == "UNAVAILABLE"
            issuer.is_broken = False
            eventually(lambda: callers.code(token, "Whoami") == "OK", "the server has the keys")
            callers.put(token, "group:staff", INBOX)
            assert profile(callers, "opaque").groups == ["staff", "warehouse"]
            assert callers.code(sign(issuer.claims(), "second", kid="first"), "Whoami") == "UNAUTHENTICATED"
            assert issuer.introspected == ["opaque"]
            issuer.is_broken = True
            assert profile(callers, issuer.token("newcomer")).user_id == "newcomer"
    finally:
        server.kill()


def test_a_real_provider(tmp_path: Path) -> None:
    """08/N-10: its ID tokens and its access tokens for the server work, also after it has stopped."""
    ann = {"preferred_username": "ann", "name": "Ann", "groups": ["warehouse"], "roles": ["staff"]}
    with RealProvider(tmp_path, {"id-1": ann}) as provider, RealProvider(tmp_path, {"id-1": ann}) as other:
        audiences = f"{provider.PUBLIC_CLIENT},{provider.RESOURCE}"
        server = ServerProcess(
            tmp_path / "data",
            "--oauth-issuer",
            provider.issuer,
            "--oauth-audience",
            audiences,
            "--admin",
            "group:warehouse",
        )
        plain, for_server = provider.tokens("id-1"), provider.tokens("id-1", provider.RESOURCE)
        try:
            with Callers(server.start()) as callers:
                eventually(lambda: callers.code(plain["id_token"], "Whoami") == "OK", "the server has the keys")
                callers.put(plain["id_token"], "group:staff", INBOX)
                provider.stop()
                for token in (plain["id_token"], for_server["access_token"]):
                    found = profile(callers, token)
                    assert (found.user_id, found.display_name, found.groups) == ("ann", "Ann", ["staff", "warehouse"])
                for token in (plain["access_token"], plain["refresh_token"], other.tokens("id-1")["id_token"]):
                    assert callers.code(token, "Whoami") == grpc.StatusCode.UNAUTHENTICATED.name
        finally:
            server.kill()
