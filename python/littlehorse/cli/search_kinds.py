"""Defines the kinds of objects that `lh search` finds with filters that are fields of the request."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from littlehorse.cli.input.statuses import run_status
from littlehorse.model import (
    BulkJobStatus,
    ExternalEventDefId,
    LHStatus,
    PrincipalId,
    SearchBulkJobRequest,
    SearchCorrelatedEventRequest,
    SearchExternalEventDefRequest,
    SearchExternalEventRequest,
    SearchNodeRunRequest,
    SearchPrincipalRequest,
    SearchQuotaRequest,
    SearchStructDefRequest,
    SearchTenantRequest,
    SearchUserTaskDefRequest,
    SearchWorkflowEventDefRequest,
    SearchWorkflowEventRequest,
    SearchWorkflowMigrationPlanRequest,
    WorkflowEventDefId,
)
from littlehorse.text.run_ids import run_name


@dataclass(frozen=True, slots=True)
class Filter:
    """An argument of the command, and the field of the request that it sets."""

    argument: str
    field: str
    help: str
    read: Callable[[str], Any] = str
    choices: Sequence[str] | None = None
    is_required: bool = False

    def declare(self, parser: argparse._ActionsContainer) -> None:
        """Adds the argument: a flag, or a positional argument if its name is in capitals."""
        options: dict[str, Any] = {"help": self.help, "choices": self.choices}
        if self.choices:
            options["type"] = str.lower if self.choices[0].islower() else run_status
        if self.argument.startswith("--"):
            if not self.choices:
                options["metavar"] = self.argument.removeprefix("--").upper()
            parser.add_argument(self.argument, dest=self.field, required=self.is_required, **options)
        else:
            nargs = None if self.is_required else "?"
            parser.add_argument(self.field, metavar=self.argument, nargs=nargs, **options)


@dataclass(frozen=True, slots=True)
class Kind:
    """A kind of object: the RPC that finds it, its request and filters, and the columns of the results."""

    text: str
    rpc: str
    request: Callable[..., Any]
    filters: Sequence[Filter]
    columns: Sequence[str]
    row: Callable[[Any], list[str]]
    has_span: bool = False

    def request_of(self, arguments: argparse.Namespace, **page: Any) -> Any:
        """Returns the request with all filters that the command line sets."""
        values = {found.field: getattr(arguments, found.field) for found in self.filters}
        fields = {
            found.field: found.read(values[found.field]) for found in self.filters if values[found.field] is not None
        }
        span = {"earliest_start": arguments.earliest, "latest_start": arguments.latest} if self.has_span else {}
        return self.request(**fields, **span, **page)


def _is_yes(text: str) -> bool:
    return text == "yes"


def _event(name: str) -> ExternalEventDefId:
    return ExternalEventDefId(name=name)


_PREFIX = Filter("PREFIX", "prefix", "only names that begin with this text")
_NAME = Filter("--name", "name", "all versions of this name")
_YES_OR_NO = ("yes", "no")

KINDS = {
    "node-run": Kind(
        "steps of WfRuns",
        "SearchNodeRun",
        SearchNodeRunRequest,
        [
            Filter("STATUS", "status", "e.g. RUNNING, ERROR", choices=LHStatus.keys(), is_required=True),
            Filter("--event", "external_event_def", "only steps that wait for this external event", read=_event),
        ],
        ["WF RUN", "THREAD", "POSITION"],
        lambda found: [run_name(found.wf_run_id), str(found.thread_run_number), str(found.position)],
        has_span=True,
    ),
    "external-event": Kind(
        "events that were sent to WfRuns",
        "SearchExternalEvent",
        SearchExternalEventRequest,
        [
            Filter("EVENT", "external_event_def_id", "name of the ExternalEventDef", read=_event, is_required=True),
            Filter("--claimed", "is_claimed", "whether a step has taken the event", read=_is_yes, choices=_YES_OR_NO),
        ],
        ["WF RUN", "EVENT", "GUID"],
        lambda found: [run_name(found.wf_run_id), found.external_event_def_id.name, found.guid],
        has_span=True,
    ),
    "correlated-event": Kind(
        "events that were sent with a key",
        "SearchCorrelatedEvent",
        SearchCorrelatedEventRequest,
        [
            Filter("EVENT", "external_event_def_id", "name of the ExternalEventDef", read=_event, is_required=True),
            Filter(
                "--reached",
                "has_external_events",
                "whether a WfRun has received the event",
                read=_is_yes,
                choices=_YES_OR_NO,
            ),
        ],
        ["EVENT", "KEY"],
        lambda found: [found.external_event_def_id.name, found.key],
        has_span=True,
    ),
    "workflow-event": Kind(
        "events that WfRuns threw",
        "SearchWorkflowEvent",
        SearchWorkflowEventRequest,
        [
            Filter(
                "EVENT",
                "workflow_event_def_id",
                "name of the WorkflowEventDef",
                read=lambda name: WorkflowEventDefId(name=name),
                is_required=True,
            )
        ],
        ["WF RUN", "EVENT", "NUMBER"],
        lambda found: [run_name(found.wf_run_id), found.workflow_event_def_id.name, str(found.number)],
        has_span=True,
    ),
    "external-event-def": Kind(
        "ExternalEventDefs",
        "SearchExternalEventDef",
        SearchExternalEventDefRequest,
        [_PREFIX],
        ["EXTERNAL EVENT DEF"],
        lambda found: [found.name],
    ),
    "workflow-event-def": Kind(
        "WorkflowEventDefs",
        "SearchWorkflowEventDef",
        SearchWorkflowEventDefRequest,
        [_PREFIX],
        ["WORKFLOW EVENT DEF"],
        lambda found: [found.name],
    ),
    "user-task-def": Kind(
        "UserTaskDefs: forms",
        "SearchUserTaskDef",
        SearchUserTaskDefRequest,
        [_PREFIX, _NAME],
        ["USER TASK DEF", "VERSION"],
        lambda found: [found.name, str(found.version)],
    ),
    "struct-def": Kind(
        "StructDefs",
        "SearchStructDef",
        SearchStructDefRequest,
        [_PREFIX, _NAME],
        ["STRUCT DEF", "VERSION"],
        lambda found: [found.name, str(found.version)],
    ),
    "tenant": Kind("tenants", "SearchTenant", SearchTenantRequest, [], ["TENANT"], lambda found: [found.id]),
    "principal": Kind(
        "principals",
        "SearchPrincipal",
        SearchPrincipalRequest,
        [
            Filter("--admin", "is_admin", "whether they are administrators", read=_is_yes, choices=_YES_OR_NO),
            Filter("--tenant", "tenant_id", "only principals with their own rights in this tenant"),
        ],
        ["PRINCIPAL"],
        lambda found: [found.id],
        has_span=True,
    ),
    "quota": Kind(
        "quotas",
        "SearchQuota",
        SearchQuotaRequest,
        [
            Filter("--tenant", "tenant_id", "only quotas of this tenant"),
            Filter("--principal", "principal", "only quotas of this principal", read=lambda id: PrincipalId(id=id)),
        ],
        ["TENANT", "PRINCIPAL"],
        lambda found: [found.tenant.id, found.principal.id],
    ),
    "bulk-job": Kind(
        "bulk jobs",
        "SearchBulkJob",
        SearchBulkJobRequest,
        [Filter("--status", "status", "e.g. BULK_JOB_RUNNING", choices=BulkJobStatus.keys())],
        ["BULK JOB"],
        lambda found: [found.id],
    ),
    "migration-plan": Kind(
        "plans that move WfRuns to another version",
        "SearchWorkflowMigrationPlan",
        SearchWorkflowMigrationPlanRequest,
        [_PREFIX, Filter("--wf-spec", "wf_spec_name", "only plans of this WfSpec")],
        ["MIGRATION PLAN"],
        lambda found: [found.name],
    ),
}
