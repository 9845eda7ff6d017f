"""Defines what the compiler hands to the worker in its own process: a bundle, and objects that cannot be stored."""

import decimal
from collections.abc import Mapping
from dataclasses import dataclass, field

from littlehorse.durable.format.bundle import Bundle
from littlehorse.durable.format.units import Entry


@dataclass(frozen=True)
class OwnCode:
    """The version of a workflow that this process has compiled."""

    bundle: Bundle
    classes: Mapping[Entry, type]
    """The classes that need no frozen copy."""
    variables: Mapping[Entry, tuple[Mapping[str, object], str]]
    """The namespace and the name of each live unit."""
    decimal_context: decimal.Context = field(default_factory=lambda: decimal.getcontext().copy())
