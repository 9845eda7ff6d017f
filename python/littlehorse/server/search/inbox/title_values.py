"""Chooses the values of a run that are shown with a form, and says how they have changed (06/E-5705, E-5713).

These *title values*, such as a customer and an amount, tell a user what a form is about. A signed form records them
when it opens, so that a later change can be shown next to what the signer saw.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from littlehorse.connection.admin.admin_pb2 import InboxTask, TitleValue
from littlehorse.connection.admin.run_title_pb2 import RunTitle, TitlePart
from littlehorse.connection.admin.signed_forms_pb2 import ForcedChange
from littlehorse.model import VariableValue, WfRunId
from littlehorse.server.internal.record_pb2 import ShownValues
from littlehorse.text.run_ids import run_name

TITLE_VALUES_MAX = 4
"""Maximum number of title values. More do not fit into a row of a list."""
MASK = VariableValue(str="*****")


def title_values(names: Sequence[str], values: Mapping[str, VariableValue], title: RunTitle) -> list[TitleValue]:
    """Returns the parts of a title that has searchable fields, or else the variables with these names."""
    if any(part.field for part in title.parts):
        return [_title_value(part) for part in title.parts][:TITLE_VALUES_MAX]
    present = (name for name in names if name in values and values[name].WhichOneof("value"))
    return [TitleValue(name=name, value=values[name]) for name in present][:TITLE_VALUES_MAX]


def recorded_values(names: Sequence[str], shown: ShownValues, masked: Collection[str]) -> list[TitleValue]:
    """Returns the values with which a signed form has opened. Values of variables that are `masked` now are hidden."""
    # After a migration, the present version may show other variables.
    recorded_names = [*names, *sorted(shown.variables.keys() - set(names))]
    values = title_values(recorded_names, shown.variables, shown.title)
    return [TitleValue(name=it.name, value=MASK) if it.name.partition(".")[0] in masked else it for it in values]


def changed_values(recorded: Sequence[TitleValue], present: Sequence[TitleValue]) -> list[TitleValue]:
    """Returns the present values that differ from the recorded ones. A value that has gone is returned as null."""
    present_names = {value.name for value in present}
    gone = [TitleValue(name=it.name, value=VariableValue()) for it in recorded if it.name not in present_names]
    return [value for value in present if value not in recorded] + gone


def hide_other_values(row: InboxTask) -> None:
    """Removes the values from forced changes of anything but title values, for a caller that may not read runs."""
    names = {value.name for value in row.title_values}
    for change in row.forced_changes:
        is_variable = change.kind != ForcedChange.SUPPLIED_RESULT
        if not (is_variable and change.name in names and _is_root_or_above(change.wf_run_id, row.task.id.wf_run_id)):
            change.ClearField("before")
            change.ClearField("value")


def _is_root_or_above(changed: WfRunId, own: WfRunId) -> bool:
    """Returns whether the `changed` run is the root of the tree, the run `own`, or an ancestor of `own`.

    In any other run of the tree, variables with the same names may concern other people.
    """
    return not changed.HasField("parent_wf_run_id") or f"{run_name(own)}_".startswith(f"{run_name(changed)}_")


def _title_value(part: TitlePart) -> TitleValue:
    name = f"{part.variable}.{part.field}" if part.field else part.variable
    return TitleValue(name=name, value=VariableValue(str=part.text))
