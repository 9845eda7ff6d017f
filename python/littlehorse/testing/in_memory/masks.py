"""Notes the masked fields of inputs and results, as a server does (03/E-3110)."""

from __future__ import annotations

from typing import TypedDict, cast

from littlehorse._definitions.spec_extensions import MASKED
from littlehorse._values.notes.secrets import Path, has_secret_notes, with_masked_paths
from littlehorse.durable.definitions import AnyTask, AnyWorkflow
from littlehorse.model import Node, VariableValue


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


def mask_flags(value: VariableValue, is_wholly_masked: bool) -> MaskFlags:
    """Returns the flags for a value whose notes are complete."""
    is_partly_masked = not is_wholly_masked and has_secret_notes(value)
    return MaskFlags(is_masked=is_wholly_masked or is_partly_masked, is_partly_masked=is_partly_masked)
