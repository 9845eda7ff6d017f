"""Collects the changes that operators have made in the tree of a signed form (06/E-5713, E-5717).

Each change is stored in its run and in all ancestors, so the topmost run has them all. An *early* change, which came
before the first signed form, has its values only in its own run.
"""

from __future__ import annotations

from collections.abc import Callable

from littlehorse._connection.admin.signed_forms_pb2 import ForcedChange
from littlehorse._server.internal.record_pb2 import RunRecord
from littlehorse._server.search.inbox.title_values import MASK
from littlehorse._text.run_ids import run_name
from littlehorse.model import WfRunId


def operator_changes(run: RunRecord, read_run: Callable[[WfRunId], RunRecord]) -> list[ForcedChange]:
    """Returns the changes in the tree of a run, oldest first. `read_run` returns an empty record for a deleted run."""
    records = {run_name(run.wf_run.id): run}

    def record_of(id: WfRunId) -> RunRecord:
        if run_name(id) not in records:
            records[run_name(id)] = read_run(id)
        return records[run_name(id)]

    with_early = with_forced = run
    id = run.wf_run.id
    while id.HasField("parent_wf_run_id"):
        id = id.parent_wf_run_id
        ancestor = record_of(id)
        with_early = ancestor if ancestor.history.early_changes else with_early
        with_forced = ancestor if ancestor.history.signed_values.forced_changes else with_forced
    early = (
        _with_values(change, with_early if change.HasField("value") else record_of(change.wf_run_id))
        for change in with_early.history.early_changes
    )
    return [*early, *with_forced.history.signed_values.forced_changes]


def _with_values(change: ForcedChange, owner: RunRecord) -> ForcedChange:
    """Returns an early change as its own run has it. The variable may have become masked since."""
    key = change.time_ms, change.name, change.wf_run_id
    same = (it for it in owner.history.early_changes if (it.time_ms, it.name, it.wf_run_id) == key)
    found = ForcedChange()
    found.CopyFrom(change if change.HasField("value") else next(same, change))
    if found.HasField("before") and any(it.masked and it.id.name == found.name for it in owner.variables):
        found.before.CopyFrom(MASK)
        found.value.CopyFrom(MASK)
    return found
