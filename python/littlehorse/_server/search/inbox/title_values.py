"""Chooses the values of a run that are shown with a form, and says how they have changed (06/E-5705, E-5707).

These *title values*, such as a customer and an amount, tell a user what a form is about. A signed form records them
when it opens, so that a later change can be shown next to what the signer saw.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence

from littlehorse._connection.admin.admin_pb2 import InboxTask, TitleValue
from littlehorse._connection.admin.run_title_pb2 import RunTitle, TitlePart
from littlehorse._connection.admin.signed_forms_pb2 import DeclaredValue, ForcedChange
from littlehorse._runs.fallback.names import is_generated
from littlehorse._server.engine_port import KeyLayout
from littlehorse._server.internal.record_pb2 import RunRecord, ShownValue, ShownValues
from littlehorse._text.run_ids import run_name
from littlehorse._values.converter.json_schema import Schema
from littlehorse._values.notes.messages import data_of_message, json_message
from littlehorse._values.schemas.edits import field_at, is_same_value, renamed_path
from littlehorse.model import VariableValue, WfRunId

TITLE_VALUES_MAX = 4
"""Maximum number of title values, except on the page of a signed form. More do not fit into a row of a list."""
MASK = VariableValue(str="*****")
_OTHER_FILE = VariableValue(str="[another value with a file]")
"""Stands for the present value in place of one of `shows=` with a file, which a variable has only as base64."""
_OMISSION_MARKS = (MASK.str, " bytes were cut out here]", " bytes was left out.")
"""What the machine puts in place of a masked or a long part of a value. Such a part may hide a change."""

MovedSchemas = Callable[[str], list[Schema]]
"""Returns the schemas of a variable in the versions to which its run has moved; none if it has not moved."""


def title_values(names: Sequence[str], values: Mapping[str, VariableValue], title: RunTitle) -> list[TitleValue]:
    """Returns the parts of a title that has searchable fields, or else the variables with these names."""
    if any(part.field for part in title.parts):
        return [_title_value(part) for part in title.parts]
    present = (name for name in names if name in values and values[name].WhichOneof("value"))
    return [TitleValue(name=name, value=values[name]) for name in present]


def masked_variables(run: RunRecord) -> set[str]:
    """Returns the names of the masked variables of thread 0."""
    return {it.id.name for it in run.variables if it.masked and it.id.thread_run_number == 0}


def recorded_values(shown: ShownValues, masked: Collection[str]) -> list[TitleValue]:
    """Returns the values with which a signed form has opened. Those of variables that are `masked` now are hidden."""
    return [TitleValue(name=_name(it), value=MASK if _is_in(it, masked) else it.value) for it in _visible(shown)]


def _visible(shown: ShownValues) -> Iterator[ShownValue]:
    return (it for it in shown.values if it.HasField("value") and not is_generated(it.variable))


def _is_in(shown: ShownValue, variables: Collection[str]) -> bool:
    return shown.variable in variables and not shown.is_local


def confidential_names(shown: ShownValues, masked: Collection[str]) -> list[str]:
    """Returns the names of the values that only the signers of a form see whole (06/E-8105)."""
    return [_name(it) for it in _visible(shown) if it.is_confidential or (_is_in(it, masked) and it.value != MASK)]


def revealed_values(shown: ShownValues, declared: Sequence[DeclaredValue]) -> list[TitleValue]:
    """Returns the values of a signed form for a caller who may sign it."""
    whole = {(it.variable, it.field): it.value for it in declared}
    values = [
        TitleValue(name=_name(it), value=whole[it.variable, it.field] if it.is_confidential else it.value)
        for it in _visible(shown)
    ]
    for title in values:
        title.value.DiscardUnknownFields()  # the type notes, which name the masked fields
    return values


def changes_of_form(changes: Iterable[ForcedChange], form: InboxTask, shown: ShownValues) -> list[ForcedChange]:
    """Leaves out the changes that a worker has found for other forms, and adds what this form showed to the others."""
    recorded = {title.name: title.value for title in form.title_values}
    found = []
    for change in changes:
        if not change.watch_id:
            found.append(change)
        elif change.watch_id == shown.watch_id:
            found.append(ForcedChange(before=recorded.get(change.name)))
            found[-1].MergeFrom(change)
            if change.name in form.confidential_values:
                found[-1].value.CopyFrom(MASK)
    return found


def present_values(shown: ShownValues, run: RunRecord, keys: KeyLayout) -> ShownValues:
    """Returns the values of a form as the run has them now; none if a worker watches them."""
    if shown.watch_id:
        return ShownValues()
    names = {recorded.variable for recorded in shown.values}
    variables = [it.SerializeToString() for it in run.variables if it.id.name in names and it.id.thread_run_number == 0]
    return ShownValues.FromString(keys.present_values(shown.SerializeToString(), variables))


def changed_values(shown: ShownValues, present: ShownValues, schemas_of: MovedSchemas) -> list[TitleValue]:
    """Returns the present values that differ from the recorded ones. A value that has gone is returned as null.

    A variable without a value, such as the receipt of a later payment, was not on the form, so its value is no change.
    """
    whole_variables = {it.variable: it.value for it in present.values[len(shown.values) :]}
    changed = []
    for recorded, now in zip(shown.values, present.values, strict=False):
        if not recorded.digest or now.digest == recorded.digest or is_generated(now.variable):
            continue
        value = now.value
        if schemas := schemas_of(recorded.variable):
            path = recorded.field.split(".") if recorded.field else []
            if path and not now.digest and recorded.variable in whole_variables:
                whole = data_of_message(whole_variables[recorded.variable])
                value = json_message(field_at(whole, renamed_path(path, schemas)))
            if _is_only_edited(recorded.value, value, schemas, path):
                continue
        is_other_file = _has_file(recorded) and value.WhichOneof("value")
        changed.append(TitleValue(name=_name(now), value=_OTHER_FILE if is_other_file else value))
    return changed


def _is_only_edited(recorded: VariableValue, present: VariableValue, schemas: list[Schema], path: list[str]) -> bool:
    """Returns whether it is certain that two values differ only by edits of their classes (06/E-6505)."""
    before = data_of_message(recorded)
    text = json.dumps(before)
    is_whole = not any(mark in text for mark in _OMISSION_MARKS)
    return is_whole and is_same_value(before, data_of_message(present), schemas, path)


def _has_file(shown: ShownValue) -> bool:
    return '"sha256": ' in (shown.value.json_obj or shown.value.json_arr)


def hide_other_values(row: InboxTask) -> None:
    """Removes the values from forced changes of anything but title values, for a caller without `workflow:read`."""
    names = {value.name for value in row.title_values}
    for change in row.forced_changes:
        if change.kind == ForcedChange.MIGRATION:  # its values are versions
            continue
        if change.watch_id and change.name in names:
            continue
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
    return TitleValue(name=_name(part), value=VariableValue(str=part.text))


def _name(part: TitlePart | ShownValue) -> str:
    return f"{part.variable}.{part.field}" if part.field else part.variable
