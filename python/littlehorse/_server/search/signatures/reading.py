"""Reads a signature from its NodeRun or from its own record, with the changes that concern it (06/E-5771)."""

from __future__ import annotations

import functools
import json
from collections.abc import Iterator

from littlehorse._connection.admin.admin_pb2 import FoundSignature, InboxTask, RerunOrigin, WfRunHistory
from littlehorse._connection.admin.signed_forms_pb2 import ForcedChange
from littlehorse._runs.signatures import without_repetitions
from littlehorse._server.data_services import DataServices
from littlehorse._server.internal.record_pb2 import KeptSignature, NodeRecord, RunRecord, SignatureLocation
from littlehorse._server.search.inbox import related_forms
from littlehorse._server.search.inbox.drafts import first_prefill, replaced_prefill, reported_result
from littlehorse._server.search.inbox.operator_changes import operator_changes
from littlehorse._server.search.inbox.rows import TaskReader, masked_task
from littlehorse._server.search.inbox.title_values import (
    MASK,
    changed_values,
    changes_of_form,
    confidential_names,
    masked_variables,
    present_values,
    recorded_values,
)
from littlehorse._server.search.signatures.records import ledger_id
from littlehorse._text.json_numbers import write_json
from littlehorse._text.run_ids import run_id_of, run_name
from littlehorse._values.notes.secrets import has_secret_notes
from littlehorse.model import UserTaskRunId, WfRunId
from littlehorse.shard.scan import TIME_MS_MAX

_CACHED_RUNS_MAX = 16
"""Number of decoded runs that a reader keeps. Runs may be large, and their signatures tend to be adjacent."""


class SignatureReader:
    """Reads the signatures of one tenant from open stores."""

    def __init__(self, services: DataServices, tasks: TaskReader) -> None:
        self._keys = services.keys
        self._tasks = tasks
        self._record_named = functools.lru_cache(_CACHED_RUNS_MAX)(self._read_record)

    def record(self, shard: int, id: WfRunId) -> RunRecord:
        """Returns the record of a run, a kept signature or a ledger; an empty one if there is none."""
        return self._record_named(shard, run_name(id))

    def _read_record(self, shard: int, name: str) -> RunRecord:
        return self._tasks.run_record(shard, run_id_of(name))

    def form(self, shard: int, id: UserTaskRunId) -> NodeRecord | None:
        """Returns the NodeRun of a user task, if it exists."""
        resident = (node for node in self.record(shard, id.wf_run_id).nodes if node.user_task_run.id == id)
        return next(resident, None) or self._tasks.spilled_node(shard, id)

    def at(self, shard: int, location: SignatureLocation) -> FoundSignature | None:
        """Returns the signature of an index entry; None if its run is being deleted, and has just passed it on."""
        if location.HasField("kept"):
            kept = self.record(shard, location.kept).kept_signature
            return self._signature(shard, kept, kept.kept_ms)
        node = self.form(shard, location.form)
        return None if node is None else self.in_form(shard, node)

    def in_form(self, shard: int, node: NodeRecord) -> FoundSignature:
        """Returns the signature in a NodeRun. It is first put into the shape that the machine would give its record."""
        task = node.user_task_run
        run = self.record(shard, task.id.wf_run_id)
        schema = self._tasks.form_schemas(shard, run, node).get(task.user_task_def_id.name)
        kept = KeptSignature(
            task=task,
            signing=node.signing,
            has_masked_answer=node.has_masked_answer,
            prefill=first_prefill(run, node, functools.partial(self._tasks.spilled_node, shard)),
            form_schema="" if schema is None else json.dumps(schema),
            is_refused=related_forms.is_refused(run, node),
            last_values=present_values(node.signing.shown, run, self._keys),
            masked_variables=self._tasks.later_masks(shard, run, node.signing.shown),
            wf_spec_name=run.wf_run.wf_spec_id.name,
            starter=run.history.starter,
            rerun_of=run.history.origin.wf_run_id if run.history.HasField("origin") else None,
        )
        return self._signature(shard, kept, TIME_MS_MAX)

    def _signature(self, shard: int, kept: KeptSignature, last_ms: int) -> FoundSignature:
        """Completes a signature whose NodeRun has existed until `last_ms`."""
        shown, schema = kept.signing.shown, json.loads(kept.form_schema or "{}")
        replaced = replaced_prefill(kept.prefill, kept.task.results, schema, is_masked=kept.has_masked_answer)
        changes = self._changes(shard, kept, last_ms)
        moved = functools.partial(self._tasks.moved_schemas, kept.wf_spec_name, changes)
        form = InboxTask(
            task=kept.task,
            wf_spec_name=kept.wf_spec_name,
            signature=kept.signing.signature,
            has_recorded_values=kept.signing.HasField("shown"),
            title_values=recorded_values(shown, kept.masked_variables),
            changed_values=changed_values(shown, kept.last_values, moved),
            confidential_values=confidential_names(shown, kept.masked_variables),
            replaced_prefill=replaced,
        )
        changes = changes_of_form(changes, form, shown)
        if kept.has_masked_answer:
            masked_task(form.task)
        answer = {name: reported_result(name, value, schema) for name, value in sorted(form.task.results.items())}
        # The results and the drafts in the events may have large files.
        form.task.ClearField("results")
        form.task.ClearField("events")
        origin = RerunOrigin(wf_run_id=kept.rerun_of) if kept.HasField("rerun_of") else None
        history = WfRunHistory(starter=kept.starter, origin=origin)
        return FoundSignature(
            form=form, answer=write_json(answer), history=history, changes=changes, is_refused=kept.is_refused
        )

    def _changes(self, shard: int, kept: KeptSignature, last_ms: int) -> list[ForcedChange]:
        """Returns the changes in the tree of a signature, oldest first."""

        def run_of_tree(id: WfRunId) -> RunRecord:
            """Returns an empty record for a run that has only got the id of a deleted one."""
            run = self.record(shard, id)
            return run if run.spec_uid and run.wf_run.start_time.ToMilliseconds() <= last_ms else RunRecord()

        id, opened_ms = kept.task.id.wf_run_id, kept.task.scheduled_time.ToMilliseconds()
        lineage = [run for run in map(run_of_tree, _with_ancestors(id)) if run.spec_uid]
        changes = list(kept.own_changes)
        if lineage:
            changes += operator_changes(lineage[0], run_of_tree)
        for left in self.record(shard, ledger_id(id)).signature_ledger.changes:
            if left.start_ms <= last_ms and left.kept_ms >= opened_ms:
                changes += left.changes
        # A rerun has copies of its origin's corrections, so their run does not identify them.
        recorded = {(change.time_ms, change.name) for change in changes if not change.watch_id}
        for run in lineage:
            changes += (it for it in _corrections(run, opened_ms) if (it.time_ms, it.name) not in recorded)
            changes += self._moves_of_reruns(shard, run)
        return without_repetitions(changes)

    def _moves_of_reruns(self, shard: int, origin: RunRecord) -> Iterator[ForcedChange]:
        """Yields the moves and deployments that gave other code to a run's reruns. Only the rerun records them."""
        waiting, visited = list(origin.history.reruns), set[str]()
        while waiting:
            id = waiting.pop()
            if id.id not in visited:
                visited.add(id.id)
                history = self.record(shard, id).history
                changes = list(history.signed_values.forced_changes)
                for left in self.record(shard, ledger_id(id)).signature_ledger.changes:
                    if left.start_ms >= origin.wf_run.start_time.ToMilliseconds():
                        changes += left.changes
                moves = (it for it in changes if it.kind == ForcedChange.MIGRATION)
                yield from (it for it in moves if it.is_deployment or it.wf_run_id == id)
                waiting += history.reruns


def _with_ancestors(id: WfRunId) -> Iterator[WfRunId]:
    yield id
    while id.HasField("parent_wf_run_id"):
        id = id.parent_wf_run_id
        yield id


def _corrections(run: RunRecord, opened_ms: int) -> Iterator[ForcedChange]:
    """Yields the corrections in the history of a run. Releases before 0.4.0 have recorded them only there."""
    masked = masked_variables(run)
    for correction in run.history.changes:
        if not correction.HasField("value"):
            continue
        values = correction.before, correction.value
        has_parts = any(it.WhichOneof("value") in ("struct", "array", "map") or has_secret_notes(it) for it in values)
        before, value = (MASK, MASK) if correction.name in masked or has_parts else values
        yield ForcedChange(
            time_ms=correction.time_ms,
            principal=correction.principal,
            wf_run_id=run.wf_run.id,
            name=correction.name,
            before=before,
            value=value,
            is_early=correction.time_ms < opened_ms,
        )
