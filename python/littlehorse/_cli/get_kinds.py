"""Defines the kinds of objects that the verb `get` fetches with one call."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from google.protobuf.message import Message

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.commands.identity import principal_blocks
from littlehorse._cli.display import show
from littlehorse._cli.display.output import Block, CommandResult
from littlehorse._cli.display.show_any import message_blocks
from littlehorse._cli.errors import CliError
from littlehorse._cli.input.ids import parse_quota_id
from littlehorse._cli.input.values import id_number, id_parts, parse_wf_run_id
from littlehorse._connection.reads import all_results
from littlehorse._connection.rpc import AnyRpc
from littlehorse._connection.rpc_table import RPC
from littlehorse.model import (
    BulkJobId,
    CheckpointId,
    CorrelatedEventId,
    ExternalEventDefId,
    ExternalEventId,
    GetBulkJobRequest,
    GetLatestUserTaskDefRequest,
    InactiveThreadRunId,
    PrincipalId,
    SearchStructDefRequest,
    StructDefId,
    TaskDefId,
    TaskRunId,
    TenantId,
    UserTaskDefId,
    WorkflowEventDefId,
    WorkflowEventId,
    WorkflowMigrationPlanId,
)


@dataclass(frozen=True, slots=True)
class Kind:
    """A kind of object: the form of its id, the RPC, its request, and the function that formats the response."""

    id_format: str
    rpc: AnyRpc
    request: Callable[..., Message]
    show: Callable[..., Sequence[Block]] = message_blocks

    def get(self, connection: Connection, arguments: argparse.Namespace) -> CommandResult:
        """Fetches the object with the given id, whose parts may be separate or joined with `/`."""
        reply = connection.call(self.rpc, self.request(*id_parts(arguments.id, self.id_format)))
        return CommandResult(reply, self.show(reply))


def _external_event(run: str, event: str, guid: str) -> ExternalEventId:
    definition = ExternalEventDefId(name=event)
    return ExternalEventId(wf_run_id=parse_wf_run_id(run), external_event_def_id=definition, guid=guid)


def _workflow_event(run: str, event: str, number: str) -> WorkflowEventId:
    definition = WorkflowEventDefId(name=event)
    return WorkflowEventId(wf_run_id=parse_wf_run_id(run), workflow_event_def_id=definition, number=id_number(number))


def _checkpoint(run: str, guid: str, number: str) -> CheckpointId:
    task_run = TaskRunId(wf_run_id=parse_wf_run_id(run), task_guid=guid)
    return CheckpointId(task_run=task_run, checkpoint_number=id_number(number))


KINDS = {
    "external-event": Kind(
        "RUN/EVENT/GUID",
        RPC.GetExternalEvent,
        _external_event,
        show.external_event,
    ),
    "workflow-event": Kind("RUN/EVENT/NUMBER", RPC.GetWorkflowEvent, _workflow_event, show.workflow_event),
    "archived-thread": Kind(
        "RUN/THREAD",
        RPC.GetInactiveThreadRun,
        lambda run, thread: InactiveThreadRunId(wf_run_id=parse_wf_run_id(run), thread_run_number=id_number(thread)),
    ),
    "checkpoint": Kind("RUN/GUID/NUMBER", RPC.GetCheckpoint, _checkpoint),
    "workers": Kind(
        "TASK",
        RPC.GetTaskWorkerGroup,
        lambda name: TaskDefId(name=name),
        show.workers,
    ),
    "external-event-def": Kind("NAME", RPC.GetExternalEventDef, lambda name: ExternalEventDefId(name=name)),
    "workflow-event-def": Kind("NAME", RPC.GetWorkflowEventDef, lambda name: WorkflowEventDefId(name=name)),
    "tenant": Kind("TENANT", RPC.GetTenant, lambda name: TenantId(id=name)),
    "principal": Kind("PRINCIPAL", RPC.GetPrincipal, lambda name: PrincipalId(id=name), principal_blocks),
    "quota": Kind("TENANT[/PRINCIPAL]", RPC.GetQuota, parse_quota_id),
    "bulk-job": Kind("JOB", RPC.GetBulkJob, lambda name: GetBulkJobRequest(id=BulkJobId(id=name))),
    "migration-plan": Kind(
        "NAME",
        RPC.GetWorkflowMigrationPlan,
        lambda name: WorkflowMigrationPlanId(name=name),
    ),
}


def correlated_event_id(id: list[str]) -> CorrelatedEventId:
    """Parses KEY/EVENT. A key may contain slashes, the name of an event may not."""
    key, mark, event = "/".join(id).rpartition("/")
    if not mark:
        raise CliError(f"{event!r} is not an id of the form KEY/EVENT.", exit_code=2)
    return CorrelatedEventId(key=key, external_event_def_id=ExternalEventDefId(name=event))


def correlated_event(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls GetCorrelatedEvent."""
    reply = connection.call(RPC.GetCorrelatedEvent, correlated_event_id(arguments.id))
    return CommandResult(reply, show.correlated_event(reply))


def user_task_def(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls GetLatestUserTaskDef, or GetUserTaskDef for NAME/VERSION."""
    name, version = _versioned(arguments.id)
    if version is None:
        reply = connection.call(RPC.GetLatestUserTaskDef, GetLatestUserTaskDefRequest(name=name))
    else:
        reply = connection.call(RPC.GetUserTaskDef, UserTaskDefId(name=name, version=version))
    return CommandResult(reply, message_blocks(reply))


def struct_def(connection: Connection, arguments: argparse.Namespace) -> CommandResult:
    """Calls GetStructDef, for the latest version unless the id is NAME/VERSION."""
    name, version = _versioned(arguments.id)
    if version is None:
        version = _latest_struct_def(connection, name)
    reply = connection.call(RPC.GetStructDef, StructDefId(name=name, version=version))
    return CommandResult(reply, message_blocks(reply))


def _versioned(id: list[str]) -> tuple[str, int | None]:
    name, mark, version = "/".join(id).partition("/")
    return name, id_number(version) if mark else None


def _latest_struct_def(connection: Connection, name: str) -> int:
    """Searches for the latest version, because the contract has no RPC for it."""
    found: list[StructDefId] = all_results(connection.call, RPC.SearchStructDef, SearchStructDefRequest(name=name))
    if not found:
        raise CliError(f"There is no struct {name!r}.")
    return max(it.version for it in found)
