"""Defines the kinds of objects that the verb `search` finds with filters that are fields of the request."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from littlehorse._cli.display.show import error_text
from littlehorse._cli.input.values import value_text
from littlehorse._connection.admin.client import request_class
from littlehorse._connection.rpc import AnyRpc
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.display.statuses import bulk_job_status, run_status
from littlehorse._runs.fallback.names import node_title
from littlehorse._text.run_ids import run_name
from littlehorse._values.readers.durations import second_text
from littlehorse.model import BulkJobStatus, ExternalEventDefId, LHStatus, NodeRun, PrincipalId, WorkflowEventDefId


@dataclass(frozen=True, slots=True)
class Filter:
    """An argument of the command, and the field of the request that it sets."""

    argument: str
    field: str
    help: str
    read: Callable[[str], Any] = str
    choices: Sequence[str] | None = None
    is_required: bool = False
    to_choice: Callable[[str], str] = str.lower

    def declare(self, parser: argparse._ActionsContainer) -> None:
        """Adds the argument: the names of a flag, or a positional argument if its name is in capitals."""
        options: dict[str, Any] = {"help": self.help, "choices": self.choices}
        if self.choices:
            options["type"] = self.to_choice
        if self.argument.startswith("--"):
            if self.choices is not _YES_OR_NO:
                options["metavar"] = self.argument.split()[0].removeprefix("--").upper()
            parser.add_argument(*self.argument.split(), dest=self.field, required=self.is_required, **options)
        else:
            nargs = None if self.is_required else "?"
            parser.add_argument(self.field, metavar=self.argument, nargs=nargs, **options)


class _Details(NamedTuple):
    """The further columns for which each result is fetched."""

    rpc: AnyRpc
    headings: Sequence[str]
    cells_of: Callable[[Any], list[str]]


@dataclass(frozen=True, slots=True)
class Kind:
    """A kind of object: the RPC that finds it, its filters, and the columns of the results."""

    rpc: AnyRpc
    filters: Sequence[Filter]
    columns: Sequence[str]
    row: Callable[[Any], list[str]]
    has_span: bool = False
    is_reversible: bool = False
    """Whether an index orders the results by time, so that the newest can be found without reading all."""
    details: _Details | None = None

    def request_of(self, arguments: argparse.Namespace, **page: Any) -> Any:
        """Returns the request with all filters that the command line sets."""
        values = {found.field: getattr(arguments, found.field) for found in self.filters}
        fields = {
            found.field: found.read(values[found.field]) for found in self.filters if values[found.field] is not None
        }
        span = {"earliest_start": arguments.earliest, "latest_start": arguments.latest} if self.has_span else {}
        return request_class(self.rpc)(**fields, **span, **page)


def _yes_or_no(argument: str, field: str, help: str) -> Filter:
    return Filter(argument, field, help, read=lambda text: text == "yes", choices=_YES_OR_NO)


def _event(name: str) -> ExternalEventDefId:
    return ExternalEventDefId(name=name)


def _name_cells(id: Any) -> list[str]:
    return [id.name]


def _version_cells(id: Any) -> list[str]:
    return [id.name, str(id.version)]


def _step_cells(step: NodeRun) -> list[str]:
    return [node_title(step.node_name), second_text(step.arrival_time), error_text(step.error_message)]


def _event_cells(event: Any) -> list[str]:
    return [second_text(event.created_at), value_text(event.content)]


_PREFIX = Filter("PREFIX", "prefix", "only names that begin with this text")
_NAME = Filter("--name", "name", "all versions of this name")
_YES_OR_NO = ("yes", "no")

KINDS = {
    "task-def": Kind(RPC.SearchTaskDef, [_PREFIX], ["TASK DEF"], _name_cells),
    "node-run": Kind(
        RPC.SearchNodeRun,
        [
            Filter(
                "STATUS",
                "status",
                "e.g. running or failed",
                choices=LHStatus.keys(),
                is_required=True,
                to_choice=run_status,
            ),
            Filter("--event", "external_event_def", "only steps that wait for this external event", read=_event),
        ],
        ["WF RUN", "THREAD", "POSITION"],
        lambda found: [run_name(found.wf_run_id), str(found.thread_run_number), str(found.position)],
        has_span=True,
        details=_Details(RPC.GetNodeRun, ["STEP", "STARTED", "ERROR"], _step_cells),
    ),
    "external-event": Kind(
        RPC.SearchExternalEvent,
        [
            Filter("EVENT", "external_event_def_id", "name of the event", read=_event, is_required=True),
            _yes_or_no("--claimed", "is_claimed", "whether a step has taken the event"),
        ],
        ["WF RUN", "EVENT", "GUID"],
        lambda found: [run_name(found.wf_run_id), found.external_event_def_id.name, found.guid],
        has_span=True,
        is_reversible=True,
        details=_Details(RPC.GetExternalEvent, ["TIME", "CONTENT"], _event_cells),
    ),
    "correlated-event": Kind(
        RPC.SearchCorrelatedEvent,
        [
            Filter("EVENT", "external_event_def_id", "name of the event", read=_event, is_required=True),
            _yes_or_no("--reached", "has_external_events", "whether a run has received the event"),
        ],
        ["EVENT", "KEY"],
        lambda found: [found.external_event_def_id.name, found.key],
        has_span=True,
        is_reversible=True,
        details=_Details(RPC.GetCorrelatedEvent, ["TIME", "CONTENT"], _event_cells),
    ),
    "workflow-event": Kind(
        RPC.SearchWorkflowEvent,
        [
            Filter(
                "EVENT",
                "workflow_event_def_id",
                "name of the event",
                read=lambda name: WorkflowEventDefId(name=name),
                is_required=True,
            )
        ],
        ["WF RUN", "EVENT", "NUMBER"],
        lambda found: [run_name(found.wf_run_id), found.workflow_event_def_id.name, str(found.number)],
        has_span=True,
        is_reversible=True,
        details=_Details(RPC.GetWorkflowEvent, ["TIME", "CONTENT"], _event_cells),
    ),
    "external-event-def": Kind(RPC.SearchExternalEventDef, [_PREFIX], ["EXTERNAL EVENT DEF"], _name_cells),
    "workflow-event-def": Kind(RPC.SearchWorkflowEventDef, [_PREFIX], ["WORKFLOW EVENT DEF"], _name_cells),
    "user-task-def": Kind(RPC.SearchUserTaskDef, [_PREFIX, _NAME], ["USER TASK DEF", "VERSION"], _version_cells),
    "struct-def": Kind(RPC.SearchStructDef, [_PREFIX, _NAME], ["STRUCT DEF", "VERSION"], _version_cells),
    "tenant": Kind(RPC.SearchTenant, [], ["TENANT"], lambda found: [found.id]),
    "principal": Kind(
        RPC.SearchPrincipal,
        [
            _yes_or_no("--admin", "is_admin", "whether they are administrators"),
            Filter("--tenant", "tenant_id", "only principals with their own rights in this tenant"),
        ],
        ["PRINCIPAL"],
        lambda found: [found.id],
        has_span=True,
    ),
    "quota": Kind(
        RPC.SearchQuota,
        [
            Filter("--tenant", "tenant_id", "only quotas of this tenant"),
            Filter("--principal", "principal", "only quotas of this principal", read=lambda id: PrincipalId(id=id)),
        ],
        ["TENANT", "PRINCIPAL"],
        lambda found: [found.tenant.id, found.principal.id],
    ),
    "bulk-job": Kind(
        RPC.SearchBulkJob,
        [Filter("--status", "status", "e.g. running", choices=BulkJobStatus.keys(), to_choice=bulk_job_status)],
        ["BULK JOB"],
        lambda found: [found.id],
    ),
    "migration-plan": Kind(
        RPC.SearchWorkflowMigrationPlan,
        [_PREFIX, Filter("--workflow --wf-spec", "wf_spec_name", "only plans of this workflow")],
        ["MIGRATION PLAN"],
        _name_cells,
    ),
}
