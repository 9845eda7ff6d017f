"""Runs repairs: the same action for all runs that match a filter, first for one run as a trial, then at a limited rate.

A repair can also list its runs; it then needs no trial. It is stored as metadata with its progress, so it continues
after a restart. It takes the runs in the order of their start, applies its action and checks the result. It stops by
itself when a run fails again for the same reason, or does not change.
"""

from __future__ import annotations

import heapq
import itertools
import json
from collections.abc import Iterator
from dataclasses import asdict, dataclass, field, replace
from functools import partial
from typing import Any

from google.protobuf.json_format import ParseDict

from littlehorse.model import (
    COMPLETED,
    ERROR,
    EXCEPTION,
    HALTED,
    RUNNING,
    STARTING,
    ApplyWorkflowMigrationPlanRequest,
    DeleteWfRunRequest,
    LHStatus,
    NodeRun,
    RescueThreadRunRequest,
    ResumeWfRunRequest,
    SearchWfRunRequest,
    StopWfRunRequest,
    WfRun,
    WfRunId,
    WfSpecId,
    WorkflowMigrationPlanId,
)
from littlehorse.run_ids import run_id_of, run_name
from littlehorse.server.definitions import CLUSTER_SCOPE, Kind, MetadataChange, StoredDefinition
from littlehorse.server.internal.command_pb2 import CancelWfRun, Command, ConditionalCommand
from littlehorse.server.jobs.failures import FailurePoint, RunWithNodes, failure_of, is_stopped, rescue_target
from littlehorse.server.jobs.job_thread import JobRetries
from littlehorse.server.jobs.migrations import MigrationRoute, refusal_of, result_of_migration
from littlehorse.server.jobs.reruns import is_repetition, new_run_id, relatives_of, rerun_command, result_of_rerun
from littlehorse.server.rpc.definitions.wf_spec import resolve
from littlehorse.server.rpc.runs.search_wf_run import WfRunSearch
from littlehorse.server.search.run_index import RunIndex, decode, open_index
from littlehorse.server.services import Call, Services
from littlehorse.server.slots.tree_lookup import count_shards_with_runs, shards_of_tree
from littlehorse.shard.scan import Position
from littlehorse.story.error_causes import has_cause, node_title

# One step a second: it takes as many runs as the rate allows and checks the runs in progress.
STEP_SECONDS = 1.0
STEP_TIMEOUT_MS = 60_000
# Maximum number of runs that a step examines to find matching ones.
SCANNED_MAX = 1000
# No further runs are taken while the results of this many are open.
IN_PROGRESS_MAX = 100
# Maximum number of results in the repair itself, all of which are written in each step. Beyond it, only the latest ones
# stay there, and the others get an entry of their own.
RESULTS_MAX = 100
LATEST_RESULTS = 50
# Maximum number of runs that the trial of a migration passes in one step because they are refused.
REFUSALS_PER_STEP_MAX = 20
# Maximum length of an error in a result.
TEXT_LENGTH_MAX = 300

TRIAL, AWAITING_DECISION, ACTIVE, PAUSED, STOPPED, DONE = "tries", "tried", "works", "paused", "stopped", "done"
RESCUE, RESUME, STOP, DELETE, MIGRATE, RERUN = "rescue", "resume", "stop", "delete", "migrate", "rerun"
CANCEL = "cancel"
# Actions, and the status of the runs to which they apply; None = the filter names the status.
STATUS_BY_ACTION: dict[str, LHStatus | None] = {
    RESCUE: ERROR,
    RESUME: HALTED,
    STOP: RUNNING,
    DELETE: None,
    MIGRATE: RUNNING,
    RERUN: None,
    CANCEL: None,
}
# Further statuses of the runs that an action concerns. A stopped run is RUNNING until its task has ended, and a failed
# one, which cannot migrate, may be rescued on its old version.
FURTHER_STATUSES: dict[str, tuple[LHStatus, ...]] = {
    RESUME: (RUNNING,),
    STOP: (STARTING,),
    MIGRATE: (STARTING, HALTED, ERROR),
}
ENDED = (COMPLETED, HALTED, ERROR, EXCEPTION)
CANCELLABLE = (STARTING, RUNNING, HALTED, ERROR)


@dataclass(slots=True)
class RepairJob:
    """Stored state of a repair: its filter, its progress, and the results."""

    id: str
    created_ms: int
    wf_spec: str
    does: str = RESCUE
    # Further filters: a SearchWfRunRequest in protobuf's JSON form, with the name, the status and the latest start.
    search: dict[str, Any] = field(default_factory=dict)
    node: str = ""
    failure: str = ""
    cause: str = ""
    # Runs that ended earlier, or have not ended, do not match.
    ended_since_ms: int | None = None
    skips: bool = False
    rate: int = 5
    state: str = TRIAL
    # Start time and id of the last run that was taken.
    last_ms: int = 0
    last_id: str = ""
    good: int = 0
    same: int = 0
    other: int = 0
    refused: int = 0
    watched: list[FailurePoint] = field(default_factory=list)
    results: list[dict[str, Any]] = field(default_factory=list)
    # Ids of runs that the repair lists, in place of a search; at most RESULTS_MAX.
    runs: list[str] = field(default_factory=list)
    # Name of the migration plan, for `migrate`.
    plan: str = ""
    # Number of entries with earlier results.
    parts: int = 0
    # For `rerun`: the first step to run again, other values from there on in protobuf's JSON form, and the creator.
    step: str = ""
    variables: dict[str, Any] = field(default_factory=dict)
    principal: str = ""
    # For `migrate`: the number of `good` runs that still had threads on the old version.
    pending: int = 0
    # An operator has ended it before it had examined all runs.
    is_ended_early: bool = False

    @classmethod
    def from_json(cls, stored: StoredDefinition) -> RepairJob:
        """Reads what `to_json` has written."""
        content = json.loads(stored.value)
        content["results"] = content.pop("told", [])
        return cls(**(content | {"watched": [FailurePoint(**watched) for watched in content["watched"]]}))

    def to_json(self) -> bytes:
        """Returns the stored form. Empty fields that older releases do not know are left out."""
        optional = (
            "ended_since_ms",
            "runs",
            "plan",
            "parts",
            "step",
            "variables",
            "principal",
            "pending",
            "is_ended_early",
        )
        content = {name: value for name, value in self.as_dict().items() if name not in optional or value}
        return json.dumps(content, sort_keys=True).encode()

    def as_dict(self) -> dict[str, Any]:
        """Returns the fields by their names in JSON, which stored repairs and clients use."""
        fields = asdict(self)
        fields["told"] = fields.pop("results")
        return fields

    def search_request(self) -> SearchWfRunRequest:
        """Returns the search that finds the runs."""
        request = ParseDict(self.search, SearchWfRunRequest())
        request.wf_spec_name = self.wf_spec
        status = STATUS_BY_ACTION[self.does]
        if status is not None:
            request.status = status
        if not request.HasField("latest_start") or request.latest_start.ToMilliseconds() > self.created_ms:
            # Runs that started after the repair was created are not part of it.
            request.latest_start.FromMilliseconds(self.created_ms)
        return request

    def statuses(self) -> tuple[LHStatus, ...]:
        """Returns the statuses of the runs that the repair examines."""
        if self.runs and STATUS_BY_ACTION[self.does] is None:
            return CANCELLABLE if self.does == CANCEL else ENDED
        return self.search_request().status, *FURTHER_STATUSES.get(self.does, ())

    def record_result(self, run: str, result: str, text: str = "") -> None:
        """Records the result of a run: `good`, `same`, `other`, `refused`, or `pending`, which is a kind of `good`."""
        entry: dict[str, Any] = {"run": run, "result": result, "text": _shorten(text)}
        setattr(self, result, getattr(self, result) + 1)
        if result == "pending":
            entry |= {"result": "good", "is_pending": True}
            self.good += 1
        other_results = [earlier for earlier in self.results if earlier["run"] != run]
        self.results = [*other_results, entry]

    def take_earlier_results(self) -> list[dict[str, Any]]:
        """Removes all but the latest results if there are too many; returns them, for an entry of their own."""
        if len(self.results) <= RESULTS_MAX:
            return []
        earlier, self.results = self.results[:-LATEST_RESULTS], self.results[-LATEST_RESULTS:]
        self.parts += 1
        return earlier

    def update_state(self, result: str) -> None:
        """Updates the state of the repair after the result of a run."""
        if result == "refused" and self.does == MIGRATE:
            # The run is unchanged, and the next one may be at another step.
            return
        if self.state == TRIAL:
            self.state = AWAITING_DECISION if result in ("good", "pending") else STOPPED
            if result == "good" and self.same + self.other + self.refused and self.can_restart():
                # The cause has been fixed, so the runs that failed before get another attempt.
                self.restart()
        elif self.state == ACTIVE and result == "same":
            self.state = STOPPED

    def can_restart(self) -> bool:
        """Returns whether treated runs no longer match the filter. Those of `rerun` and `migrate` may still do."""
        return self.does not in (RERUN, MIGRATE)

    def restart(self) -> None:
        """Starts again with the first run."""
        self.same = self.other = self.refused = self.last_ms = 0
        self.last_id = ""

    def matching_failure(self, wf_run: WfRun, nodes: list[NodeRun]) -> FailurePoint | None:
        """Returns where the run failed or is now, if the repair applies to it; else None."""
        if self.runs and wf_run.status not in self.statuses():
            return None
        if self.does in (STOP, RESUME) and wf_run.status == RUNNING and _is_stopped(wf_run) != (self.does == RESUME):
            return None
        if self.ended_since_ms and wf_run.end_time.ToMilliseconds() < self.ended_since_ms:
            return None
        failure = failure_of(wf_run, nodes)
        if failure is None:
            is_eligible = self.does != RESCUE and not self.failure and not self.cause
            has_node = not self.node or any(self._is_node(node.node_name) for node in nodes)
            return FailurePoint(run_name(wf_run.id), 0, "", "") if is_eligible and has_node else None
        has_failure = self.failure in ("", failure.failure) and (not self.cause or has_cause(failure.text, self.cause))
        return failure if has_failure and (not self.node or self._is_node(failure.node)) else None

    def _is_node(self, node: str) -> bool:
        return self.node in (node, node_title(node))


@dataclass(frozen=True, slots=True)
class PlannedAction:
    """A selected run, and the command for it."""

    # Position of the previous run, from which the repair continues if this command is not accepted.
    after: tuple[int, str]
    failure: FailurePoint
    command: Command
    # For `migrate`: the new steps that the run does not execute.
    omitted: str = ""
    # The reason why the command is not submitted.
    refusal: str | None = None


class RepairRunner:
    """Runs the repairs of all tenants; `step` is for a `JobThread`."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._retries = JobRetries()

    def step(self) -> float | None:
        """Advances every active repair. Returns the seconds to pause, None if there is none."""
        found = list(self._active())
        if found:
            # Once for all repairs: the stores must have the effects of the previous step.
            for shard in range(count_shards_with_runs(self._services)):
                self._services.engine.flush(shard)
        for tenant, stored, repair in found:
            self._retries.run(f"repair {repair.id} of tenant {tenant}", partial(self._run_step, tenant, stored, repair))
        return STEP_SECONDS if found else None

    def _run_step(self, tenant: str, stored: StoredDefinition, repair: RepairJob) -> None:
        with open_index(self._services, tenant, is_exact=False) as index:
            self._check_in_progress(index, repair)
            planned = self._plan_next(index, repair)
            if repair.state == AWAITING_DECISION and not self._is_any_left(index, repair):
                repair.state = DONE
        try:
            self._execute(tenant, repair, planned)
            for _ in range(REFUSALS_PER_STEP_MAX):
                if not planned or repair.state != TRIAL or repair.watched:
                    break
                with open_index(self._services, tenant, is_exact=False) as index:
                    planned = self._plan_next(index, repair)
                self._execute(tenant, repair, planned)
        finally:
            self._save(tenant, stored, repair)

    def _active(self) -> Iterator[tuple[str, StoredDefinition, RepairJob]]:
        definitions = self._services.definitions
        for tenant in definitions.all(Kind.TENANT, CLUSTER_SCOPE):
            for stored in definitions.all(Kind.REPAIR, tenant.name):
                repair = RepairJob.from_json(stored)
                if repair.watched or repair.state in (TRIAL, ACTIVE):
                    yield tenant.name, stored, repair

    def _check_in_progress(self, index: RunIndex, repair: RepairJob) -> None:
        """Checks the results of the runs in progress. Their earlier state is no longer in the store."""
        watched, repair.watched = repair.watched, []
        for before in watched:
            if repair.does == RERUN:
                new_id = new_run_id(self._services.keys, index.tenant, repair.id, before.run)
                result = result_of_rerun(before, repair.step, new_id, self._row(index, run_id_of(new_id)))
            else:
                result = _result_of(repair, before, self._row(index, run_id_of(before.run)))
            if result is None:
                repair.watched.append(before)
            else:
                repair.record_result(before.run, *result)
                repair.update_state(result[0])

    def _plan_next(self, index: RunIndex, repair: RepairJob) -> list[PlannedAction]:
        """Returns the next matching runs with their commands, and stores the position of the last run examined."""
        wanted = {TRIAL: 0 if repair.watched else 1, ACTIVE: min(repair.rate, IN_PROGRESS_MAX - len(repair.watched))}
        limit, planned = wanted.get(repair.state, 0), list[PlannedAction]()
        if limit <= 0:
            return planned
        route = MigrationRoute.load(self._services, index.tenant, repair.plan) if repair.does == MIGRATE else None
        for examined, (position, failure, row) in enumerate(self._candidates(index, repair), start=1):
            previous = repair.last_ms, repair.last_id
            repair.last_ms, repair.last_id = position.time_ms, position.id.decode()
            if failure is not None and row is not None:
                action = PlannedAction(previous, failure, self._command(index, repair, failure, row))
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

    def _is_any_left(self, index: RunIndex, repair: RepairJob) -> bool:
        """Returns whether another run matches, or may match because too many runs would have to be examined."""
        examined = 0
        for _, failure, _ in itertools.islice(self._candidates(index, repair), SCANNED_MAX):
            if failure is not None:
                return True
            examined += 1
        return examined == SCANNED_MAX

    def _candidates(
        self, index: RunIndex, repair: RepairJob
    ) -> Iterator[tuple[Position, FailurePoint | None, RunWithNodes | None]]:
        """Yields the runs after the last one that was taken; without a FailurePoint if the repair does not apply."""
        if repair.runs:
            yield from self._named_candidates(index, repair)
            return
        last = Position(repair.last_ms, repair.last_id.encode())
        for position, failure, row in self._search(index, repair, last):
            if position != last:
                is_covered = failure is not None and repair.does == RERUN and self._is_covered(index, repair, position)
                yield position, None if is_covered else failure, row

    def _search(
        self, index: RunIndex, repair: RepairJob, start: Position
    ) -> Iterator[tuple[Position, FailurePoint | None, RunWithNodes | None]]:
        """Yields the runs from `start` on, in one order for all statuses: none is missed because its status changes."""
        call, requests = Call(index.tenant, ""), [repair.search_request() for _ in repair.statuses()]
        has_variables = bool(requests[0].variable_filters)
        wf_spec = resolve(self._services, call, repair.wf_spec, None, None) if has_variables else None
        if has_variables and wf_spec is None:
            # The WfSpec has been deleted, so the variables of the filter are unknown.
            repair.state = STOPPED
            return
        streams = []
        for request, status in zip(requests, repair.statuses(), strict=True):
            request.status = status
            search = WfRunSearch(self._services, call, request, wf_spec, index)
            streams.append(zip(search.candidates(start), itertools.repeat(search)))
        merged = heapq.merge(*streams, key=lambda it: it[0].position)
        # With a parent in the filter, each search has all children as its candidates.
        for position, group in itertools.groupby(merged, key=lambda it: it[0].position):
            entries = ((found, search, decode(found.value)) for found, search in group)
            id = next((entry.id for found, search, entry in entries if search.accepts(found, entry)), None)
            row = None if id is None else self._row(index, WfRunId.FromString(id))
            yield position, None if row is None else repair.matching_failure(*row), row

    def _is_covered(self, index: RunIndex, repair: RepairJob, position: Position) -> bool:
        """Returns whether a run is a rerun, and the repair selects its original or an earlier rerun of that."""

        def links(run: str) -> tuple[str | None, list[str]]:
            record = index.find_run_record(run_id_of(run))
            return (None, []) if record is None else self._services.keys.rerun_links(record)

        for run in relatives_of(position.id.decode(), links):
            row = self._row(index, run_id_of(run))
            earlier = position if row is None else Position(row[0].start_time.ToMilliseconds(), run.encode())
            if earlier < position:
                found = next(self._search(index, repair, earlier), None)
                if found is not None and found[0] == earlier and found[1] is not None:
                    return True
        return False

    def _named_candidates(
        self, index: RunIndex, repair: RepairJob
    ) -> Iterator[tuple[Position, FailurePoint | None, RunWithNodes | None]]:
        """Does the same for listed runs. The time of their position is the number in the list."""
        repaired = {result["run"] for result in repair.results if result["result"] == "good"}
        for number, run in enumerate(repair.runs[repair.last_ms :], start=repair.last_ms + 1):
            if run not in repaired:
                row = self._row(index, run_id_of(run))
                yield Position(number, run.encode()), None if row is None else repair.matching_failure(*row), row

    def _row(self, index: RunIndex, id: WfRunId) -> RunWithNodes | None:
        keys = self._services.keys
        record = index.find_run_record(id)
        row = None if record is None else keys.run_row(record)
        return None if row is None else (WfRun.FromString(row[0]), [NodeRun.FromString(node) for node in row[2]])

    def _command(self, index: RunIndex, repair: RepairJob, failure: FailurePoint, row: RunWithNodes) -> Command:
        """Returns the command for a run, which applies only if the run still has its present status."""
        id, thread = row[0].id, 0
        if repair.does == RESCUE:
            id, thread = rescue_target(failure, row, lambda id: self._row(index, id))
        commands: dict[str, Any] = {
            RESCUE: {"rescue_thread_run": RescueThreadRunRequest(
                wf_run_id=id, thread_run_number=thread, skip_current_node=repair.skips
            )},
            RESUME: {"resume_wf_run": ResumeWfRunRequest(wf_run_id=id)},
            STOP: {"stop_wf_run": StopWfRunRequest(wf_run_id=id)},
            CANCEL: {"cancel_wf_run": CancelWfRun(wf_run_id=id, reason=f"repair {repair.id}")},
            DELETE: {"delete_wf_run": DeleteWfRunRequest(id=id)},
            MIGRATE: {"apply_migration_plan": ApplyWorkflowMigrationPlanRequest(
                id=WorkflowMigrationPlanId(name=repair.plan), wfRun_id=id
            )},
        }  # fmt: skip
        if repair.does == RERUN:
            new_id = new_run_id(self._services.keys, index.tenant, repair.id, failure.run)
            commands[RERUN] = {
                "rerun_wf_run": rerun_command(id, new_id, repair.step, repair.variables, repair.principal)
            }
        command = Command(tenant=index.tenant, **commands[repair.does])
        return Command(
            tenant=index.tenant,
            conditional_command=ConditionalCommand(wf_run_id=id, status=row[0].status, command=command),
        )

    def _execute(self, tenant: str, repair: RepairJob, planned: list[PlannedAction]) -> None:
        """Submits the commands. Raises RpcError if a shard is unavailable: the next step continues with its run."""
        for action in planned:
            try:
                rejection = action.refusal or self._submit(tenant, repair, action.command)
            except Exception:
                repair.last_ms, repair.last_id = action.after
                raise
            if rejection is None or is_repetition(rejection, action.command):
                # The text of the error is also in the run.
                repair.watched.append(replace(action.failure, text=action.omitted))
            else:
                repair.record_result(action.failure.run, "refused", rejection)
                repair.update_state("refused")

    def _submit(self, tenant: str, repair: RepairJob, command: Command) -> str | None:
        """Returns the rejection of a command. It is repeated once if the run has changed to another selected status."""
        condition = command.conditional_command
        shard = next(shards_of_tree(self._services, tenant, _root(condition.wf_run_id)))
        rejection = self._services.engine.propose(shard, [command.SerializeToString()], STEP_TIMEOUT_MS)[0]
        for status in repair.statuses() if repair.does in FURTHER_STATUSES else ():
            if rejection == f"WfRun {run_name(condition.wf_run_id)} is {LHStatus.Name(status)} now.":
                condition.status = status
                return self._services.engine.propose(shard, [command.SerializeToString()], STEP_TIMEOUT_MS)[0]
        return rejection

    def _save(self, tenant: str, stored: StoredDefinition, repair: RepairJob) -> None:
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

        self._services.definitions.change(evaluate)


def _for_migration(action: PlannedAction, route: MigrationRoute | None, row: RunWithNodes) -> PlannedAction:
    """Adds why a run cannot move, or what it omits. Without a route, the machine names what has been deleted."""
    if refusal := refusal_of(row[0]) or (route and route.dead_end(row)):
        return replace(action, refusal=refusal)
    return replace(action, omitted=_shorten(", ".join(route.omitted_steps(row)))) if route else action


def _result_of(repair: RepairJob, before: FailurePoint, row: RunWithNodes | None) -> tuple[str, str] | None:
    """Returns the result with the run's present state; None while the result is open."""
    if row is not None and row[0].start_time.ToMilliseconds() > repair.created_ms:
        # The run was deleted, and a new one has its id.
        row = None
    if repair.does == DELETE:
        return ("good", "deleted") if row is None else None
    if row is None:
        return "other", "deleted"
    wf_run, nodes = row
    status = LHStatus.Name(wf_run.status)
    if repair.does == CANCEL:
        return ("good", "cancelled") if wf_run.status == EXCEPTION else None
    if repair.does == MIGRATE and wf_run.status not in (ERROR, EXCEPTION):
        old = repair.search_request()
        id = WfSpecId(name=repair.wf_spec, major_version=old.wf_spec_major_version, revision=old.wf_spec_revision)
        return result_of_migration(row, id, before.text)
    if repair.does == STOP and wf_run.status in (STARTING, RUNNING) and _is_stopped(wf_run):
        return "good", "HALTING"
    if repair.does != RESCUE and wf_run.status == STATUS_BY_ACTION[repair.does]:
        return "same", status
    if repair.does == STOP:
        return {HALTED: "good", STARTING: "same"}.get(wf_run.status, "other"), status
    if wf_run.status in (ERROR, EXCEPTION):
        now = failure_of(wf_run, nodes)
        text = status if now is None else now.describe
        return "same" if now is not None and now.cause == before.cause else "other", text
    if wf_run.status == COMPLETED or repair.does == RESUME:
        return "good", status
    is_unchanged = any(node.node_name == before.node and node.id.thread_run_number == before.thread for node in nodes)
    return None if is_unchanged else ("good", status)


def _is_stopped(wf_run: WfRun) -> bool:
    return any(is_stopped(thread) for thread in wf_run.thread_runs[:1])


def _shorten(text: str) -> str:
    return text if len(text) <= TEXT_LENGTH_MAX else f"{text[: TEXT_LENGTH_MAX - 1]}…"


def _root(id: WfRunId) -> str:
    return run_name(id).partition("_")[0]
