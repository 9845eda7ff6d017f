"""Tests changes of principals and tenants: permissions, and that one admin is always left (08 sections 2 and 3)."""

from __future__ import annotations

import pytest
from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import Message

from littlehorse._server.errors import Code, RpcError
from littlehorse._server.rpc.identity import store_first_objects
from littlehorse._server.rpc.principal import all_rights
from littlehorse.model import (
    ACL_ALL_RESOURCES,
    ACL_PRINCIPAL,
    ACL_TENANT,
    ACL_WORKFLOW,
    ALL_ACTIONS,
    READ,
    DeletePrincipalRequest,
    OutputTopicConfig,
    Principal,
    PrincipalId,
    PrincipalIdList,
    PutPrincipalRequest,
    PutTenantRequest,
    SearchPrincipalRequest,
    ServerACL,
    ServerACLs,
    Tenant,
)
from tests.server.fakes import FakeServer

SOMETHING = ServerACLs(acls=[ServerACL(resources=[ACL_WORKFLOW], allowed_actions=[READ])])


@pytest.fixture
def started(server: FakeServer) -> FakeServer:
    """A server with its first objects."""
    store_first_objects(server.services)
    return server


def put(server: FakeServer, name: str, acls: ServerACLs | None = None, caller: str = "anonymous") -> Principal:
    """Stores a principal with these global ACLs, whether or not it exists."""
    request = PutPrincipalRequest(id=name, global_acls=acls, overwrite=True)
    return Principal.FromString(server.rpcs("PutPrincipal", request.SerializeToString(), "default", caller))


def error_of(server: FakeServer, rpc: str, request: Message, caller: str = "anonymous") -> Code:
    """Returns the status code of a failing call."""
    with pytest.raises(RpcError) as error:
        server.rpcs(rpc, request.SerializeToString(), "default", caller)
    return Code(error.value.code)


def test_overwrite_is_required_to_replace_a_principal(started: FakeServer) -> None:
    """08/P-5: ACLs are replaced, never merged; `created_at` stays."""
    first = put(started, "ann", SOMETHING)
    started.now_ms += 5
    again = PutPrincipalRequest(id="ann", global_acls=SOMETHING)
    assert error_of(started, "PutPrincipal", again) == Code.ALREADY_EXISTS
    changed = put(started, "ann")
    assert changed == started.call("GetPrincipal", PrincipalId(id="ann"), Principal)
    assert (changed.created_at, list(changed.global_acls.acls)) == (first.created_at, [])
    assert changed.HasField("global_acls"), "08/P-1"


@pytest.mark.parametrize("name", ["", "a/b", "a\\b"])
def test_invalid_names(started: FakeServer, name: str) -> None:
    """08/P-5: an empty id, and slashes."""
    assert error_of(started, "PutPrincipal", PutPrincipalRequest(id=name)) == Code.INVALID_ARGUMENT


def test_the_last_admin_stays(started: FakeServer) -> None:
    """08/P-5, P-6, P-11: `anonymous` can lose its rights only after another principal has them."""
    weaker = PutPrincipalRequest(id="anonymous", overwrite=True)
    assert error_of(started, "PutPrincipal", weaker) == Code.FAILED_PRECONDITION
    put(started, "root", all_rights())
    put(started, "anonymous", caller="root")
    put(started, "clerk", SOMETHING, caller="root")
    assert error_of(started, "PutPrincipal", PutPrincipalRequest(id="root", overwrite=True), "root") == (
        Code.FAILED_PRECONDITION
    )
    delete_root = DeletePrincipalRequest(id=PrincipalId(id="root"))
    assert error_of(started, "DeletePrincipal", delete_root, "clerk") == Code.INVALID_ARGUMENT
    assert error_of(started, "DeletePrincipal", delete_root, "root") == Code.PERMISSION_DENIED


def test_two_admins_cannot_demote_each_other_at_once(started: FakeServer) -> None:
    """08/P-10: the change of the first admin is checked again when that of the second is written."""
    put(started, "ann", all_rights())
    put(started, "bob", all_rights())
    put(started, "anonymous", caller="ann")
    interfere, started.engine.interfere = started.engine.interfere, lambda: None

    def demote_ann() -> None:
        started.engine.interfere = interfere
        put(started, "ann", caller="bob")

    started.engine.interfere = demote_ann
    assert error_of(started, "PutPrincipal", PutPrincipalRequest(id="bob", overwrite=True), "bob") == (
        Code.FAILED_PRECONDITION
    )


def test_only_admins_grant_global_rights_and_change_admins(started: FakeServer) -> None:
    """08/P-5, P-6: callers cannot increase their own rights."""
    put(started, "clerk", SOMETHING)
    put(started, "root", all_rights())
    put(started, "deputy", all_rights())
    promoted = PutPrincipalRequest(id="clerk", global_acls=all_rights(), overwrite=True)
    assert error_of(started, "PutPrincipal", promoted, "clerk") == Code.INVALID_ARGUMENT
    demoted = PutPrincipalRequest(id="root", overwrite=True)
    assert error_of(started, "PutPrincipal", demoted, "clerk") == Code.PERMISSION_DENIED
    delete_root = DeletePrincipalRequest(id=PrincipalId(id="root"))
    assert error_of(started, "DeletePrincipal", delete_root, "clerk") == Code.PERMISSION_DENIED
    put(started, "nobody")
    assert error_of(started, "PutPrincipal", PutPrincipalRequest(id="new"), "nobody") == Code.PERMISSION_DENIED


def test_rights_within_tenants(started: FakeServer) -> None:
    """08/P-5: rights are only possible in existing tenants, and not over objects outside tenants."""
    for tenant, resource in [("acme", ACL_WORKFLOW), ("default", ACL_PRINCIPAL), ("default", ACL_TENANT)]:
        acls = ServerACLs(acls=[ServerACL(resources=[resource], allowed_actions=[READ])])
        request = PutPrincipalRequest(id="ann", per_tenant_acls={tenant: acls})
        assert error_of(started, "PutPrincipal", request) == Code.INVALID_ARGUMENT
    all_of_it = ServerACLs(acls=[ServerACL(resources=[ACL_ALL_RESOURCES], allowed_actions=[ALL_ACTIONS])])
    started.call("PutPrincipal", PutPrincipalRequest(id="ann", per_tenant_acls={"default": all_of_it}), Principal)


def test_deleting(started: FakeServer) -> None:
    """08/P-6."""
    put(started, "ann")
    started.call("DeletePrincipal", DeletePrincipalRequest(id=PrincipalId(id="ann")), Empty)
    for name, code in [("ann", Code.NOT_FOUND), ("anonymous", Code.INVALID_ARGUMENT)]:
        assert error_of(started, "DeletePrincipal", DeletePrincipalRequest(id=PrincipalId(id=name))) == code


def test_searching(started: FakeServer) -> None:
    """08/P-9: by time, by being an admin or not, by tenant."""
    start_ms = started.now_ms
    started.now_ms += 10
    started.call("PutPrincipal", PutPrincipalRequest(id="ann", per_tenant_acls={"default": SOMETHING}), Principal)

    def found(request: SearchPrincipalRequest) -> list[str]:
        return [id.id for id in started.call("SearchPrincipal", request, PrincipalIdList).results]

    assert found(SearchPrincipalRequest()) == ["ann", "anonymous"]
    assert found(SearchPrincipalRequest(is_admin=True)) == ["anonymous"]
    assert found(SearchPrincipalRequest(is_admin=False)) == ["ann"]
    assert found(SearchPrincipalRequest(tenant_id="default")) == ["ann"]
    later = SearchPrincipalRequest()
    later.earliest_start.FromMilliseconds(start_ms + 1)
    assert found(later) == ["ann"]


def test_tenants_are_put(started: FakeServer) -> None:
    """08/T-5: an upsert that keeps `created_at` and replaces the rest."""
    config = OutputTopicConfig(default_recording_level=OutputTopicConfig.NO_ENTITY_EVENTS)
    first = started.call("PutTenant", PutTenantRequest(id="Acme-2", output_topic_config=config), Tenant)
    assert first.output_topic_config == config
    started.now_ms += 5
    second = started.call("PutTenant", PutTenantRequest(id="Acme-2"), Tenant)
    assert second.created_at == first.created_at
    assert not second.HasField("output_topic_config")
    for name in ("", "2acme", "a_b", "a/b", "a.b", "-a", "a-", "ä"):
        assert error_of(started, "PutTenant", PutTenantRequest(id=name)) == Code.INVALID_ARGUMENT, name
