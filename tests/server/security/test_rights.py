"""Permissions for certain names, changes of them, and identities from certificates and tokens (08 sections 3 to 5)."""

from __future__ import annotations

import time
from collections.abc import Iterator
from pathlib import Path
from queue import SimpleQueue

import grpc
import pytest
from google.protobuf.empty_pb2 import Empty

from littlehorse._connection.admin.definition_owners_pb2 import ReadDefinitionsRequest
from littlehorse._connection.admin.run_start_pb2 import RunAndAwaitWfRequest
from littlehorse.config import LHConfig
from littlehorse.model import (
    COMPLETED,
    RUNNING,
    DeletePrincipalRequest,
    PollTaskRequest,
    Principal,
    PrincipalId,
    PutTaskDefRequest,
    PutTenantRequest,
    PutWorkflowMigrationPlanRequest,
    RunWfRequest,
    SearchTaskRunRequest,
    ServerACLs,
    StopWfRunRequest,
    TaskDefId,
    WfRunId,
    WfSpecId,
)
from littlehorse.workflow import Workflow, WorkflowThread
from tests.server.security.callers import ADMIN, Callers, acls
from tests.server.security.certificates import Authority
from tests.server.security.provider import Provider
from tests.support.driver import ServerProcess
from tests.wire.calls.test_tls import settings

REFUSED = "PERMISSION_DENIED"


@pytest.fixture(scope="module")
def provider() -> Iterator[Provider]:
    """An identity provider for all tests of this file: each test uses tokens of its own."""
    with Provider() as provider:
        yield provider


@pytest.fixture(scope="module")
def locked(provider: Provider, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """HOST:PORT of a server where only an admin has permissions."""
    server = ServerProcess(tmp_path_factory.mktemp("locked") / "data", *provider.flags)
    with Callers(server.start()) as callers:
        callers.lock()
    yield server.address
    server.kill()


@pytest.fixture
def callers(locked: str) -> Iterator[Callers]:
    """Callers of that server."""
    with Callers(locked) as callers:
        yield callers


def test_permissions_for_certain_names(callers: Callers) -> None:
    """08/A-5: a filter is stored unchanged, and grants access to matching names only."""
    rights = acls(("ACL_TASK", "ALL_ACTIONS"), prefix="pay-")
    rights.acls.extend(acls(("ACL_TASK", "READ"), name="audit").acls)
    callers.put(ADMIN, "payer", rights)
    assert callers.call("payer", "Whoami", Empty()).global_acls == rights

    def may(rpc: str, request: object) -> bool:
        return callers.code("payer", rpc, request=request) != REFUSED  # type: ignore[arg-type]

    assert may("PutTaskDef", PutTaskDefRequest(name="pay-out"))
    assert not may("PutTaskDef", PutTaskDefRequest(name="audit"))
    assert not may("PutTaskDef", PutTaskDefRequest(name="other"))
    assert may("GetTaskDef", TaskDefId(name="audit"))
    assert not may("GetTaskDef", TaskDefId(name="audit-2"))
    assert not may("SearchTaskRun", SearchTaskRunRequest(task_def_name="other"))
    assert not may("PollTask", PollTaskRequest(task_def_id=TaskDefId(name="other"), client_id="w"))
    callers.put(ADMIN, "runner", acls(("ACL_WORKFLOW", "RUN"), prefix="pay-"))
    assert callers.code("runner", "StopWfRun", request=StopWfRunRequest(wf_run_id=WfRunId(id="x"))) == REFUSED


@pytest.mark.parametrize(
    ("rpc", "needed"),
    [
        ("GetTaskDef", ("ACL_TASK", "READ")),
        ("GetTaskDefSchema", ("ACL_TASK", "READ")),
        ("ListWfSpecCode", ("ACL_WORKFLOW", "WRITE_METADATA")),
    ],
)
def test_reading_many_definitions_needs_the_right_for_all_names(
    callers: Callers, rpc: str, needed: tuple[str, str]
) -> None:
    """02/E-6120."""
    request = ReadDefinitionsRequest(rpc=rpc, names=["pay-out", "other"])
    for added, answers in ((ServerACLs(), 0), (acls(needed, prefix="pay-"), 0), (acls(needed), 2)):
        rights = acls(("ACL_WORKFLOW", "READ"))
        rights.MergeFrom(added)
        callers.put(ADMIN, "reader-of-many", rights)
        assert len(callers.call("reader-of-many", "ReadDefinitions", request).answers) == answers


def test_a_start_waits_only_with_the_right_to_read(callers: Callers) -> None:
    """03/E-1970: the end of the run would show its result."""
    for name in ("pay-late", "other"):
        callers.call(ADMIN, "PutWfSpec", Workflow(name, lambda thread: thread.sleep(1)).compile())
    callers.put(ADMIN, "starter", acls(("ACL_WORKFLOW", "RUN"), ("ACL_WORKFLOW", "READ"), prefix="pay-"))
    request = RunAndAwaitWfRequest(run={"wf_spec_name": "pay-late"}, wait_ms=25_000)
    assert callers.call("starter", "RunAndAwaitWf", request).status == RUNNING
    assert callers.call(ADMIN, "RunAndAwaitWf", request).status == COMPLETED
    request.run.wf_spec_name = "other"
    assert callers.code("starter", "lhadmin.Admin/RunAndAwaitWf", request=request) == REFUSED


def test_a_plan_is_replaced_only_with_the_right_to_its_workflow(callers: Callers) -> None:
    """08/A-5: a plan is stored by its own name, and the right is for the name of a workflow."""

    def plan(name: str, workflow: str) -> PutWorkflowMigrationPlanRequest:
        def version(seconds: int) -> WfSpecId:
            def define(thread: WorkflowThread) -> None:
                thread.sleep(seconds)

            return callers.call(ADMIN, "PutWfSpec", Workflow(workflow, define).compile()).id

        old, new = version(1), version(2)
        return PutWorkflowMigrationPlanRequest(
            name=name,
            old_wfSpec=old,
            major_version=new.major_version,
            revision=new.revision,
            thread_migrations={"entrypoint": {"new_thread_name": "entrypoint"}},
        )

    callers.put(ADMIN, "planner", acls(("ACL_WORKFLOW", "ALL_ACTIONS"), prefix="own-"))
    callers.call(ADMIN, "PutWorkflowMigrationPlan", plan("theirs", "foreign"))
    assert callers.code("planner", "PutWorkflowMigrationPlan", request=plan("theirs", "own-a")) == REFUSED
    for workflow in ("own-a", "own-b"):
        callers.call("planner", "PutWorkflowMigrationPlan", plan("mine", workflow))


def test_refusals_name_the_missing_right(callers: Callers) -> None:
    """With its tenant, because the caller may have the right in another one."""
    callers.call(ADMIN, "PutTenant", PutTenantRequest(id="acme"))
    callers.put(ADMIN, "starter", ServerACLs(), acme=acls(("ACL_WORKFLOW", "RUN")), default=acls(("ACL_TASK", "READ")))
    for tenant, rpc, right in (
        ("default", "RunWf", "RUN over ACL_WORKFLOW is needed in the tenant default"),
        ("acme", "GetTaskDef", "READ over ACL_TASK is needed in the tenant acme"),
        ("acme", "PutTenant", "ACL_TENANT belongs to no tenant, and your rights in acme are for that tenant only"),
    ):
        requests = {"RunWf": RunWfRequest(), "GetTaskDef": TaskDefId(), "PutTenant": PutTenantRequest()}
        with pytest.raises(grpc.RpcError) as refused:
            callers.call("starter", rpc, requests[rpc], tenant)
        assert refused.value.details() == f"Missing permissions: {right}"


def test_changes_are_effective_when_the_call_returns(callers: Callers) -> None:
    """08/G-3, P-3: also for a deleted principal, which has the permissions of an unknown one."""
    for _ in range(20):
        callers.put(ADMIN, "clerk", acls(("ACL_TASK", "READ")))
        assert callers.code("clerk", "GetTaskDef") != REFUSED
        callers.put(ADMIN, "clerk", ServerACLs())
        assert callers.code("clerk", "GetTaskDef") == REFUSED
    callers.call(ADMIN, "DeletePrincipal", DeletePrincipalRequest(id=PrincipalId(id="clerk")))
    assert callers.call("clerk", "Whoami", Empty()).global_acls == ServerACLs()


def test_an_open_stream_ends_with_its_permission(callers: Callers) -> None:
    """Streams of workers stay open for months: the next poll after the permission was revoked ends them."""
    callers.put(ADMIN, "worker", acls(("ACL_TASK", "RUN")))
    polls: SimpleQueue[bytes] = SimpleQueue()
    poll = PollTaskRequest(task_def_id=TaskDefId(name="charge"), client_id="w").SerializeToString()
    stream = callers.stream("worker", "PollTask", iter(polls.get, b"end"))
    polls.put(poll)
    callers.put(ADMIN, "other", ServerACLs())
    polls.put(poll)
    assert stream.is_active(), "polls wait as long as the right is there"
    callers.put(ADMIN, "worker", ServerACLs())
    polls.put(poll)
    with pytest.raises(grpc.RpcError) as refused:
        next(stream)
    polls.put(b"end")
    assert refused.value.code() is grpc.StatusCode.PERMISSION_DENIED


def test_the_principal_of_a_token(callers: Callers, provider: Provider) -> None:
    """08/N-5: people are identified by username, programs by client id; a token without either is refused."""
    claims = {"active": True, "scope": "lh", "client_id": "web", "username": "ann", "exp": int(time.time()) + 60}
    for name in ("web", "ann"):
        callers.put(ADMIN, name, ServerACLs())
    provider.token_info = {
        "machine": claims | {"username": None},
        "human-without-openid": claims,
        "human": claims | {"scope": "openid profile"},
        "no-scope": {name: value for name, value in claims.items() if name != "scope"},
        "no-client": claims | {"client_id": None},
        "no-name": claims | {"scope": "openid", "username": ""},
        "old": claims | {"exp": int(time.time())},
    }
    assert callers.call("machine", "Whoami", Empty()).id.id == "web"
    for token in ("human", "human-without-openid"):
        assert callers.call(token, "Whoami", Empty()).id.id == "ann"
    for token in ("no-scope", "no-client", "no-name", "old"):
        assert callers.code(token, "Whoami") == "UNAUTHENTICATED", token


def test_introspected_tokens_are_cached(callers: Callers, provider: Provider) -> None:
    """08/N-6: known callers do not notice a failure of the provider."""
    assert [callers.code("regular", "Whoami") for _ in range(10)] == ["OK"] * 10
    assert provider.introspected.count("regular") == 1
    provider.is_broken = True
    assert callers.code("regular", "Whoami") == "OK"
    assert callers.code("stranger", "Whoami") == "UNAVAILABLE"
    provider.is_broken = False
    assert callers.code("stranger", "Whoami") == "OK"


def test_the_name_in_a_certificate_is_the_principal(tmp_path: Path) -> None:
    """08/N-2, P-3: never a group, `anonymous` or one of several names."""
    authority = Authority(tmp_path / "certificates")
    certificate, key = authority.issue("server", "server")
    tls = [
        "--tls-cert",
        str(certificate),
        "--tls-key",
        str(key),
        "--client-ca",
        str(authority.certificate),
        "--admin",
        "ann",
    ]
    server = ServerProcess(tmp_path / "data", *tls)
    server.start()
    for names, principal in ((["ann"], "ann"), (["printer"], "printer")):
        config = LHConfig()
        config.load(settings(server, authority, authority.issue("client", *names)))
        with config:
            stub = config.stub()
            found: Principal = stub.Whoami(Empty(), timeout=30)
        assert (found.id.id, bool(found.global_acls.acls)) == (principal, principal == "ann")
    for names, reason in (
        (["group:admins"], "reserved for groups"),
        (["Users", "bob"], "several common names"),
        ([], "no common name"),
        (["anonymous"], "is reserved"),
    ):
        config = LHConfig()
        config.load(settings(server, authority, authority.issue("client", *names)))
        with config, pytest.raises(grpc.RpcError, match=reason) as refused:
            config.stub().Whoami(Empty(), timeout=30)
        assert refused.value.code() is grpc.StatusCode.UNAUTHENTICATED
    server.kill()


def test_a_wrong_certificate_is_reported_at_the_start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The error is a sentence with the file name as it was given."""
    monkeypatch.chdir(tmp_path)
    authority = Authority(tmp_path)
    certificate, key = authority.issue("server", "server")
    _, other_key = authority.issue("other", "server")
    _, locked_key = authority.issue("locked", "server", password=b"secret")
    for files, message in (
        ((certificate, "none.key"), "start: none.key cannot be read: No such file or directory"),
        ((key, key), "server.key contains no certificate"),
        ((certificate, other_key), "The key in .*other.key does not belong to .*server.pem"),
        ((certificate, locked_key), "locked.key contains a private key with a password; remove the password"),
    ):
        server = ServerProcess(tmp_path / "data", "--tls-cert", str(files[0]), "--tls-key", str(files[1]))
        with pytest.raises(AssertionError, match=message):
            server.start()


def test_headers_cannot_set_the_principal(locked: str) -> None:
    """08/N-7: no header names a principal."""
    with grpc.insecure_channel(locked) as channel:
        call = channel.unary_unary("/littlehorse.LittleHorse/Whoami")
        for header in ("principal", "principalid", "x-client-id"):
            with pytest.raises(grpc.RpcError) as refused:
                call(b"", metadata=[(header, ADMIN)], timeout=30)
            assert refused.value.code() is grpc.StatusCode.UNAUTHENTICATED
            ((name, reason),) = refused.value.trailing_metadata()
            assert name == "grpc-status-details-bin", "08/N-8"
            assert ADMIN.encode() not in reason
