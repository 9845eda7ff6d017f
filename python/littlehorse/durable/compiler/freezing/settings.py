"""Finds the stored constants of a frozen workflow that are settings: they may come from the environment or a file."""

from __future__ import annotations

from typing import NamedTuple

from littlehorse.durable.compiler.freezing.origins import (
    PURE_MODULES,
    Global,
    Origin,
    Origins,
    VariableKey,
    is_settings,
)
from littlehorse.durable.compiler.freezing.unit_table import UnitTable

_FURTHER_PURE_MODULES = frozenset((
    "base64", "binascii", "bisect", "calendar", "copy", "hashlib", "heapq", "http", "ipaddress", "itertools", "pytz",
    "statistics", "struct", "unicodedata",
))  # fmt: skip
"""What these compute from constants follows from the source too. It stays stored as data, for its digest."""


class Setting(NamedTuple):
    """A variable whose value may differ between machines."""

    key: VariableKey
    name: str


def stored_settings(table: UnitTable) -> tuple[Setting, ...]:
    """Returns the settings whose values, or some of whose fields, the units store."""
    origins = Origins(table.project, PURE_MODULES | _FURTHER_PURE_MODULES)
    settings = {}
    for unit in table.units:
        if unit.data is not None and unit.variable is not None:
            variable = origins.defining(_outermost(unit.variable, table))
            is_computed_global = variable.module and origins.of(variable) is not Origin.LITERAL
            if is_computed_global or is_settings(type(variable.value)):
                settings[variable.key] = Setting(variable.key, variable.name)
    return tuple(settings.values())


def _outermost(variable: Global, table: UnitTable) -> Global:
    """Returns the variable whose record has a field, or a variable itself."""
    while id(variable.namespace) in table.computed_records:
        variable = table.computed_records[id(variable.namespace)]
    return variable
