"""Explains what a migration does to a WfRun, for the repairs that apply a plan. The machine decides whether it may."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from littlehorse._definitions.spec_extensions import ACTIVATION_NODE, MIGRATION_SECONDS, is_resumable
from littlehorse._runs.fallback.names import node_title
from littlehorse._runs.step_order import next_steps, reachable, steps_of
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind
from littlehorse._server.jobs.failures import is_stopped
from littlehorse._server.search.definition_lookup import resolve
from littlehorse._server.search.run_index import RunWithNodes
from littlehorse._server.services import Services
from littlehorse.model import (
    COMPLETED,
    ERROR,
    EXCEPTION,
    HALTED,
    RUNNING,
    STARTING,
    NodeRun,
    ThreadRun,
    WfRun,
    WfSpec,
    WfSpecId,
    WorkflowMigrationPlan,
)

_ENDED = (COMPLETED, ERROR, EXCEPTION)


@dataclass(frozen=True, slots=True)
class MigrationRoute:
    """A plan, and the two versions that it connects."""

    plan: WorkflowMigrationPlan
    old: WfSpec
    new: WfSpec

    @classmethod
    def load(cls, services: Services, tenant: str, name: str) -> MigrationRoute | None:
        """Returns None if the plan or a version has been deleted."""
        stored = services.definitions.get(Kind.MIGRATION_PLAN, tenant, name)
        if stored is None:
            return None
        call, plan = Call(tenant, ""), WorkflowMigrationPlan.FromString(stored.value)
        id = plan.old_wfSpec
        old = resolve(services, call, id.name, id.major_version, id.revision)
        new = resolve(services, call, id.name, plan.major_version, plan.revision)
        return None if old is None or new is None else cls(plan, old, new)

    def dead_end(self, row: RunWithNodes) -> str | None:
        """Returns why no thread of a run can reach a step of the plan, which would then only block later plans."""
        wf_run, nodes = row
        if is_resumable(self.old) or wf_run.thread_run_queue:
            return None
        if any(self._migration_steps(node) for node in _open_nodes(row, self.old.id)):
            return None
        step = next((node.node_name for node in nodes if node.id.thread_run_number == 0), "")
        return f"no step of the plan follows {step}, so it ends on {_version(self.old.id)}"

    def has_not_moved(self, wf_run: WfRun) -> bool:
        """Returns whether a run of a Python workflow, which moves all at once in an activation, has not moved yet."""
        return is_resumable(self.old) and bool(wf_run.wf_spec_id == self.old.id)

    def omitted_steps(self, row: RunWithNodes) -> list[str]:
        """Returns the new steps that a run does not execute, because they precede the step at which it moves."""
        omitted: dict[str, None] = {}
        for node in _open_nodes(row, self.old.id):
            for step in self._migration_steps(node):
                entry = self.plan.thread_migrations[node.thread_spec_name]
                if step in entry.node_migrations:
                    thread = self.new.thread_specs[entry.new_thread_name]
                    target = entry.node_migrations[step].new_node_name
                    known = reachable(thread, target) | {it.new_node_name for it in entry.node_migrations.values()}
                    behind = (it for it in steps_of(thread) if it not in known and target in reachable(thread, it))
                    omitted |= dict.fromkeys(it for it in behind if it != ACTIVATION_NODE)
        return list(omitted)

    def _migration_steps(self, node: NodeRun) -> list[str]:
        """Returns the nodes of the old version at which the thread of a NodeRun may move next."""
        if node.thread_spec_name not in self.plan.thread_migrations:
            return []
        thread = self.old.thread_specs[node.thread_spec_name]
        if is_resumable(self.old) or thread.nodes[node.node_name].HasField("entrypoint"):
            return [node.node_name]
        return next_steps(thread, node.node_name, self.plan.thread_migrations[node.thread_spec_name].node_migrations)


def refusal_of(wf_run: WfRun, route: MigrationRoute | None) -> str | None:
    """Returns why a run cannot accept a plan at present, and what would change that."""
    if wf_run.status == ERROR and not (route and is_resumable(route.old)):
        return "it has failed: rescue it, then migrate it"
    if wf_run.HasField("workflow_migration_plan_id") and not (route and is_resumable(route.old)):
        return f"it still follows the plan {wf_run.workflow_migration_plan_id.name}"
    return None


def result_of_migration(row: RunWithNodes, old: WfSpecId, omitted: str) -> tuple[str, str]:
    """Returns `good`, `pending` or `refused`, with the state of a run that has accepted the plan and has not failed.

    `omitted` names the new steps that it does not execute.
    """
    wf_run, nodes = row
    version, without = _version(wf_run.wf_spec_id), f"; does not execute the new {omitted}" if omitted else ""
    behind = [thread for thread in wf_run.thread_runs if thread.wf_spec_id == old and thread.status not in _ENDED]
    if wf_run.status != COMPLETED and wf_run.HasField("workflow_migration_plan_id"):
        reason = _delay(wf_run, behind[0], nodes) if behind else "its queued threads move when they begin"
        return "pending", f"on {version}; {reason}{without}"
    if wf_run.wf_spec_id == old:
        return "refused", f"it has not reached a step of the plan on {version}"
    return "good", f"on {version}{without}"


def result_without_move(row: RunWithNodes, refusal: str, now_ms: int) -> tuple[str, str] | None:
    """Returns the result of a run that `has_not_moved`; None while a worker may be about to move it."""
    wf_run, nodes = row
    version = _version(wf_run.wf_spec_id)
    if not wf_run.HasField("workflow_migration_plan_id"):
        return "refused", refusal or f"it has ended on {version}"
    if wf_run.status == ERROR:
        return "pending", f"on {version}; it has failed, and moves when it is rescued"
    if wf_run.status != RUNNING or is_stopped(wf_run.thread_runs[0]):
        return "pending", f"on {version}; {_delay(wf_run, wf_run.thread_runs[0], nodes)}"
    began = [it.arrival_time.ToMilliseconds() for it in nodes if it.node_name == ACTIVATION_NODE]
    if began and now_ms < max(began) + MIGRATION_SECONDS * 1000:
        return None
    return "pending", f"on {version}; it moves when {'a worker takes it' if began else 'its parallel calls have ended'}"


def _delay(wf_run: WfRun, thread: ThreadRun, nodes: list[NodeRun]) -> str:
    subject = f"thread {thread.number}" if thread.number else "it"
    if wf_run.status == HALTED or is_stopped(thread):
        return f"{subject} is stopped, and moves when it is resumed"
    if wf_run.status == STARTING:
        return "it waits for a limit, and moves when it begins"
    step = next((node.node_name for node in nodes if node.id.thread_run_number == thread.number), "")
    return f"{subject} is at {node_title(step)}, and moves when it finishes or reaches a step of the plan"


def _open_nodes(row: RunWithNodes, version: WfSpecId) -> Iterator[NodeRun]:
    """Yields the current NodeRuns of the threads that are on this version and have not ended."""
    numbers = {thread.number for thread in row[0].thread_runs if thread.status not in _ENDED}
    return (node for node in row[1] if node.id.thread_run_number in numbers and node.wf_spec_id == version)


def _version(id: WfSpecId) -> str:
    return f"version {id.major_version}.{id.revision}"
