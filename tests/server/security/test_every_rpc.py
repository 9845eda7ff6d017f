"""Calls every RPC of the contract with and without the needed permission (08 section 4)."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor

import pytest

from littlehorse._server.rpc.table import ADMIN_TABLE
from littlehorse.model import ACLAction, ACLResource, PutTenantRequest, ServerACLs
from littlehorse.model.service_pb2 import DESCRIPTOR
from tests.server.security.callers import ADMIN, ALL_PERMISSIONS, Callers, acls, principal_with
from tests.server.security.provider import Provider
from tests.server.security.table import ALTERNATIVES, grants
from tests.support.driver import ServerProcess

REFUSED = "PERMISSION_DENIED"
CALLS_AT_ONCE = 16
# RPCs of the admin service with the permission that they need; None = all permissions in all tenants.
ADMIN_RPCS: dict[str, tuple[str, str] | None] = {
    **dict.fromkeys(
        ("CountWfRuns", "ListOldestWfRuns", "ListSavedViews", "ListSchedules", "ListWfRuns", "SumTaskMetrics"),
        ("ACL_WORKFLOW", "READ"),
    ),
    **dict.fromkeys(("GetRepair", "ListRepairs"), ("ACL_WORKFLOW", "READ")),
    **dict.fromkeys(
        ("AcknowledgeCause", "CreateRepair", "ChangeRepair", "DeleteSavedView", "PutSavedView"), ("ACL_WORKFLOW", "RUN")
    ),
    **dict.fromkeys(("ReadChanges", "ListNotificationChannels", "ListWebhooks"), ("ACL_ALL_RESOURCES", "READ")),
    **dict.fromkeys(("GetLimit", "ListLimits", "ListOldestTasks"), ("ACL_TASK", "READ")),
    # Limits of a workflow need the permission for workflows.
    **dict.fromkeys(("DeleteLimit", "PutLimit"), ("ACL_TASK", "WRITE_METADATA")),
    **dict.fromkeys(("EraseWfRuns", "FindWfRunsByValue", "ListBackups"), ("ACL_ALL_RESOURCES", "ALL_ACTIONS")),
    **dict.fromkeys(("DeleteNotificationChannel", "DeleteWebhook"), ("ACL_ALL_RESOURCES", "ALL_ACTIONS")),
    # The server would open connections for callers that may not be able to do so themselves.
    **dict.fromkeys(("PutNotificationChannel", "PutWebhook"), None),
    **dict.fromkeys(("GetArchive", "SetArchive"), None),
    **dict.fromkeys(("Backup", "ClusterStatus", "CopyForMember", "PieceOfCopy", "Join"), None),
    **dict.fromkeys(("DrainServer", "RemoveServer", "SplitShard", "TransferShard"), None),
}
# Those without a path for a Struct, most of which Rust handles.
WATCH_RPCS: dict[str, tuple[str, str] | None] = {
    **dict.fromkeys(("FollowWfRun", "GetPermitWait", "GetWfRunHistory", "GetWfRunMoment"), ("ACL_WORKFLOW", "READ")),
    "ListKeyEvents": ("ACL_EXTERNAL_EVENT", "READ"),
    **dict.fromkeys(("AwaitWfRun", "ListFailedHandlers", "ListKeyWaiters"), ("ACL_WORKFLOW", "READ")),
    "CompleteTaskInputs": ("ACL_TASK", "RUN"),
    **dict.fromkeys(("PauseTask", "ResumeTask"), ("ACL_TASK", "WRITE_METADATA")),
    **dict.fromkeys(("ClaimDefinitions", "ClaimReleases", "TransferDefinition"), ("ACL_TASK", "WRITE_METADATA")),
    **dict.fromkeys(("ListOwners", "ListWorkflowCalls", "ReadDefinitions"), ("ACL_WORKFLOW", "READ")),
    **dict.fromkeys(("PurgeTask", "RetryTaskNow", "RetryWfRunNow"), ("ACL_WORKFLOW", "RUN")),
    **dict.fromkeys(("DeletePerson", "ListPeople"), ("ACL_ALL_RESOURCES", "ALL_ACTIONS")),
    "CloseApplication": ("ACL_ALL_RESOURCES", "ALL_ACTIONS"),
    "ListFailingTasks": ("ACL_WORKFLOW", "READ"),
    "GetSchedule": ("ACL_WORKFLOW", "READ"),
    "ChangeSchedule": ("ACL_WORKFLOW", "RUN"),
    **dict.fromkeys(("GetInboxTask", "SearchInbox"), ("ACL_USER_TASK", "READ")),
    "ChangeInboxTask": ("ACL_USER_TASK", "RUN"),
    "ExportSignatures": ("ACL_USER_TASK", "READ"),
    "DeleteSignatures": ("ACL_WORKFLOW", "WRITE_METADATA"),
    **dict.fromkeys(("LiftLegalHold", "PlaceLegalHold"), ("ACL_WORKFLOW", "WRITE_METADATA")),
    **dict.fromkeys(("ListLegalHolds", "ReadHeldHistory"), ("ACL_WORKFLOW", "READ")),
    **dict.fromkeys(("GetWfSpecCode", "ListChildWorkflows", "ReadRows", "StageRows"), ("ACL_TASK", "RUN")),
    **dict.fromkeys(("GetTaskDefSchema", "ListLimitUse"), ("ACL_TASK", "READ")),
    "PutTaskDefWithSchema": ("ACL_TASK", "WRITE_METADATA"),
    **dict.fromkeys(("SetCopies", "TestNotificationChannel"), None),
    "GetWfSpecSource": ("ACL_WORKFLOW", "READ"),
    **dict.fromkeys(("ListWfSpecCode", "PutWfSpecSource", "PutWfSpecWithCode"), ("ACL_WORKFLOW", "WRITE_METADATA")),
    "SignWfSpecCode": ("ACL_WORKFLOW", "WRITE_METADATA"),
    "PutWorkerTrust": ("ACL_TASK", "RUN"),
    "RunAndAwaitWf": ("ACL_WORKFLOW", "RUN"),
    **dict.fromkeys(("CancelWfRun", "RerunWfRun", "SetVariable", "StartWfRun"), ("ACL_WORKFLOW", "RUN")),
    **dict.fromkeys(("ReportProgress", "SettleClaims", "WatchTaskAttempt", "WorkerSession"), ("ACL_TASK", "RUN")),
}
# Every known caller reaches its own records with these, and no others (tests/server/people).
PERSONAL_RPCS = {"GetPerson", "ListCases", "PutPerson", "RecordSignIn"}
NEED_A_SECOND_PERMISSION = {"ExportSignatures"}
GLOBAL_RESOURCES = ("ACL_PRINCIPAL", "ACL_TENANT", "ACL_QUOTA")
SINGLE_PERMISSIONS = [
    (resource, action)
    for resource, _ in ACLResource.items()
    for action, _ in ACLAction.items()
    if resource != "ACL_ALL_RESOURCES" and action != "ALL_ACTIONS"
]


@pytest.fixture(scope="module")
def provider() -> Iterator[Provider]:
    """An identity provider for all tests of this file."""
    with Provider() as provider:
        provider.token_info["stolen"] = {"active": False}
        yield provider


@pytest.fixture(scope="module")
def callers(provider: Provider, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callers]:
    """A principal for each single permission, one without any, and an admin; `anonymous` has no permission."""
    server = ServerProcess(tmp_path_factory.mktemp("rights") / "data", *provider.flags)
    with Callers(server.start()) as callers:
        callers.lock()
        callers.call(ADMIN, "PutTenant", PutTenantRequest(id="acme"))
        principals = {principal_with(grant): acls(grant) for grant in SINGLE_PERMISSIONS} | {"nobody": ServerACLs()}
        with ThreadPoolExecutor(max_workers=CALLS_AT_ONCE) as pool:
            list(pool.map(lambda principal: callers.put(ADMIN, *principal), principals.items()))
        callers.put(ADMIN, "of-acme", ServerACLs(), acme=ALL_PERMISSIONS)
        callers.put(ADMIN, "auditor", acls(("ACL_ALL_RESOURCES", "READ")))
        yield callers
    server.kill()


def test_the_table_is_about_every_rpc() -> None:
    """The table of the specification is complete."""
    contract = {method.name for method in DESCRIPTOR.services_by_name["LittleHorse"].methods}
    assert grants().keys() == contract


def check_each(
    check: Callable[[str, tuple[str, str] | None], list[str]], table: Mapping[str, tuple[str, str] | None] | None = None
) -> list[str]:
    """Returns the problems of all RPCs, of the contract unless a table is given.

    RPCs are checked in parallel, since each call is mostly waiting.
    """
    with ThreadPoolExecutor(max_workers=CALLS_AT_ONCE) as pool:
        rows = (table or grants()).items()
        return [problems for found in pool.map(lambda row: check(*row), rows) for problems in found]


def test_each_rpc_needs_exactly_its_permission(callers: Callers) -> None:
    """08/A-2 to A-4, A-8, P-8; 05/E-4: every other single permission is refused; the right one and an admin are not."""

    def problems(rpc: str, needed: tuple[str, str] | None) -> list[str]:
        opened = [grant for grant in SINGLE_PERMISSIONS if callers.code(principal_with(grant), rpc) != REFUSED]
        sufficient = (needed, ALTERNATIVES.get(rpc))
        expected = [grant for grant in SINGLE_PERMISSIONS if needed is None or grant in sufficient]
        found = [] if opened == expected else [f"{rpc} is open to {opened}"]
        if callers.code(ADMIN, rpc) in (REFUSED, "UNAUTHENTICATED"):
            found.append(f"{rpc} is refused to an admin")
        if (callers.code("nobody", rpc) == REFUSED) != (needed is not None):
            found.append(f"{rpc} without any right")
        return found

    assert not check_each(problems)


def test_callers_without_a_valid_token_get_nothing(callers: Callers) -> None:
    """08/G-1, N-3, N-5, N-9: every RPC needs a valid token."""

    def problems(rpc: str, _needed: tuple[str, str] | None) -> list[str]:
        codes = [callers.code(token, rpc) for token in (None, "", "stolen")]
        return [] if codes == ["UNAUTHENTICATED"] * 3 else [f"{rpc} returns without a valid token: {codes}"]

    assert not check_each(problems)


def test_permissions_are_limited_to_the_tenant(callers: Callers) -> None:
    """08/A-1, A-6, T-3: permissions in a tenant give none in other tenants, and none for resources outside tenants."""

    def problems(rpc: str, needed: tuple[str, str] | None) -> list[str]:
        refused = [
            callers.code(caller, rpc, tenant) == REFUSED
            for caller, tenant in (("of-acme", None), ("of-acme", "acme"), (ADMIN, "nowhere"))
        ]
        expected = [needed is not None, needed is not None and needed[0] in GLOBAL_RESOURCES, True]
        return [] if refused == expected else [f"{rpc} is refused in another tenant, its own, none: {refused}"]

    assert not check_each(problems)


def test_admin_rpcs_need_their_permissions(callers: Callers) -> None:
    """Each needs the permission for its purpose; access to files or the network of the server is for admins only."""
    assert ADMIN_RPCS.keys() == ADMIN_TABLE.keys() - WATCH_RPCS.keys() - PERSONAL_RPCS

    def problems(rpc: str, needed: tuple[str, str] | None) -> list[str]:
        path = f"lhadmin.Admin/{rpc}"
        opened = [grant for grant in SINGLE_PERMISSIONS if callers.code(principal_with(grant), path) != REFUSED]
        sufficient = () if rpc in NEED_A_SECOND_PERMISSION else (needed, ALTERNATIVES.get(rpc))
        expected = [grant for grant in SINGLE_PERMISSIONS if grant in sufficient]
        found = [] if opened == expected else [f"{rpc} is open to {opened}"]
        may_read = needed is not None and needed[1] == "READ"
        for caller, tenant, may in (
            ("nobody", None, False),
            ("auditor", None, may_read),
            ("of-acme", None, False),
            ("of-acme", "acme", needed is not None),
        ):
            if (callers.code(caller, path, tenant) != REFUSED) != may:
                found.append(f"{rpc} is {'refused' if may else 'open'} to {caller} in {tenant}")
        if callers.code(None, path) != "UNAUTHENTICATED":
            found.append(f"{rpc} is open without authentication")
        return found

    assert not check_each(problems, ADMIN_RPCS | WATCH_RPCS)


def test_files_need_a_right_in_the_tenant(callers: Callers) -> None:
    """03/E-9402, E-9405: an upload needs a right with which a file can be passed on, and a download any right."""

    def opened(rpc: str) -> list[tuple[str, str]]:
        path = f"lhadmin.Admin/{rpc}"
        assert [callers.code(caller, path) for caller in (None, "nobody", "of-acme")] == [
            "UNAUTHENTICATED",
            *[REFUSED] * 2,
        ]
        return [grant for grant in SINGLE_PERMISSIONS if callers.code(principal_with(grant), path) != REFUSED]

    resources = ("ACL_WORKFLOW", "ACL_TASK", "ACL_EXTERNAL_EVENT", "ACL_USER_TASK")
    assert set(opened("PutBlob")) == {(resource, "RUN") for resource in resources}
    assert opened("GetBlobChunk") == SINGLE_PERMISSIONS
