"""Plans the commands with which a repair rescues one run, and reads the answer of its replay."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from littlehorse._connection.admin.admin_pb2 import RescueOptions, RescuePlan
from littlehorse._connection.admin.signed_forms_pb2 import MigrationOptions
from littlehorse._connection.admin.workflow_activation_pb2 import ReplayStatus
from littlehorse._definitions.spec_extensions import ACTIVATION_NODE
from littlehorse._operations.migrate.names import plan_request
from littlehorse._operations.rescue import planning
from littlehorse._operations.rescue.requests import (
    further_requests,
    plan_in,
    with_options,
)
from littlehorse._runs.fallback.names import node_title
from littlehorse._runs.replays import next_calls, summary_of
from littlehorse._server.internal.command_pb2 import Command
from littlehorse._server.jobs.bulk_jobs import conditional_command
from littlehorse._server.jobs.repair_job import RepairJob
from littlehorse._server.jobs.run_reads import RunReads
from littlehorse._server.search.run_index import RunWithNodes
from littlehorse.model import ERROR, ApplyWorkflowMigrationPlanRequest, RescueThreadRunRequest, WfRun, WfRunId


def plan_of(reads: RunReads, id: WfRunId, *, force: bool = False, migrate: bool = False) -> RescuePlan:
    """Returns the rescue plan of a run.

    A run without a plan gets a plain plan for its thread 0, so that the rejection of that command says why.
    """
    plan = plan_in(reads.history(id), force=force, migrate=migrate)
    return plan or RescuePlan(wf_run_id=id, origin_wf_run_id=id)


@dataclass(frozen=True, slots=True)
class Rescue:
    """The rescue of a failed run, with the choices of a repair."""

    tenant: str
    repair: RepairJob
    run: WfRun
    plan: RescuePlan

    @property
    def refusal(self) -> str:
        """Why the run must not be rescued; nothing if it may."""
        return self._decided().refusal

    @property
    def request(self) -> RescueThreadRunRequest:
        """The rescue itself, which may name a child run."""
        return self._decided().request

    def _decided(self) -> planning.Plan:
        skip: planning.Skip | None = "origin" if self.repair.skips else None
        options = planning.Options(skip=skip, force=self.repair.force, forces_only_later_steps=True)
        return planning.decide(self.run.id, self.plan, options)

    def command(self) -> Command:
        """Returns the command for `request`."""
        return self._rescue(self.request)

    def further_commands(self, reads: RunReads) -> Iterator[Command]:
        """Yields the commands that follow `command`: rescues of further child runs, and migrations of outdated runs.

        Their rejections need no handling, because a child that stays failed fails the run again.
        """
        children = () if self.repair.skips else self.plan.further
        yield from map(self._rescue, further_requests(children, lambda id: plan_of(reads, id)))
        for run in self.plan.outdated if self.repair.migrates else ():
            is_own = not self.repair.own_workflows or run.wf_spec_id.name in self.repair.own_workflows
            if is_own and not run.is_resumable:
                yield Command(tenant=self.tenant, apply_migration_plan=as_operator(plan_request(run), self.repair))

    def _rescue(self, request: RescueThreadRunRequest) -> Command:
        status = self.run.status if request.wf_run_id == self.run.id else ERROR
        request = with_options(
            request, force=self.repair.force, migrate=self.repair.migrates, own_workflows=self.repair.own_workflows
        )
        overrider = self.repair.overrider
        overrides = bool(overrider) and not self.repair.force
        operator = RescueOptions(principal=self.repair.principal, overrider=overrider, overrides_signatures=overrides)
        request.MergeFromString(operator.SerializeToString())
        return conditional_command(self.tenant, request.wf_run_id, status, rescue_thread_run=request)


def as_operator(request: ApplyWorkflowMigrationPlanRequest, repair: RepairJob) -> ApplyWorkflowMigrationPlanRequest:
    """Adds the name and the right of a repair's creator to a migration, as the frontend does for a caller."""
    overrider = repair.overrider
    options = MigrationOptions(principal=repair.principal, overrider=overrider, overrides_signatures=bool(overrider))
    request.MergeFromString(options.SerializeToString())
    return request


def result_after_replay(
    status: ReplayStatus, row: RunWithNodes, result: tuple[str, str] | None
) -> tuple[str, str] | None:
    """Returns the result of a run that has had a replay, given the `result` from its row; None while it is open."""
    if status.state == ReplayStatus.PENDING:
        return None
    if status.state == ReplayStatus.REFUSED:
        report = status.reports[0]
        return "refused", f"{'It needs --force. ' if report.needs_force else ''}{report.refusal}"
    if result is None or result[0] != "good":
        return result
    # The first calls of the new code are in thread 0, or at the beginning of new threads.
    titles = {call.target for call in next_calls(status)}
    for node in row[1]:
        is_first = node_title(node.node_name) in titles and (node.id.thread_run_number == 0 or node.id.position == 1)
        if node.HasField("task") and not node.HasField("end_time") and (is_first or node.node_name == ACTIVATION_NODE):
            return None
    return "good", ". ".join(filter(None, (result[1], summary_of(status))))
