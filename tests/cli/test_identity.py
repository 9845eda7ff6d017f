"""`lh whoami` and `lh put`: permissions as flags and as readable text."""

from __future__ import annotations

import os
import re
import time
from collections.abc import Callable

import grpc
import pytest
from google.protobuf.duration_pb2 import Duration
from google.protobuf.empty_pb2 import Empty
from google.rpc.error_details_pb2 import RetryInfo
from google.rpc.status_pb2 import Status

from littlehorse.model import (
    ACL_ALL_RESOURCES,
    ACL_TASK,
    ACL_WORKFLOW,
    ALL_ACTIONS,
    READ,
    RUN,
    OutputTopicConfig,
    Principal,
    PrincipalId,
    Quota,
    QuotaId,
    ServerACL,
    ServerACLs,
    Tenant,
    TenantId,
)
from tests.cli.conftest import CannedServer, Result
from tests.support.patches import patch_in_this_thread

Lh = Callable[[str], Result]

ORDERS = ServerACL(resources=[ACL_WORKFLOW], allowed_actions=[RUN], prefix="order-")
ALL_PERMISSIONS = ServerACL(resources=[ACL_ALL_RESOURCES], allowed_actions=[ALL_ACTIONS])


def test_whoami_describes_permissions(canned: CannedServer, lh: Lh) -> None:
    """08/P-8: including those within tenants, and the reason why a caller is `anonymous`."""
    acls = ServerACLs(acls=[ServerACL(resources=[ACL_TASK, ACL_WORKFLOW], allowed_actions=[READ]), ORDERS])
    canned.replies["Whoami"] = Principal(
        id=PrincipalId(id="ann"), global_acls=acls, per_tenant_acls={"acme": ServerACLs(acls=[ALL_PERMISSIONS])}
    )
    lines = [line.split(maxsplit=1) for line in lh("whoami").out.splitlines()]
    assert lines == [
        ["Principal", "ann"],
        ["Rights", "read tasks, workflows; run workflows named order-*"],
        ["Rights", "in acme  everything"],
        ["Server", f"127.0.0.1:{os.environ['LHC_API_PORT']}"],
        ["Connection", "not encrypted"],
        ["Settings", "LHC_API_HOST, LHC_API_PORT from the environment, then defaults"],
    ]
    canned.replies["Whoami"] = Principal(id=PrincipalId(id="anonymous"))
    output = lh("whoami").out
    assert "anonymous (the server does not authenticate callers)" in output
    assert "Everybody" not in output
    canned.replies["Whoami"] = Principal(id=PrincipalId(id="anonymous"), global_acls=ServerACLs(acls=[ALL_PERMISSIONS]))
    assert lh("whoami").out.endswith("\nAnyone who can connect to this server has full access.\n")


def test_put_principal(canned: CannedServer, lh: Lh) -> None:
    """08/P-5, A-5: several permissions, in the format of this `lh` and of the published one."""
    canned.replies["PutPrincipal"] = lambda request: Principal(
        id=PrincipalId(id=request.id), global_acls=request.global_acls, per_tenant_acls=request.per_tenant_acls
    )
    assert "run workflows named order-*" in lh("put principal ann --acl workflow:run:order-* --acl task:read").out
    lh("put principal ann --acl acl_workflow:run:order-*,ACL_TASK:read --tenant acme --overwrite")
    lh("put principal ann --admin")
    expected = [ORDERS, ServerACL(resources=[ACL_TASK], allowed_actions=[READ])]
    first, second, third = canned.requests("PutPrincipal")
    assert (list(first.global_acls.acls), first.overwrite) == (expected, False)
    assert (list(second.per_tenant_acls["acme"].acls), second.overwrite) == (expected, True)
    assert list(third.global_acls.acls) == [ALL_PERMISSIONS]


def test_rights_are_added(canned: CannedServer, lh: Lh) -> None:
    """A principal keeps its permissions in another tenant. A new principal needs no other flag."""
    acme_acls, beta_acls = ServerACLs(acls=[ALL_PERMISSIONS]), ServerACLs(acls=[ORDERS])
    canned.replies |= {
        "GetPrincipal": Principal(id=PrincipalId(id="ann"), per_tenant_acls={"acme": acme_acls}),
        "PutPrincipal": Principal(id=PrincipalId(id="ann")),
    }
    lh("put principal ann --add --tenant beta --acl workflow:run:order-*")
    canned.replies["GetPrincipal"] = (grpc.StatusCode.NOT_FOUND, "nobody")
    lh("put principal ann --add --tenant beta --acl workflow:run:order-*")
    added, new = canned.requests("PutPrincipal")
    assert (dict(added.per_tenant_acls), added.overwrite) == ({"acme": acme_acls, "beta": beta_acls}, True)
    assert (dict(new.per_tenant_acls), new.overwrite) == ({"beta": beta_acls}, False)


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("--acl workflow", "'' is not an action; the actions are read, run, write, all"),
        ("--acl flow:run", "'flow' is not a resource; the resources are workflow, task,"),
        ("--admin --acl all:all", "--admin grants all rights everywhere"),
    ],
)
def test_invalid_rights_are_reported(canned: CannedServer, lh: Lh, command: str, message: str) -> None:
    """The error lists the valid ones."""
    result = lh(f"put principal ann {command}")
    assert (result.exit_code, canned.calls) == (2, [])
    assert message in result.err


@pytest.mark.parametrize(
    ("refusal", "advice"),
    [
        ("Missing permissions: RUN over ACL_WORKFLOW is needed", "an admin can give you workflow:run with"),
        ("Missing permissions: WRITE_METADATA over ACL_EXTERNAL_EVENT is needed", "give you external-event:write with"),
        ("Missing permissions: ALL_ACTIONS over ACL_ALL_RESOURCES is needed", "give you all:all with"),
        ("Tenant not allowed", "the server has no tenant with the name in LHC_TENANT_ID"),
    ],
)
def test_a_missing_right_is_named(canned: CannedServer, lh: Lh, refusal: str, advice: str) -> None:
    """In the format that `lh principals put` accepts."""
    canned.replies["Whoami"] = (grpc.StatusCode.PERMISSION_DENIED, refusal)
    result = lh("whoami")
    assert (result.exit_code, result.err.count("\n")) == (1, 1)
    assert f"{refusal} (PERMISSION_DENIED): " in result.err
    assert advice in result.err


def test_put_quota(canned: CannedServer, lh: Lh) -> None:
    """07/Q-1, Q-2."""
    canned.replies["PutQuota"] = Quota()
    assert "more than 50 changes per second" in lh("put quota acme 50 --principal ann").out
    (request,) = canned.requests("PutQuota")
    assert (request.tenant.id, request.principal.id, request.write_requests_per_second) == ("acme", "ann", 50)


def test_quotas_are_named_by_tenant_and_principal(canned: CannedServer, lh: Lh) -> None:
    """07/Q-3, Q-9."""
    acme = QuotaId(tenant=TenantId(id="acme"))
    canned.replies |= {"GetQuota": Quota(id=acme, write_requests_per_second=50), "DeleteQuota": Empty()}
    assert re.search(r"Id +acme\n", lh("get quota acme").out)
    assert lh("delete quota acme ann").exit_code == 0
    wrong = lh("delete quota acme --principal ann")
    assert wrong.exit_code == 2
    assert re.search(
        r"usage: lh delete quota .*TENANT\[/PRINCIPAL\].*unrecognized arguments: --pr", wrong.err, re.DOTALL
    )
    (got,), (deleted,) = canned.requests("GetQuota"), canned.requests("DeleteQuota")
    assert (got, deleted.id.tenant.id, deleted.id.principal.id) == (acme, "acme", "ann")


def test_put_tenant(canned: CannedServer, lh: Lh) -> None:
    """08/T-5."""
    canned.replies["PutTenant"] = Tenant(id=TenantId(id="acme"))
    canned.replies["GetTenant"] = (grpc.StatusCode.NOT_FOUND, "")
    assert "Stored tenant acme" in lh("put tenant acme").out


def test_a_tenant_keeps_its_change_feed(canned: CannedServer, lh: Lh) -> None:
    """07/T-1: PutTenant without the setting would stop recording, so only the flag does."""
    level = OutputTopicConfig(default_recording_level=OutputTopicConfig.NO_ENTITY_EVENTS)
    tenant = Tenant(id=TenantId(id="acme"), output_topic_config=level)
    canned.replies = {"PutTenant": tenant, "GetTenant": tenant}
    for flag in ("", "--changes", "--no-changes"):
        lh(f"put tenant acme {flag}")
    kept, started, stopped = canned.requests("PutTenant")
    assert (kept.output_topic_config, started.output_topic_config) == (level, OutputTopicConfig())
    assert started.HasField("output_topic_config")
    assert not stopped.HasField("output_topic_config")


def test_commands_wait_for_a_quota(canned: CannedServer, lh: Lh, monkeypatch: pytest.MonkeyPatch) -> None:
    """07/Q-7, 08/Q-8: `lh` retries as every client does. Too long a delay is reported, and so are other errors."""
    pauses: list[float] = []
    patch_in_this_thread(monkeypatch, time, "sleep", pauses.append)

    def refusal(text: str, seconds: int) -> tuple[object, ...]:
        status = Status(code=8, message=text)
        status.details.add().Pack(RetryInfo(retry_delay=Duration(seconds=seconds)))
        return grpc.StatusCode.RESOURCE_EXHAUSTED, text, ("grpc-status-details-bin", status.SerializeToString())

    canned.replies["GetTenant"] = (grpc.StatusCode.NOT_FOUND, "")
    canned.replies["PutTenant"] = [refusal("Quota exceeded. Retry after 2000ms.", 2), Tenant(id=TenantId(id="acme"))]
    assert "Stored tenant acme" in lh("put tenant acme").out
    assert pauses == [2]
    for error in (refusal("Quota exceeded.", 100), refusal("the disk is full", 1)):
        canned.replies["PutTenant"] = error
        assert str(error[1]) in lh("put tenant acme").err
    assert pauses == [2]
