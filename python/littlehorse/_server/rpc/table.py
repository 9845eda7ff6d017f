"""Maps each cold RPC to its handler, and calls the handlers for the engine with serialized messages.

To add an RPC: a function in the file of its noun, a row here, and a row in the route table of the frontend. An
administrative RPC also needs its messages in `proto/admin/admin.proto`.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from google.protobuf.message import DecodeError, Message
from google.protobuf.unknown_fields import UnknownFieldSet

from littlehorse import model
from littlehorse._connection.admin import admin_pb2 as admin
from littlehorse._connection.admin import definition_owners_pb2 as owners
from littlehorse._connection.admin import legal_holds_pb2 as holds
from littlehorse._connection.admin import people_pb2
from littlehorse._connection.admin import signed_forms_pb2 as signed_forms
from littlehorse._connection.admin import task_queue_pb2 as task_queue
from littlehorse._connection.admin import workflow_code_pb2 as code
from littlehorse._connection.admin.task_schema_pb2 import PutTaskDefWithSchemaRequest
from littlehorse._server.cluster.membership.server_calls import ServerCalls
from littlehorse._server.data_services import Call
from littlehorse._server.errors import Code, CopyError, RpcError, invalid
from littlehorse._server.rpc import (
    acknowledgement,
    backup,
    bulk_job,
    changes,
    cluster,
    identity,
    limit,
    metrics,
    notification_channel,
    on_call,
    people,
    principal,
    quota,
    repair,
    saved_view,
)
from littlehorse._server.rpc.definitions import (
    applications,
    bulk_reads,
    external_event_def,
    migration_plan,
    ownership,
    releases,
    struct_def,
    task_def,
    task_def_schema,
    user_task_def,
    wf_spec,
    wf_spec_code,
    wf_spec_source,
    workflow_event_def,
)
from littlehorse._server.rpc.definitions.store_definition import MACHINE_VERSION_MIN, require_upgraded_members
from littlehorse._server.rpc.definitions.unknown_fields import UnknownFields
from littlehorse._server.rpc.runs import (
    inbox,
    legal_holds,
    node_run,
    purge,
    retries,
    scheduled_wf_run,
    search_event,
    search_task_run,
    search_user_task_run,
    search_variable,
    search_wf_run,
    signatures,
    wf_run,
)
from littlehorse._server.rpc.runs.erasure import deletion as erasure_deletion
from littlehorse._server.rpc.runs.erasure import search as erasure_search
from littlehorse._server.services import Services


@dataclass(frozen=True, slots=True)
class RpcEntry:
    """One cold RPC: the type of its request and its handler.

    `is_strict`: unknown fields are rejected. If they were ignored, a misspelt or newer filter would apply an action to
    all runs instead of a few.
    """

    request: type[Message]
    handler: Callable[[Services, Call, Any], Message]
    is_strict: bool = False


TABLE: dict[str, RpcEntry] = {
    "CountNodeRun": RpcEntry(model.CountNodeRunRequest, node_run.count),
    "CreateBulkJob": RpcEntry(model.CreateBulkJobRequest, bulk_job.create),
    "DeleteBulkJob": RpcEntry(model.DeleteBulkJobRequest, bulk_job.delete),
    "DeleteExternalEventDef": RpcEntry(model.DeleteExternalEventDefRequest, external_event_def.delete),
    "DeletePrincipal": RpcEntry(model.DeletePrincipalRequest, principal.delete),
    "DeleteQuota": RpcEntry(model.DeleteQuotaRequest, quota.delete),
    "DeleteStructDef": RpcEntry(model.DeleteStructDefRequest, struct_def.delete),
    "DeleteTaskDef": RpcEntry(model.DeleteTaskDefRequest, task_def.delete),
    "DeleteUserTaskDef": RpcEntry(model.DeleteUserTaskDefRequest, user_task_def.delete),
    "DeleteWfSpec": RpcEntry(model.DeleteWfSpecRequest, wf_spec.delete),
    "DeleteWorkflowEventDef": RpcEntry(model.DeleteWorkflowEventDefRequest, workflow_event_def.delete),
    "GetBulkJob": RpcEntry(model.GetBulkJobRequest, bulk_job.get),
    "DeleteWorkflowMigrationPlan": RpcEntry(model.DeleteWorkflowMigrationPlanRequest, migration_plan.delete),
    "GetExternalEventDef": RpcEntry(model.ExternalEventDefId, external_event_def.get),
    "GetLatestUserTaskDef": RpcEntry(model.GetLatestUserTaskDefRequest, user_task_def.get_latest),
    "GetLatestWfSpec": RpcEntry(model.GetLatestWfSpecRequest, wf_spec.get_latest),
    "GetMetricWindow": RpcEntry(model.MetricWindowId, metrics.get_window),
    "GetPrincipal": RpcEntry(model.PrincipalId, principal.get),
    "GetQuota": RpcEntry(model.QuotaId, quota.get),
    "GetStructDef": RpcEntry(model.StructDefId, struct_def.get),
    "GetTaskDef": RpcEntry(model.TaskDefId, task_def.get),
    "GetTenant": RpcEntry(model.TenantId, identity.get_tenant),
    "GetUserTaskDef": RpcEntry(model.UserTaskDefId, user_task_def.get),
    "GetWfSpec": RpcEntry(model.WfSpecId, wf_spec.get),
    "GetWorkflowEventDef": RpcEntry(model.WorkflowEventDefId, workflow_event_def.get),
    "GetWorkflowMigrationPlan": RpcEntry(model.WorkflowMigrationPlanId, migration_plan.get),
    "ListQuotaUsageMetrics": RpcEntry(model.ListQuotaUsageMetricsRequest, metrics.list_quotas),
    "ListTaskMetrics": RpcEntry(model.ListTaskMetricsRequest, metrics.list_tasks),
    "ListWfMetrics": RpcEntry(model.ListWfMetricsRequest, metrics.list_workflows),
    "PutExternalEventDef": RpcEntry(model.PutExternalEventDefRequest, external_event_def.put),
    "PutPrincipal": RpcEntry(model.PutPrincipalRequest, principal.put),
    "PutQuota": RpcEntry(model.PutQuotaRequest, quota.put),
    "PutStructDef": RpcEntry(model.PutStructDefRequest, struct_def.put),
    "PutTaskDef": RpcEntry(model.PutTaskDefRequest, task_def.put),
    "PutTenant": RpcEntry(model.PutTenantRequest, identity.put_tenant),
    "PutUserTaskDef": RpcEntry(model.PutUserTaskDefRequest, user_task_def.put),
    "PutWfSpec": RpcEntry(model.PutWfSpecRequest, wf_spec.put),
    "PutWorkflowEventDef": RpcEntry(model.PutWorkflowEventDefRequest, workflow_event_def.put),
    "PutWorkflowMigrationPlan": RpcEntry(model.PutWorkflowMigrationPlanRequest, migration_plan.put),
    "SearchBulkJob": RpcEntry(model.SearchBulkJobRequest, bulk_job.search),
    "SearchCorrelatedEvent": RpcEntry(model.SearchCorrelatedEventRequest, search_event.correlated_events),
    "SearchExternalEvent": RpcEntry(model.SearchExternalEventRequest, search_event.external_events),
    "SearchExternalEventDef": RpcEntry(model.SearchExternalEventDefRequest, external_event_def.search),
    "SearchNodeRun": RpcEntry(model.SearchNodeRunRequest, search_event.node_runs),
    "SearchPrincipal": RpcEntry(model.SearchPrincipalRequest, principal.search),
    "SearchQuota": RpcEntry(model.SearchQuotaRequest, quota.search),
    "SearchScheduledWfRun": RpcEntry(model.SearchScheduledWfRunRequest, scheduled_wf_run.search),
    "SearchStructDef": RpcEntry(model.SearchStructDefRequest, struct_def.search),
    "SearchTaskDef": RpcEntry(model.SearchTaskDefRequest, task_def.search),
    "SearchTaskRun": RpcEntry(model.SearchTaskRunRequest, search_task_run.search),
    "SearchTenant": RpcEntry(model.SearchTenantRequest, identity.search_tenant),
    "SearchUserTaskDef": RpcEntry(model.SearchUserTaskDefRequest, user_task_def.search),
    "SearchUserTaskRun": RpcEntry(model.SearchUserTaskRunRequest, search_user_task_run.search),
    "SearchVariable": RpcEntry(model.SearchVariableRequest, search_variable.search),
    "SearchWfMetricWindow": RpcEntry(model.SearchWfMetricWindowRequest, metrics.search_workflows),
    "SearchWfRun": RpcEntry(model.SearchWfRunRequest, search_wf_run.search),
    "SearchWfSpec": RpcEntry(model.SearchWfSpecRequest, wf_spec.search),
    "SearchWorkflowEvent": RpcEntry(model.SearchWorkflowEventRequest, search_event.workflow_events),
    "SearchWorkflowEventDef": RpcEntry(model.SearchWorkflowEventDefRequest, workflow_event_def.search),
    "SearchWorkflowMigrationPlan": RpcEntry(model.SearchWorkflowMigrationPlanRequest, migration_plan.search),
    "ValidateStructDefEvolution": RpcEntry(model.ValidateStructDefEvolutionRequest, struct_def.validate_evolution),
}

# Administrative RPCs, which the contract does not have: `proto/admin/admin.proto` declares them.
ADMIN_TABLE = {
    "AcknowledgeCause": RpcEntry(admin.AcknowledgeCauseRequest, acknowledgement.acknowledge),
    "Backup": RpcEntry(admin.BackupRequest, backup.take),
    "ChangeRepair": RpcEntry(admin.ChangeRepairRequest, repair.change, is_strict=True),
    "ClaimDefinitions": RpcEntry(owners.ClaimDefinitionsRequest, ownership.claim, is_strict=True),
    "ClaimReleases": RpcEntry(owners.ClaimReleasesRequest, releases.claim),
    "CloseApplication": RpcEntry(owners.CloseApplicationRequest, applications.close, is_strict=True),
    "ClusterStatus": RpcEntry(admin.ClusterStatusRequest, cluster.status),
    "CopyForMember": RpcEntry(admin.CopyForMemberRequest, cluster.copy_for_member),
    "CountWfRuns": RpcEntry(admin.CountWfRunsRequest, wf_run.count),
    "CreateRepair": RpcEntry(admin.CreateRepairRequest, repair.create, is_strict=True),
    "DeleteLimit": RpcEntry(admin.DeleteLimitRequest, limit.delete),
    "DeleteNotificationChannel": RpcEntry(admin.DeleteNotificationChannelRequest, notification_channel.delete),
    "DeletePerson": RpcEntry(people_pb2.PersonName, people.delete),
    "DeleteSavedView": RpcEntry(admin.DeleteSavedViewRequest, saved_view.delete),
    "DeleteSignatures": RpcEntry(signed_forms.DeleteSignaturesRequest, signatures.delete, is_strict=True),
    "DeleteWebhook": RpcEntry(admin.DeleteWebhookRequest, changes.delete_webhook),
    "DrainServer": RpcEntry(admin.DrainServerRequest, cluster.drain_server),
    "EraseWfRuns": RpcEntry(admin.EraseWfRunsRequest, erasure_deletion.erase, is_strict=True),
    "ExportSignatures": RpcEntry(signed_forms.ExportSignaturesRequest, signatures.export),
    "FindWfRunsByValue": RpcEntry(admin.FindWfRunsByValueRequest, erasure_search.find, is_strict=True),
    "GetArchive": RpcEntry(admin.GetArchiveRequest, backup.get_archive),
    "GetInboxTask": RpcEntry(model.UserTaskRunId, inbox.get),
    "GetLimit": RpcEntry(admin.GetLimitRequest, limit.get),
    "GetPerson": RpcEntry(people_pb2.PersonName, people.get),
    "GetRepair": RpcEntry(admin.GetRepairRequest, repair.get),
    "GetTaskDefSchema": RpcEntry(model.TaskDefId, task_def_schema.get),
    "GetWfSpecCode": RpcEntry(model.WfSpecId, wf_spec_code.get),
    "GetWfSpecSource": RpcEntry(admin.GetWfSpecSourceRequest, wf_spec_source.get),
    "Join": RpcEntry(admin.JoinRequest, cluster.join),
    "LiftLegalHold": RpcEntry(holds.LiftLegalHoldRequest, legal_holds.lift, is_strict=True),
    "ListBackups": RpcEntry(admin.ListBackupsRequest, backup.list_all),
    "ListCases": RpcEntry(people_pb2.ListCasesRequest, people.list_cases),
    "ListChildWorkflows": RpcEntry(admin.ListChildWorkflowsRequest, wf_spec.list_children),
    "ListFailedHandlers": RpcEntry(admin.ListFailedHandlersRequest, wf_run.failed_handlers),
    "ListFailingTasks": RpcEntry(task_queue.ListFailingTasksRequest, retries.list_failing),
    "ListLegalHolds": RpcEntry(holds.ListLegalHoldsRequest, legal_holds.list_all),
    "ListLimits": RpcEntry(admin.ListLimitsRequest, limit.list_all),
    "ListNotificationChannels": RpcEntry(admin.ListNotificationChannelsRequest, notification_channel.list_all),
    "ListOldestTasks": RpcEntry(model.SearchTaskRunRequest, search_task_run.rows),
    "ListOldestWfRuns": RpcEntry(model.SearchWfRunRequest, wf_run.oldest_rows),
    "ListOwners": RpcEntry(owners.ListOwnersRequest, ownership.list_all),
    "ListPeople": RpcEntry(people_pb2.ListPeopleRequest, people.list_all),
    "ListRepairs": RpcEntry(admin.ListRepairsRequest, repair.list_all),
    "ListSavedViews": RpcEntry(admin.ListSavedViewsRequest, saved_view.list_all),
    "ListSchedules": RpcEntry(admin.ListSchedulesRequest, scheduled_wf_run.rows, is_strict=True),
    "ListWebhooks": RpcEntry(admin.ListWebhooksRequest, changes.list_webhooks),
    "ListWfRuns": RpcEntry(model.SearchWfRunRequest, wf_run.rows),
    "ListWfSpecCode": RpcEntry(code.ListWfSpecCodeRequest, wf_spec_code.list_all),
    "ListWorkflowCalls": RpcEntry(owners.ListWorkflowCallsRequest, wf_spec.list_calls),
    "PieceOfCopy": RpcEntry(admin.PieceOfCopyRequest, cluster.piece_of_copy),
    "PauseTask": RpcEntry(task_queue.PauseTaskRequest, limit.pause_task),
    "PlaceLegalHold": RpcEntry(holds.PlaceLegalHoldRequest, legal_holds.place, is_strict=True),
    "PurgeTask": RpcEntry(task_queue.PurgeTaskRequest, purge.purge_task, is_strict=True),
    "PutLimit": RpcEntry(admin.Limit, limit.put, is_strict=True),
    "PutNotificationChannel": RpcEntry(admin.PutNotificationChannelRequest, notification_channel.put, is_strict=True),
    "PutPerson": RpcEntry(people_pb2.PutPersonRequest, people.put, is_strict=True),
    "PutSavedView": RpcEntry(admin.PutSavedViewRequest, saved_view.put, is_strict=True),
    "PutTaskDefWithSchema": RpcEntry(PutTaskDefWithSchemaRequest, task_def_schema.put),
    "PutWebhook": RpcEntry(admin.PutWebhookRequest, changes.put_webhook, is_strict=True),
    "PutWfSpecSource": RpcEntry(admin.PutWfSpecSourceRequest, wf_spec_source.put),
    "PutWfSpecWithCode": RpcEntry(code.PutWfSpecWithCodeRequest, wf_spec_code.put),
    "PutWorkerTrust": RpcEntry(code.PutWorkerTrustRequest, wf_spec_code.put_worker_trust),
    "ReadChanges": RpcEntry(admin.ReadChangesRequest, changes.read, is_strict=True),
    "ReadDefinitions": RpcEntry(owners.ReadDefinitionsRequest, bulk_reads.read),
    "ReadHeldHistory": RpcEntry(holds.ReadHeldHistoryRequest, legal_holds.read_history),
    "RecordSignIn": RpcEntry(people_pb2.RecordSignInRequest, people.record_sign_in),
    "RemoveServer": RpcEntry(admin.RemoveServerRequest, cluster.remove_server),
    "ResumeTask": RpcEntry(task_queue.ResumeTaskRequest, limit.resume_task),
    "RetryTaskNow": RpcEntry(task_queue.RetryTaskNowRequest, retries.retry_task, is_strict=True),
    "RetryWfRunNow": RpcEntry(task_queue.RetryWfRunNowRequest, retries.retry_run, is_strict=True),
    "SearchInbox": RpcEntry(admin.SearchInboxRequest, inbox.search, is_strict=True),
    "SetArchive": RpcEntry(admin.SetArchiveRequest, backup.set_archive, is_strict=True),
    "SetCopies": RpcEntry(admin.SetCopiesRequest, cluster.set_copies),
    "SignWfSpecCode": RpcEntry(code.SignWfSpecCodeRequest, wf_spec_code.sign),
    "SplitShard": RpcEntry(admin.SplitShardRequest, cluster.split_shard),
    "SumTaskMetrics": RpcEntry(model.ListTaskMetricsRequest, metrics.sum_tasks),
    "TestNotificationChannel": RpcEntry(admin.TestNotificationChannelRequest, notification_channel.send_trial),
    "TransferDefinition": RpcEntry(owners.Ownership, ownership.transfer, is_strict=True),
    "TransferShard": RpcEntry(admin.TransferShardRequest, cluster.transfer_shard),
}

# RPCs whose requests are definitions, which `UnknownFields` checks.
DEFINITION_RPCS = frozenset([
    "PutExternalEventDef", "PutStructDef", "PutTaskDef", "PutUserTaskDef", "PutWfSpec", "PutWorkflowEventDef",
    "PutWorkflowMigrationPlan", "ValidateStructDefEvolution",
])  # fmt: skip
# RPCs that write definitions or begin operations, which a release before the previous one would misread. The RPCs that
# take rights away, or with which operators finish an upgrade, are not among them.
GATED_RPCS = frozenset(rpc for rpc in (*TABLE, *ADMIN_TABLE) if rpc.startswith("Put")) | {
    "ChangeRepair", "ClaimDefinitions", "ClaimReleases", "CloseApplication", "CreateRepair", "PurgeTask",
    "RetryTaskNow", "RetryWfRunNow", "SetArchive", "SetCopies", "SignWfSpecCode", "SplitShard", "TransferDefinition",
}  # fmt: skip

# RPCs that operators repeat while they watch a server restart. They need parts that start just after the engine.
CLUSTER_RPCS = frozenset({"ClusterStatus", "GetArchive"})
CLUSTER_START_SECONDS = 1.0


class ColdRpcs:
    """Implements `littlehorse._server.ports.ColdHandler`. It precedes the engine, and the services follow."""

    def __init__(self) -> None:
        self._services: Services | None = None
        self._has_cluster = threading.Event()
        self._unknown_fields = UnknownFields()
        self.server_calls: ServerCalls | None = None
        """Procedures for other servers."""

    def serve(self, services: Services) -> None:
        """Sets the services of the handlers. Raises LookupError if a cold RPC of the frontend has no handler here."""
        missing = sorted(name for name, kind in services.engine.routes() if kind == "cold" and name not in TABLE)
        if missing:
            raise LookupError(f"cold RPCs without a handler: {', '.join(missing)}")
        self._services = services
        if services.cluster is not None:
            self._has_cluster.set()

    def handle_server_call(self, rpc: str, request: bytes, /) -> bytes:
        """Handles the call of another server. Raises RpcError."""
        if self.server_calls is None:
            raise RpcError(Code.UNAVAILABLE, "The server is starting: try again in a moment.")
        return self.server_calls.handle(rpc, request)

    def __call__(self, rpc: str, request: bytes, tenant: str, principal: str, profile: bytes = b"", /) -> bytes:
        """Handles `rpc`. Raises RpcError for an error status; any other exception is a bug, which the frontend logs."""
        if self._services is None:
            raise RpcError(Code.UNAVAILABLE, "Server Initializing: try again in a moment.")
        if rpc in CLUSTER_RPCS:
            self._has_cluster.wait(CLUSTER_START_SECONDS)
        entry = TABLE.get(rpc) or ADMIN_TABLE[rpc]
        message = _parse(rpc, entry, request)
        if rpc in DEFINITION_RPCS:
            self._unknown_fields.check(rpc, message)
        call = Call(tenant, principal, admin.CallerProfile.FromString(profile))
        try:
            if rpc in GATED_RPCS:
                require_upgraded_members(self._services, MACHINE_VERSION_MIN, f"{rpc} is not possible")
            if call.profile.is_confined:
                call = on_call.confine(self._services, call, rpc, message)
            return entry.handler(self._services, call, message).SerializeToString()
        except CopyError as error:
            raise RpcError(Code.FAILED_PRECONDITION, str(error)) from error
        except TimeoutError as error:
            text = f"{rpc} did not finish in time; it may still take effect."
            raise RpcError(Code.DEADLINE_EXCEEDED, text) from error


def _parse(rpc: str, entry: RpcEntry, request: bytes) -> Message:
    """Returns the request as the handler takes it. Raises INVALID_ARGUMENT."""
    kind = entry.request
    try:
        message = kind.FromString(request)
    except DecodeError as error:
        raise invalid(f"The request of {rpc} is not a valid {kind.DESCRIPTOR.name}.") from error
    if entry.is_strict and len(unknown := UnknownFieldSet(message)):
        name = f"{kind.DESCRIPTOR.name}.{unknown[0].field_number}"
        raise invalid(f"This server has an older release than the client, and does not support the field {name}.")
    return message
