"""Defines what the compiler hands to the worker in its own process: a bundle, and objects that cannot be stored."""

from __future__ import annotations

import decimal
from collections.abc import Mapping
from dataclasses import dataclass, field

from littlehorse.durable.format.bundle import Bundle, Provenance
from littlehorse.durable.format.units import Entry


@dataclass(frozen=True)
class OwnCode:
    """The version of a workflow that this process has compiled."""

    bundle: Bundle
    classes: Mapping[Entry, type]
    """The classes that need no frozen copy."""
    variables: Mapping[Entry, tuple[Mapping[str, object], str]]
    """The namespace and the name of each worker-supplied unit."""
    definitions: Mapping[tuple[str, str], object] = field(default_factory=dict)
    """The tasks and workflows that it calls, by their kinds and names."""
    decimal_context: decimal.Context = field(default_factory=lambda: decimal.getcontext().copy())
    caches: Mapping[Entry, object] = field(default_factory=dict)
    """The functions under `lru_cache` that need no frozen copy."""
    provenance: Provenance | None = None
    global_names: Mapping[tuple[str, str], tuple[Mapping[str, object], str]] = field(default_factory=dict)
    """The namespace and the name of each global that it reads, by the `module` and the `name` of a FrozenGlobal."""
    replaced_globals: frozenset[tuple[str, str]] = frozenset()
    """The globals that this process has changed, and that the deploying process may have frozen as constants."""
    stored_data: tuple[Entry, ...] = ()
    """The computed constants that may differ between machines."""
    event_names: frozenset[str] = frozenset()
    """The names of the workflow's events, as they are written in the source."""
    reading_lines: Mapping[str, str] = field(default_factory=dict)
    """A `FILE:LINE` that reads each variable, by `MODULE.NAME`."""
