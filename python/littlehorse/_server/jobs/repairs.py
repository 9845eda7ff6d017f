"""Runs repairs: the same action for all runs that match a filter, first for one run as a trial, then at a limited rate.

A repair can also list its runs; it then needs no trial. It is stored as metadata with its progress, so it continues
after a restart. It takes the runs in the order of their start, applies its action and checks the result. It stops by
itself when a run fails again for the same reason, or does not change.

A run whose command was accepted stays in `RepairJob.watched` until its result is known. A result is a pair of a word,
such as "good", "same" (the run has failed as before), "other" or "refused", and a description.

Each *step* of the runner does the following for one repair (`_run_step`), whose states `repair_job.py` describes:

1. If the repair filters by a task, it first collects the runs of that task. If it has an unfinished preview, it only
   counts further runs. Both may take several steps.
2. `_check_in_progress` records the results of the watched runs, which may change the repair's state.
3. `_plan_next` examines the runs after the cursor (`last_ms`, `last_id`), and moves the cursor past them.
4. `_execute` submits their commands. If that raises, it moves the cursor back, so that no run is missed.
5. `_save` stores the repair, and keeps what an operator has changed meanwhile.

`repair.step`, `_first_step` and `RetriedSteps` refer to the steps of a workflow instead.
"""

from __future__ import annotations

import bisect
import heapq
import itertools
import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, NamedTuple

from littlehorse._connection.admin.admin_pb2 import RescuePlan
from littlehorse._operations.rerun.relatives import Relative, omission, relatives_of
from littlehorse._operations.rerun.repeated_steps import repeated_steps
from littlehorse._runs.fallback.names import is_python, node_title, with_titles
from littlehorse._runs.story.outcome import root_failure
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import Kind, MetadataChange, StoredDefinition
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.command_pb2 import CancelWfRun, Command
from littlehorse._server.job_thread import JobRetries
from littlehorse._server.jobs.bulk_jobs import conditional_command
from littlehorse._server.jobs.failed_handlers import (
    FAILED_HANDLER,
    handler_failure,
    result_of_handlers,
    runs_with_failed_handlers,
    selects_handlers,
)
from littlehorse._server.jobs.failures import FailurePoint
from littlehorse._server.jobs.migrations import MigrationRoute, refusal_of, result_without_move
from littlehorse._server.jobs.repair_job import (
    ACTIVE,
    AWAITING_DECISION,
    CANCEL,
    DELETE,
    DONE,
    FURTHER_STATUSES,
    MIGRATE,
    RERUN,
    RESCUE,
    RESUME,
    STOP,
    STOPPED,
    TRIAL,
    Preview,
    RepairJob,
    result_of,
    shorten,
)
from littlehorse._server.jobs.reruns import (
    adapt_values,
    is_repetition,
    latest_step,
    new_run_id,
    refuse_old_arguments,
    rerun_command,
    result_of_rerun,
)
from littlehorse._server.jobs.rescues import Rescue, as_operator, plan_of, result_after_replay
from littlehorse._server.jobs.retried_steps import RetriedSteps
from littlehorse._server.jobs.run_reads import RunReads
from littlehorse._server.jobs.task_conditions import task_conditions
from littlehorse._server.jobs.touched_runs import TouchedRuns
from littlehorse._server.search.run_index import RunIndex, RunWithNodes, open_index
from littlehorse._server.search.store_views import refuse_if_stopped
from littlehorse._server.search.tree_lookup import count_shards_with_runs, shards_of_tree
from littlehorse._server.search.wf_run_search import RunSelection, WfRunSearch
from littlehorse._server.services import Services
from littlehorse._text.run_ids import run_id_of, run_name
from littlehorse.model import (
    ERROR,
    RUNNING,
    ApplyWorkflowMigrationPlanRequest,
    DeleteWfRunRequest,
    LHStatus,
    NodeRun,
    ResumeWfRunRequest,
    StopWfRunRequest,
    WfRun,
    WfRunId,
    WorkflowMigrationPlanId,
)
from littlehorse.shard.scan import Position

# One step a second: it takes as many runs as the rate allows and checks the runs in progress.
STEP_SECONDS = 1.0
STEP_TIMEOUT_MS = 60_000
# Maximum number of runs that a step examines to find matching ones.
SCANNED_MAX = 1000
# No further runs are taken while this many runs have no result yet.
IN_PROGRESS_MAX = 100
# Maximum number of runs that the trial of a migration passes in one step because they are refused.
REFUSALS_PER_STEP_MAX = 20
_CAUSE_TEXT_VERSION = 23


class Candidate(NamedTuple):
    """An examined run."""

    position: Position
    failure: FailurePoint | None
    """None if the repair does not apply to the run."""
    row: RunWithNodes | None
    """None if the run is gone."""


@dataclass(frozen=True, slots=True)
class PlannedAction:
    """A selected run, and the command for it."""

    # Position of the previous run, from which the repair continues if this command is not accepted.
    after: tuple[int, str]
    failure: FailurePoint
    # None for `rescue`.
    command: Command | None
    # For `migrate`: the new steps that the run does not execute. For `rerun`: the step that a task has selected.
    # For `rescue`: the child run that its request names, if any.
    note: str = ""
    # The reason why the command is not submitted.
    refusal: str | None = None
    # Whether a rejection names steps by their titles, as it should for a Python workflow.
    has_titles: bool = False
    # The rescue that follows the command.
    rescue: Rescue | None = None


class _ActiveRepair(NamedTuple):
    """A repair that has work left."""

    tenant: str
    stored: StoredDefinition
    job: RepairJob


class RepairRunner:
    """Runs the repairs of all tenants; `step` is for a `JobThread`."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._retries = JobRetries()
        # By the id of each active repair that filters by a task: the runs in which that task was executed.
        self._touched: dict[str, TouchedRuns] = {}
        # By the id of an active repair: the open runs with failed handlers that it selects.
        self._with_handlers: dict[str, list[Position]] = {}

    def step(self) -> float | None:
        """Advances every active repair. Returns the seconds to pause, None if there is none."""
        found = list(self._active())
        active = {repair.job.id for repair in found}
        self._touched = {id: runs for id, runs in self._touched.items() if id in active}
        self._with_handlers = {id: runs for id, runs in self._with_handlers.items() if id in active}
        if found:
            # A repair takes the runs of all shards in one order, so it would skip a stopped shard's runs for good.
            refuse_if_stopped(self._services.stopped_shards(), "Repairs wait")
            # Once for all repairs: the stores must have the effects of the previous step.
            for shard in range(count_shards_with_runs(self._services)):
                self._services.engine.flush(shard)
        for tenant, stored, repair in found:
            self._retries.run(f"repair {repair.id} of tenant {tenant}", partial(self._run_step, tenant, stored, repair))
        return STEP_SECONDS if found else None

    def _run_step(self, tenant: str, stored: StoredDefinition, repair: RepairJob) -> None:
        with open_index(self._services, tenant, is_exact=False) as index:
            if not self._has_selection(index, repair):
                return
            if repair.open_preview is not None:
                self._continue_preview(index, repair, repair.open_preview)
                self._save(tenant, stored, repair)
                return
            self._check_in_progress(index, repair)
            planned = self._plan_next(index, repair)
            if repair.state == AWAITING_DECISION and not self._is_any_left(index, repair):
                repair.state = DONE
        try:
            self._execute(tenant, repair, planned)
            # A trial that watches no run after its command has had that run refused, and takes the next run at once.
            for _ in range(REFUSALS_PER_STEP_MAX):
                if not planned or repair.state != TRIAL or repair.watched:
                    break
                with open_index(self._services, tenant, is_exact=False) as index:
                    planned = self._plan_next(index, repair)
                self._execute(tenant, repair, planned)
        finally:
            self._save(tenant, stored, repair)

    def _has_selection(self, index: RunIndex, repair: RepairJob) -> bool:
        """Collects the runs that the task of a repair has touched. Returns whether all are known, or it has no task."""
        if repair.task is None:
            return True
        if repair.id not in self._touched:
            conditions = task_conditions(self._services, index.tenant, repair.task.name, repair.task.where)
            self._touched[repair.id] = TouchedRuns(repair.wf_spec, repair.task, conditions, repair.created_ms)
        return self._touched[repair.id].collect(index, RunReads(self._services, index.tenant))

    def _continue_preview(self, index: RunIndex, repair: RepairJob, preview: Preview) -> None:
        """Counts further runs. After the last run, a repair that is still undecided waits for a decision."""
        for examined, (position, failure, row) in enumerate(self._candidates(index, repair), start=1):
            repair.last_ms, repair.last_id = position.time_ms, position.id.decode()
            if failure is not None and row is not None:
                preview.add(failure.run, self._repeated_titles(index, repair, row[0].id))
            if examined == SCANNED_MAX:
                return
        preview.is_complete = True
        repair.restart()
        if repair.state == TRIAL:
            repair.state = AWAITING_DECISION if preview.runs else DONE

    def _repeated_titles(self, index: RunIndex, repair: RepairJob, id: WfRunId) -> list[str]:
        """Returns the failed and the later steps that the rerun of a run would execute again."""
        nodes = RunReads(self._services, index.tenant).node_runs(id) if repair.does == RERUN else []
        if (step := self._first_step(repair, id, nodes) if nodes else None) is None:
            return []
        return [node_title(name) for name in repeated_steps(nodes, step.id.thread_run_number, step.id.position)]

    def _first_step(self, repair: RepairJob, id: WfRunId, nodes: list[NodeRun]) -> NodeRun | None:
        return latest_step(nodes, repair.step) if repair.step else self._touched[repair.id].first_step(id, nodes)

    def _active(self) -> Iterator[_ActiveRepair]:
        for tenant, stored in self._services.definitions.in_all_tenants(Kind.REPAIR):
            repair = RepairJob.from_json(stored)
            if repair.watched or repair.state in (TRIAL, ACTIVE):
                yield _ActiveRepair(tenant, stored, repair)

    def _check_in_progress(self, index: RunIndex, repair: RepairJob) -> None:
        """Checks the runs in progress. The store no longer has their earlier failures, so `watched` keeps these."""
        watched, repair.watched = repair.watched, []
        route = MigrationRoute.load(self._services, index.tenant, repair.plan) if repair.does == MIGRATE else None
        for before in watched:
            result = self._result(index, repair, before, route)
            if result is None:
                repair.watched.append(before)
            else:
                repair.record_result(before.run, *result)
                repair.update_state(result[0])

    def _result(
        self, index: RunIndex, repair: RepairJob, before: FailurePoint, route: MigrationRoute | None
    ) -> tuple[str, str] | None:
        """Returns the result of a run in progress; None while it is open."""
        retried = RetriedSteps(self._services.keys, index)
        is_rerun = repair.does == RERUN
        name = new_run_id(self._services.keys, index.tenant, repair.id, before.run) if is_rerun else before.run
        row = index.find_run(run_id_of(name))
        if route is not None and row is not None and route.has_not_moved(row[0]):
            refusal = retried.record(row[0].id).history.migration_refusal
            result = result_without_move(row, refusal, self._services.clock_ms())
        elif is_rerun:
            result = result_of_rerun(before, repair.step or before.text, name, row)
        elif before.failure == FAILED_HANDLER and row is not None:
            result = result_of_handlers(row, retried.record(row[0].id))
        else:
            result = result_of(repair, before, row, retried.is_open)
        if row is None or not (repair.does in (RESCUE, RERUN) or repair.rescues):
            return result
        # In a watched run, `text` holds the `PlannedAction.note` (see `_execute`). If this repair has started a real
        # replay, the status of that replay also decides the result.
        requested = run_id_of(before.text) if repair.does == RESCUE and before.text else row[0].id
        status = retried.record(requested).history.replayed_repair.status
        is_replayed = status.began_ms >= repair.created_ms and not status.is_dry
        return result_after_replay(status, row, result) if is_replayed else result

    def _plan_next(self, index: RunIndex, repair: RepairJob) -> list[PlannedAction]:
        """Returns the next matching runs with their commands, and moves the cursor to the last run examined.

        When no run is left or in progress, it also ends the repair, or lets its trial start over.
        """
        wanted = {TRIAL: 0 if repair.watched else 1, ACTIVE: min(repair.rate, IN_PROGRESS_MAX - len(repair.watched))}
        limit, planned = wanted.get(repair.state, 0), list[PlannedAction]()
        if limit <= 0:
            return planned
        route = MigrationRoute.load(self._services, index.tenant, repair.plan) if repair.does == MIGRATE else None
        for examined, (position, failure, row) in enumerate(self._candidates(index, repair), start=1):
            previous = repair.last_ms, repair.last_id
            repair.last_ms, repair.last_id = position.time_ms, position.id.decode()
            if failure is not None and row is not None:
                self._name_cause(repair, row)
                action = self._action(index, repair, PlannedAction(previous, failure, None), row[0])
                planned.append(_for_migration(action, route, row) if repair.does == MIGRATE else action)
            elif repair.runs:
                now = "not there any more" if row is None else LHStatus.Name(row[0].status)
                repair.record_result(repair.last_id, "refused", f"nothing was done to it: it is {now}")
            if len(planned) == limit or examined == SCANNED_MAX:
                return planned
        if not planned and not repair.watched and repair.state != STOPPED:
            if repair.state == TRIAL and repair.same + repair.other and repair.can_restart():
                # All runs have had an attempt, and the operator has requested another trial.
                repair.restart()
            else:
                repair.state = DONE
        return planned

    def _name_cause(self, repair: RepairJob, row: RunWithNodes) -> None:
        """Puts the id of a cause into words, which no run has once all are repaired."""
        root = root_failure(*row) if repair.cause and not repair.cause_text else None
        # An earlier release cannot read a repair with this field.
        if root and repair.cause == root.cause_id and not self._services.earlier_members(_CAUSE_TEXT_VERSION):
            repair.cause_text = shorten(root.cause)

    def _is_any_left(self, index: RunIndex, repair: RepairJob) -> bool:
        """Returns whether another run matches, or may match because too many runs would have to be examined."""
        examined = 0
        for _, failure, _ in itertools.islice(self._candidates(index, repair), SCANNED_MAX):
            if failure is not None:
                return True
            examined += 1
        return examined == SCANNED_MAX

    def _candidates(self, index: RunIndex, repair: RepairJob) -> Iterator[Candidate]:
        """Yields the runs after the cursor. Stops the repair if its filters have become invalid."""
        if repair.runs:
            yield from self._named_candidates(index, repair)
            return
        last = Position(repair.last_ms, repair.last_id.encode())
        try:
            search = self._search(index, repair, repair.statuses())
        except RpcError as error:
            if error.code != Code.INVALID_ARGUMENT:
                raise
            # The workflow has been deleted with all its runs, or its variables no longer fit the filters.
            repair.state = STOPPED
            return
        found: Iterable[Candidate]
        if repair.task is None:
            found = (_candidate(index, repair, run.position, search.match(run)) for run in search.candidates(last))
        else:
            touched = self._touched[repair.id].after(last)
            found = (_candidate_at(index, repair, search, position) for position in touched)
        if selects_handlers(repair):
            found = heapq.merge(found, self._handler_candidates(index, repair, last), key=lambda it: it.position)
        for position, failure, row in found:
            if position != last:
                is_covered = False
                if failure is not None and row is not None and repair.does == RERUN:
                    is_covered = self._is_covered(index, repair, search, row[0])
                if failure is not None and row is not None and repair.does == RESCUE:
                    is_covered = self._is_taken_over(index, row[0].id)
                yield Candidate(position, None if is_covered else failure, row)

    def _handler_candidates(self, index: RunIndex, repair: RepairJob, last: Position) -> Iterator[Candidate]:
        """Yields the open runs after `last` that have failed handlers, and match the other filters."""
        if repair.id not in self._with_handlers:
            self._with_handlers[repair.id] = runs_with_failed_handlers(index, repair)
        positions = self._with_handlers[repair.id]
        search = self._search(index, repair, (RUNNING,))
        for position in positions[bisect.bisect_right(positions, last) :]:
            row = _candidate_at(index, repair, search, position).row
            if row is not None:
                yield Candidate(position, self._handler_failure(index, repair, row), row)

    def _handler_failure(self, index: RunIndex, repair: RepairJob, row: RunWithNodes) -> FailurePoint | None:
        record = RetriedSteps(self._services.keys, index).record(row[0].id) if selects_handlers(repair) else None
        return None if record is None else handler_failure(record)

    def _is_taken_over(self, index: RunIndex, id: WfRunId) -> bool:
        return plan_of(RunReads(self._services, index.tenant), id).reason == RescuePlan.TAKEN_OVER

    def _search(self, index: RunIndex, repair: RepairJob, statuses: tuple[LHStatus, ...]) -> WfRunSearch:
        """Returns one search for all statuses, so that no run is missed because its status changes."""
        selection = RunSelection.of_repair(repair.search_request(), statuses)
        return WfRunSearch(self._services, Call(index.tenant, ""), index, selection, repair.has_masks)

    def _is_covered(self, index: RunIndex, repair: RepairJob, search: WfRunSearch, run: WfRun) -> bool:
        """Returns whether another run stands for this one, so that it is not rerun."""

        def links(name: str) -> tuple[str | None, list[str]]:
            record = index.find_run_record(run_id_of(name))
            return (None, []) if record is None else self._services.keys.rerun_links(record)

        own_rerun = new_run_id(self._services.keys, index.tenant, repair.id, run_name(run.id))
        relatives = []
        for name in relatives_of(run_name(run.id), links):
            row = index.find_run(run_id_of(name))
            if row is not None and name != own_rerun:
                position = _position_of(row[0])
                is_touched = repair.task is None or name in self._touched[repair.id].first_tasks
                is_selected = is_touched and _candidate_at(index, repair, search, position).failure is not None
                relatives.append(Relative(row[0].status, position < _position_of(run), is_selected))
        return bool(omission(run.status, relatives, force=repair.force))

    def _named_candidates(self, index: RunIndex, repair: RepairJob) -> Iterator[Candidate]:
        """Like `_candidates`, for a repair that lists its runs. A position holds a run's number instead of a time."""
        repaired = {result["run"] for result in repair.results if result["result"] == "good"}
        for number, run in enumerate(repair.runs[repair.last_ms :], start=repair.last_ms + 1):
            if run not in repaired:
                row = index.find_run(run_id_of(run))
                failure = row and (repair.matching_failure(*row) or self._handler_failure(index, repair, row))
                yield Candidate(Position(number, run.encode()), failure, row)

    def _action(self, index: RunIndex, repair: RepairJob, action: PlannedAction, run: WfRun) -> PlannedAction:
        """Adds the commands for a run, which apply only if the run still has its present status."""
        reads = RunReads(self._services, index.tenant)
        if repair.does == RESCUE or (repair.rescues and run.status == ERROR):
            plan = plan_of(reads, run.id, force=repair.force, migrate=repair.migrates or repair.rescues)
            rescue = Rescue(index.tenant, repair, run, plan)
            action = replace(action, rescue=rescue, refusal=rescue.refusal or None)
            if repair.does == RESCUE:
                requested = rescue.request.wf_run_id
                return action if requested == run.id else replace(action, note=run_name(requested))
        cancellation = CancelWfRun(
            wf_run_id=run.id, reason=f"repair {repair.id}", cleanup=True, deletes=repair.does == DELETE
        )
        commands: dict[str, Any] = {
            RESUME: {"resume_wf_run": ResumeWfRunRequest(wf_run_id=run.id)},
            STOP: {"stop_wf_run": StopWfRunRequest(wf_run_id=run.id)},
            CANCEL: {"cancel_wf_run": cancellation},
            DELETE: (
                {"cancel_wf_run": cancellation} if run.status == ERROR
                else {"delete_wf_run": DeleteWfRunRequest(id=run.id)}
            ),
            MIGRATE: {"apply_migration_plan": as_operator(ApplyWorkflowMigrationPlanRequest(
                id=WorkflowMigrationPlanId(name=repair.plan), wfRun_id=run.id
            ), repair)},
        }  # fmt: skip
        if repair.does == RERUN:
            step = None if repair.step else self._first_step(repair, run.id, reads.node_runs(run.id))
            if not repair.step and step is None:
                return replace(action, refusal="it no longer has the selected task")
            new_id = new_run_id(self._services.keys, index.tenant, repair.id, action.failure.run)
            rerun = rerun_command(run.id, new_id, repair, step)
            refusal = adapt_values(self._services, index.tenant, repair, run, rerun)
            if refusal := refusal or refuse_old_arguments(self._services, index.tenant, run, rerun):
                return replace(action, refusal=refusal)
            commands[RERUN] = {"rerun_wf_run": rerun}
            action = replace(action, note=step.node_name if step else "")
        return replace(action, command=conditional_command(index.tenant, run.id, run.status, **commands[repair.does]))

    def _apply(self, tenant: str, repair: RepairJob, action: PlannedAction) -> str | None:
        """Submits the commands of an action, and returns the first rejection that counts."""
        if action.command is not None:
            rejection = self._submit(tenant, repair, action.command)
            if rejection is not None and not is_repetition(rejection, action.command):
                return rejection
        if action.rescue is None:
            return None
        id = action.rescue.run.id
        if (rejection := self._propose(tenant, id, action.rescue.command())) is not None:
            return with_titles(rejection)
        for command in action.rescue.further_commands(RunReads(self._services, tenant)):
            self._propose(tenant, id, command)
        return None

    def _execute(self, tenant: str, repair: RepairJob, planned: list[PlannedAction]) -> None:
        """Submits the commands. Raises RpcError if a shard is unavailable: the next step continues with its run."""
        for action in planned:
            try:
                rejection = action.refusal or self._apply(tenant, repair, action)
            except Exception:
                repair.last_ms, repair.last_id = action.after
                raise
            if rejection is None:
                # The text of the error need not be kept, because the run has it. Its field holds the note instead.
                repair.watched.append(replace(action.failure, text=action.note))
            else:
                repair.record_result(
                    action.failure.run, "refused", with_titles(rejection) if action.has_titles else rejection
                )
                repair.update_state("refused")

    def _submit(self, tenant: str, repair: RepairJob, command: Command) -> str | None:
        """Returns the rejection of a command. It is repeated once if the run has changed to another selected status."""
        condition = command.conditional_command
        rejection = self._propose(tenant, condition.wf_run_id, command)
        for status in repair.statuses() if repair.does in FURTHER_STATUSES else ():
            if rejection == f"WfRun {run_name(condition.wf_run_id)} is {LHStatus.Name(status)} now.":
                condition.status = status
                return self._propose(tenant, condition.wf_run_id, command)
        return rejection

    def _propose(self, tenant: str, run: WfRunId, command: Command) -> str | None:
        shard = next(shards_of_tree(self._services, tenant, run))
        return self._services.engine.propose(shard, [command.SerializeToString()], STEP_TIMEOUT_MS)[0]

    def _save(self, tenant: str, stored: StoredDefinition, repair: RepairJob) -> None:
        """Stores a repair that was read as `stored`, unless it was deleted or another server has continued it."""
        earlier = repair.take_earlier_results()

        def evaluate() -> MetadataChange[None]:
            change: MetadataChange[None] = MetadataChange(None)
            now = self._services.definitions.get(Kind.REPAIR, tenant, stored.name)
            if now is None:
                return change
            if now.version != stored.version:
                current, before = RepairJob.from_json(now), RepairJob.from_json(stored)
                if (
                    replace(current, state=before.state, rate=before.rate, is_ended_early=before.is_ended_early)
                    != before
                ):
                    # Another server leads by now, and has continued the repair.
                    return change
                # An operator has changed the state or the rate meanwhile, which takes precedence.
                repair.rate = current.rate
                if current.state != before.state:
                    repair.is_ended_early = current.is_ended_early and repair.state != DONE
                    repair.state = current.state
            if now.value != repair.to_json():
                change.put(stored.key, repair.to_json(), now)
            if earlier:
                key = self._services.definitions.key(Kind.REPAIR_RESULTS, tenant, repair.id, repair.parts)
                change.put(key, json.dumps(earlier).encode(), seen=None)
            return change

        self._services.definitions.change_unread(evaluate)


def _position_of(run: WfRun) -> Position:
    return Position(run.start_time.ToMilliseconds(), run_name(run.id).encode())


def _candidate(index: RunIndex, repair: RepairJob, position: Position, match: WfRunId | None) -> Candidate:
    row = None if match is None else index.find_run(match)
    return Candidate(position, None if row is None else repair.matching_failure(*row), row)


def _candidate_at(index: RunIndex, repair: RepairJob, search: WfRunSearch, position: Position) -> Candidate:
    """Examines a run that was found without the search."""
    matches = (search.match_at(shard, position) for shard in index.shards_of(run_id_of(position.id.decode())))
    return _candidate(index, repair, position, next(filter(None, matches), None))


def _for_migration(action: PlannedAction, route: MigrationRoute | None, row: RunWithNodes) -> PlannedAction:
    """Adds why a run cannot move, or what it omits. Without a route, the machine names what has been deleted."""
    action = replace(action, has_titles=route is not None and is_python(route.old))
    if refusal := refusal_of(row[0], route) or (route and route.dead_end(row)):
        return replace(action, refusal=refusal)
    omitted = "" if route is None else ", ".join(route.omitted_steps(row))
    return replace(action, note=shorten(with_titles(omitted) if action.has_titles else omitted))
