"""Defines the stored state of a repair, which runs it selects, and what counts as its effect on a run.

A repair has one of these states:

* TRIAL: it treats a single run. A good result leads to AWAITING_DECISION, and any other result to STOPPED, except that
  a migration passes over refused runs.
* AWAITING_DECISION, PAUSED and STOPPED: it takes no further run until an operator chooses another state.
* ACTIVE: it treats up to `rate` runs per second. The result "same" leads to STOPPED.
* DONE: no run is left, or an operator has ended it.

The result of a run is "good" if the action has had its effect, "same" if the run has failed as before or has not
changed, "other" if something else has happened to it, and "refused" if the action could not be applied.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from dataclasses import asdict, dataclass, field
from typing import Any

from google.protobuf.json_format import ParseDict

from littlehorse._connection.admin.repair_outcome import is_signed_refusal
from littlehorse._definitions.spec_extensions import ACTIVATION_NODE
from littlehorse._runs.fallback.names import node_title
from littlehorse._runs.story.outcome import outcome_of, root_failure
from littlehorse._server.definitions import StoredDefinition
from littlehorse._server.jobs.failures import FailurePoint, failure_of, has_failed_with, is_stopped
from littlehorse._server.jobs.migrations import result_of_migration
from littlehorse._server.jobs.touched_runs import TaskSelection
from littlehorse._server.search.run_index import RunWithNodes
from littlehorse._text.run_ids import run_name
from littlehorse.model import (
    COMPLETED,
    ERROR,
    EXCEPTION,
    HALTED,
    RUNNING,
    STARTING,
    LHStatus,
    NodeRun,
    SearchWfRunRequest,
    WfRun,
    WfRunId,
    WfSpecId,
)

# Maximum number of results in the repair itself, all of which are written in each step. Beyond it, only the latest ones
# stay there, and the others get an entry of their own.
RESULTS_MAX = 100
LATEST_RESULTS = 50
# Number of the runs that a preview names.
PREVIEWED_RUNS = 20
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
class Preview:
    """What a repair would do. It has the fields of a `RepairPreview`."""

    is_complete: bool = False
    runs: int = 0
    repeats: dict[str, int] = field(default_factory=dict)
    first_runs: list[str] = field(default_factory=list)

    def add(self, run: str, repeated: Iterable[str]) -> None:
        """Counts a run, and the titles of the steps that its rerun would repeat."""
        self.runs += 1
        if len(self.first_runs) < PREVIEWED_RUNS:
            self.first_runs.append(run)
        for title in set(repeated):
            self.repeats[title] = self.repeats.get(title, 0) + 1


@dataclass(slots=True)
class RepairJob:
    """Stored state of a repair: its filter, its progress, and the results."""

    id: str
    created_ms: int
    wf_spec: str
    does: str = RESCUE
    # Further filters: a SearchWfRunRequest in protobuf's JSON form, with the name, the status and the latest start.
    search: dict[str, Any] = field(default_factory=dict)
    # Whether masked values never match the filters, because its creator may not search by them (07/V-8).
    has_masks: bool = False
    node: str = ""
    failure: str = ""
    cause: str = ""
    # Runs that ended earlier, or have not ended, do not match.
    ended_since_ms: int | None = None
    skips: bool = False
    rate: int = 5
    state: str = TRIAL
    # The cursor: start time and id of the last run that was examined. With `runs`, `last_ms` is the number of that run.
    last_ms: int = 0
    last_id: str = ""
    # The number of runs with each result.
    good: int = 0
    same: int = 0
    other: int = 0
    refused: int = 0
    # The runs whose commands were accepted and whose results are not known yet, as they were before the command.
    watched: list[FailurePoint] = field(default_factory=list)
    results: list[dict[str, Any]] = field(default_factory=list)
    # Ids of runs that the repair lists, in place of a search; at most RESULTS_MAX.
    runs: list[str] = field(default_factory=list)
    # Name of the migration plan, for `migrate`.
    plan: str = ""
    # Number of entries with earlier results.
    parts: int = 0
    # For `rerun`: the step to begin with, other values from there on in protobuf's JSON form, and the creator,
    # which a `rescue` has too.
    step: str = ""
    variables: dict[str, Any] = field(default_factory=dict)
    principal: str = ""
    # For `rerun`: whether it may repeat completed work (03/E-1570). For `rescue`: whether it is forced (03/E-2402).
    force: bool = False
    # For `migrate`: the number of `good` runs that still had threads on the old version.
    pending: int = 0
    # For `migrate`: whether failed runs are rescued.
    rescues: bool = False
    # Whether an operator has ended the repair before it had examined all runs.
    is_ended_early: bool = False
    # For `rescue` and `rerun`: whether runs use the latest version.
    migrates: bool = False
    task: TaskSelection | None = None
    preview: Preview | None = None
    # If an on-call engineer has created the repair: the workflows whose runs it may rescue (08/E-5422).
    own_workflows: list[str] = field(default_factory=list)
    # The type notes of `variables` in base64, because protobuf's JSON form omits them.
    type_notes: dict[str, str] = field(default_factory=dict)
    # The name of the creator, if the repair overrides signatures (06/E-5714).
    overrider: str = ""
    # For `migrate`: the number of `refused` runs that stay on their version because people have signed them.
    signed: int = 0
    # The cause in words, if `cause` is an id.
    cause_text: str = ""

    @classmethod
    def from_json(cls, stored: StoredDefinition) -> RepairJob:
        """Reads what `to_json` has written."""
        content = json.loads(stored.value)
        content["results"] = content.pop("told", [])
        content.pop("cleanup", None)  # an option of 0.5.0
        for name, part in (("task", TaskSelection), ("preview", Preview)):
            if name in content:
                content[name] = part(**content[name])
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
            "type_notes",
            "principal",
            "force",
            "pending",
            "rescues",
            "own_workflows",
            "is_ended_early",
            "migrates",
            "task",
            "preview",
            "has_masks",
            "overrider",
            "signed",
            "cause_text",
        )
        content = {name: value for name, value in asdict(self).items() if name not in optional or value}
        content["told"] = content.pop("results")
        return json.dumps(content, sort_keys=True).encode()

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
        if self.does == RESCUE and self.search.get("status") == "EXCEPTION":
            return (EXCEPTION,)
        if self.runs and STATUS_BY_ACTION[self.does] is None:
            return CANCELLABLE if self.does == CANCEL else ENDED
        if self.does == RESCUE and self.force:
            return ERROR, EXCEPTION
        return self.search_request().status, *FURTHER_STATUSES.get(self.does, ())

    @property
    def open_preview(self) -> Preview | None:
        """The preview of the repair, as long as the preview has not examined all runs."""
        return None if self.preview is None or self.preview.is_complete else self.preview

    def record_result(self, run: str, result: str, text: str = "") -> None:
        """Records the result of a run: `good`, `same`, `other`, `refused`, or `pending`, which is a kind of `good`."""
        entry: dict[str, Any] = {"run": run, "result": result, "text": shorten(text)}
        setattr(self, result, getattr(self, result) + 1)
        if result == "pending":
            entry |= {"result": "good", "is_pending": True}
            self.good += 1
        if self.does == MIGRATE and result == "refused" and is_signed_refusal(text):
            self.signed += 1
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
        if result == "refused" and self.does in (MIGRATE, DELETE):
            # The run is unchanged, and the next one may be at another step, or have no legal hold.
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
        original = outcome_of(wf_run, nodes).original
        if self.does == RESCUE and wf_run.status == EXCEPTION and not original.wraps_error:
            return None
        if failure is None:
            is_eligible = self.does != RESCUE and not self.failure and not self.cause
            has_node = not self.node or any(self._is_node(node.node_name) for node in nodes)
            return FailurePoint(run_name(wf_run.id), 0, "", "") if is_eligible and has_node else None
        if self.failure not in ("", failure.failure):
            return None
        # `node` may name the node at which the run has failed, or the step from which that failure came.
        root = root_failure(wf_run, nodes) if self.node and not self._is_node(failure.node) else None
        if (
            self.node
            and not self._is_node(failure.node)
            and self.node not in (root and root.title, original.earlier_step)
        ):
            return None
        return failure if not self.cause or has_failed_with(self.cause, (wf_run, nodes)) else None

    def _is_node(self, node: str) -> bool:
        return self.node in (node, node_title(node))


def result_of(
    repair: RepairJob, before: FailurePoint, row: RunWithNodes | None, is_retrying: Callable[[WfRunId], bool]
) -> tuple[str, str] | None:
    """Returns the result with the run's present state; None while the result is open.

    `is_retrying` returns whether the step that a rescue of a run has retried has not succeeded yet.
    """
    if row is not None and row[0].start_time.ToMilliseconds() > repair.created_ms:
        # The run was deleted, and a new one has its id.
        row = None
    if repair.does in (CANCEL, DELETE) and row is not None and outcome_of(row[0], row[1]).is_of_cleanup:
        return "same", "its cleanup has failed"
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
    # A run that still has the status to which the action applies has not changed. For a rescue that status is ERROR,
    # whose cause is compared below.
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
    # The rescued run is open. Its result stays unknown while its thread is at the failed node, or at an activation,
    # which may fail the run again.
    waiting = (before.node, ACTIVATION_NODE)
    own = (it for it in nodes if it.id.thread_run_number == before.thread and not it.HasField("wait_for_child_wf"))
    is_unchanged = any(it.node_name in waiting for it in own)
    return None if is_unchanged or (not repair.skips and is_retrying(wf_run.id)) else ("good", status)


def _is_stopped(wf_run: WfRun) -> bool:
    return any(is_stopped(thread) for thread in wf_run.thread_runs[:1])


def shorten(text: str) -> str:
    """Returns a text of a length that a result can have."""
    return text if len(text) <= TEXT_LENGTH_MAX else f"{text[: TEXT_LENGTH_MAX - 1]}…"
