"""Masks inputs, results and what a run sends out, as a server does (03/E-3110, 01/MSK-8)."""

from __future__ import annotations

import copy
from collections.abc import Iterable
from typing import TypedDict, cast

from littlehorse._definitions.spec_extensions import MASKED
from littlehorse._values.notes.secrets import (
    Path,
    has_declared_secrets,
    has_secret_notes,
    with_masked_paths,
    without_secrets,
)
from littlehorse.durable.definitions import AnyTask, AnyWorkflow
from littlehorse.durable.memory.calls import is_masked, value_of
from littlehorse.model import Node, VariableAssignment, VariableValue, VarNameAndVal
from littlehorse.worker.calling.masked_texts import MASK


class MaskFlags(TypedDict):
    """The fields of a variable or an outcome that tell an activation about its mask."""

    is_masked: bool
    is_partly_masked: bool


def note_masked_fields(value: VariableValue, definition: AnyTask | AnyWorkflow, name: str) -> None:
    """Adds to the notes of a value the paths that its definition masks. `name` is that of an input, or "return"."""
    paths = cast("dict[str, list[Path]]", definition.masked_fields.get("masked_fields", {}))
    if name in paths:
        value.ParseFromString(with_masked_paths(value.SerializeToString(), paths[name]))


def is_marked(node: Node) -> bool:
    """Returns whether the compiler has masked the outcome of a node."""
    return any(handler.specific_failure == MASKED for handler in node.failure_handlers)


def is_masked_by_inputs(task: AnyTask, inputs: Iterable[VarNameAndVal]) -> bool:
    """Returns whether a task has got a secret, and does not reveal."""
    has_masked_fields = cast("dict[str, object]", task.masked_fields.get("masked_fields", {})).keys() - {"return"}
    has_secret = any(it.masked or (has_secret_notes(it.value) and has_declared_secrets(it.value)) for it in inputs)
    return not task.reveals and bool(has_secret or has_masked_fields)


def sent_content(argument: VariableAssignment) -> VariableValue:
    """Returns the content of an event as its receiver gets it, with its mask in the notes."""
    paths: list[Path] = [[]] if is_masked(argument) else []
    return VariableValue.FromString(with_masked_paths(value_of(argument).SerializeToString(), paths))


def shown_content(argument: VariableAssignment) -> VariableValue:
    """Returns the content of an event or a reply as a client gets it."""
    if is_masked(argument):
        return VariableValue(str=MASK)
    value = value_of(argument)
    return without_secrets(copy.deepcopy(value)) if has_secret_notes(value) else value


def mask_flags(value: VariableValue, is_wholly_masked: bool) -> MaskFlags:
    """Returns the flags for a value whose notes are complete."""
    is_partly_masked = not is_wholly_masked and has_secret_notes(value)
    return MaskFlags(is_masked=is_wholly_masked or is_partly_masked, is_partly_masked=is_partly_masked)
