"""Stores the result of a checkpoint like any other value, and restores it for a retry (09/E-1886, E-3102).

The checkpoint's function has had its effect by then, so storing never fails. A *label*, a small JSON object in the
checkpoint's log, says how to read the value, or why a retry cannot have it.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, get_type_hints

from littlehorse._values.boundaries import Boundary
from littlehorse._values.compiled import converter_for
from littlehorse._values.compiled.checks import is_plain_json
from littlehorse._values.converter.type_hints import from_typed_value, json_value
from littlehorse._values.notes.describing import is_kept
from littlehorse._values.notes.format import Kind, notes_of, with_notes
from littlehorse._values.passing.sending import Sender
from littlehorse.logs import Log
from littlehorse.model.service_pb2 import ScheduledTask
from littlehorse.model.type_definition_pb2 import TypeDefinition, VariableValue

Label = dict[str, Any]

_COPIED_NOTES_BYTES_MAX = 256
"""Size up to which the label has a copy of the notes, for a server that drops them."""

_log = Log("worker")


def return_annotation(function: Callable[..., Any]) -> Any:
    """Returns the annotated return type of a function; `Any` if it cannot be read."""
    while isinstance(function, partial):
        function = function.func
    try:
        return get_type_hints(function).get("return", Any)
    except Exception:  # evaluating annotations can raise anything; the result is then plain data
        return Any


def encode_checkpoint(
    result: object, annotation: object, task: ScheduledTask, keeps_secrets: bool = True
) -> tuple[VariableValue, Label]:
    """Returns the value to store, and its label. Without `keeps_secrets`, a result with a secret is not stored."""
    if isinstance(result, VariableValue):
        return result, {"raw": True}
    try:
        value, label = _written(result, annotation)
        if keeps_secrets or not notes_of(value).startswith(Kind.SECRET.value):
            return value, label
        problem = "it has a secret"
    except Exception as error:  # the code of a class may raise anything, and its message may quote a masked value
        problem = f"it cannot be passed ({type(error).__name__})"
    reason = f"the {type(result).__name__} that a checkpoint has returned: {problem}"
    _log.about(task).warning("A retry would fail, because it cannot restore %s", reason)
    return VariableValue(), {"changed": reason}


def _written(result: object, annotation: object) -> tuple[VariableValue, Label]:
    """Returns the value and its label. The annotation is preferred, since it still fits after classes have moved."""
    if annotation is Any and is_plain_json(result):
        return json_value(result), {}
    if annotation is not Any:
        with suppress(Exception):  # the annotation does not describe the result
            value = Sender(annotation, "it", Boundary.CHECKPOINT).send(result, TypeDefinition())
            label = _label(result, value, annotation, "annotation")
            if is_kept(result, restore(label, value, annotation)):
                return value, label
    value = Sender(Any, "it", Boundary.CHECKPOINT).send(result)
    return value, _label(result, value, annotation, "notes")


def _label(result: object, value: VariableValue, annotation: object, read_by: str) -> Label:
    """Returns the label that says how to read a value; an empty one if its annotation alone restores it."""
    with suppress(Exception):  # only its notes make it readable
        if is_kept(result, from_typed_value(value, annotation)):
            return {}
    label: Label = {"by": read_by}
    if notes := notes_of(value):
        is_copied = len(notes) <= _COPIED_NOTES_BYTES_MAX and not notes.startswith(Kind.SECRET.value)
        label["notes"] = notes.decode() if is_copied and b"[" not in notes else ""  # a list may embed masked data
    return label


def restore(label: Label, value: VariableValue, annotation: object) -> Any:
    """Returns the result of an earlier attempt. Raises RuntimeError or SerdeException if it would be another one."""
    if not label:
        return from_typed_value(value, annotation)
    if "by" not in label:
        from littlehorse.worker.checkpoints.conversion_labels import restore_by_label

        return restore_by_label(label, value, annotation)
    if "notes" in label and not notes_of(value):
        if not label["notes"]:
            raise RuntimeError("This retry cannot restore a checkpoint, because the server has dropped its type notes")
        value = with_notes(value, label["notes"].encode())
    return converter_for(annotation if label["by"] == "annotation" else Any).read_in_workflow(value)
