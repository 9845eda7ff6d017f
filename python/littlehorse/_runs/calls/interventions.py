"""Gives a row to everything that an operator has done to a run (03/E-3400)."""

from __future__ import annotations

from littlehorse._connection.admin.admin_pb2 import VariableCorrection
from littlehorse._connection.admin.run_intervention_pb2 import Intervention
from littlehorse._runs.calls.model import CallNode, CallTree
from littlehorse._runs.calls.records import RunRecords, milliseconds, short_text
from littlehorse._runs.fallback.messages import details_in_cancellation
from littlehorse.model import WfSpecId


def add_interventions(tree: CallTree, records: RunRecords) -> None:
    """Adds the rows below the root, among its calls. They do not count as steps."""
    rows = [_correction_row(correction) for correction in records.history.corrections]
    rows += [_intervention_row(intervention) for intervention in records.history.interventions]
    rows.sort(key=lambda row: row.started)
    _end_cancellations(rows, tree.root.ended)
    for number, row in enumerate(rows, 1):
        row.parent = tree.root
        row.id = f"{row.name}.{number}"
        tree.by_id[row.id] = row
    # A rescue precedes the step that it begins in the same millisecond.
    tree.root.children = sorted([*rows, *tree.root.children], key=lambda row: row.started)


def _correction_row(correction: VariableCorrection) -> CallNode:
    note = f"{correction.name} from {short_text(correction.before)} to {short_text(correction.value)}"
    if correction.principal not in ("", "anonymous"):
        note += f" by {correction.principal}"
    return _row("correction", note, milliseconds(correction.time))


def _intervention_row(intervention: Intervention) -> CallNode:
    action = intervention.WhichOneof("action")
    note = ""
    if action == "rescue" and intervention.rescue.skips:
        note = "skipped the failed step"
    elif action == "migration":
        migration = intervention.migration
        note = f"from version {_number(migration.origin)} to {_number(migration.destination)}"
    elif action == "cancellation":
        note = details_in_cancellation(intervention.cancellation.message).lstrip(":, ")
    return _row(action or "intervention", note, intervention.time_ms)


def _end_cancellations(rows: list[CallNode], run_ended: int | None) -> None:
    """Lets each cancellation last until the run has ended, or until a rescue has undone it."""
    end = run_ended
    for row in reversed(rows):
        if row.name == "rescue":
            end = row.started
        elif row.name == "cancellation":
            row.ended = end
            row.status = "PENDING" if end is None else "COMPLETED"


def _row(name: str, note: str, time: int) -> CallNode:
    return CallNode("intervention", name, note=note, started=time, ended=time)


def _number(version: WfSpecId) -> str:
    return f"{version.major_version}.{version.revision}"
