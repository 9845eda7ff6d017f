"""Lets runs pass on the fields that a later release has added to the result of a task or a child (03/E-7620)."""

from __future__ import annotations

import copy
import dataclasses
import functools
from collections.abc import Callable
from types import ModuleType
from typing import Any

from littlehorse._values.notes.unknown_fields import copy_unknown_fields, keep, keepers
from littlehorse.durable.machine.scope import scope
from littlehorse.model import VariableValue


def keep_new_fields(result: object, message: VariableValue) -> None:
    """During an activation, lets the records in a result keep the fields that their classes lack."""
    if (host := getattr(scope, "host", None)) is not None and host.program.can_keep_fields:
        keep(result, message)


keepers.append(keep_new_fields)


def _keeping_fields(replace: Callable[..., Any]) -> Callable[..., Any]:
    @functools.wraps(replace)
    def replace_and_keep(record: object, /, **changes: object) -> object:
        return copy_unknown_fields(record, replace(record, **changes))

    return replace_and_keep


def _substitutes_for(module: ModuleType) -> dict[int, object]:
    substitute = ModuleType(module.__name__)
    vars(substitute).update(vars(module), replace=_keeping_fields(module.replace))
    return {id(module): substitute, id(module.replace): substitute.replace}


_SUBSTITUTES = _substitutes_for(copy) | _substitutes_for(dataclasses)


def with_kept_fields(imported: object) -> object:
    """Replaces Python's `replace`, also in its module, with one that keeps unknown fields. Other objects stay."""
    return _SUBSTITUTES.get(id(imported), imported)
