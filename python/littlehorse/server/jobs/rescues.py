"""Plans the commands with which a repair rescues one run."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from littlehorse.connection.admin.admin_pb2 import RescuePlan
from littlehorse.model import ERROR, RescueThreadRunRequest, WfRun, WfRunId
from littlehorse.runs.story.rescue_target import (
    further_requests,
    plan_in,
    plan_request,
    planned_request,
    refusal_of_request,
    with_options,
)
from littlehorse.server.internal.command_pb2 import Command
from littlehorse.server.jobs.bulk_jobs import conditional_command
from littlehorse.server.jobs.repair_job import RepairJob
from littlehorse.server.jobs.run_reads import RunReads


def plan_of(reads: RunReads, id: WfRunId, *, force: bool = False) -> RescuePlan:
    """Returns the plan of a run. Without one, the command for its thread 0 says what has happened to it."""
    return plan_in(reads.history(id), force=force) or RescuePlan(wf_run_id=id, origin_wf_run_id=id)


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
        if self.repair.force and self.plan.reason == RescuePlan.LATER_STEPS:
            return ""  # the server itself refuses a Python workflow that cannot be forced
        return refusal_of_request(self.plan, planned_request(self.plan, self.repair.skips))

    def required_commands(self) -> Iterator[Command]:
        """Yields the commands up to the rescue itself. None is submitted after one has been rejected."""
        yield from self._migrations(is_resumable=True)
        yield self._rescue(planned_request(self.plan, self.repair.skips))

    def further_commands(self, reads: RunReads) -> Iterator[Command]:
        """Yields those that follow, and may be rejected: a child that stays failed fails the run again."""
        children = () if self.repair.skips else self.plan.further
        yield from map(self._rescue, further_requests(children, lambda id: plan_of(reads, id)))
        yield from self._migrations(is_resumable=False)

    def _migrations(self, *, is_resumable: bool) -> Iterator[Command]:
        for run in self.plan.outdated if self.repair.migrates else ():
            if run.is_resumable == is_resumable:
                yield Command(tenant=self.tenant, apply_migration_plan=plan_request(run))

    def _rescue(self, request: RescueThreadRunRequest) -> Command:
        status = self.run.status if request.wf_run_id == self.run.id else ERROR
        request = with_options(request, force=self.repair.force, migrate=self.repair.migrates)
        return conditional_command(self.tenant, request.wf_run_id, status, rescue_thread_run=request)
