"""Defines what the compiler hands to the worker in its own process: a bundle, and objects that cannot be stored."""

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
    """The namespace and the name of each live unit."""
    definitions: Mapping[tuple[str, str], object] = field(default_factory=dict)
    """The tasks and workflows that it calls, by their kinds and names."""
    decimal_context: decimal.Context = field(default_factory=lambda: decimal.getcontext().copy())
    earlier: "OwnCode | None" = None
    """What earlier releases have compiled from the same source, if that differs (03/E-2481)."""
    caches: Mapping[Entry, object] = field(default_factory=dict)
    """The functions under `lru_cache` that need no frozen copy."""
    provenance: Provenance | None = None
    global_names: Mapping[tuple[str, str], tuple[Mapping[str, object], str]] = field(default_factory=dict)
    """The namespace and the name of each global that it reads, by the `module` and the `name` of a FrozenGlobal."""
    has_replaced_globals: bool = False
    """Whether this process has changed a global that its deployer may have taken for a constant."""

    @property
    def forms(self) -> list["OwnCode"]:
        """Itself and the earlier ones."""
        return [self] if self.earlier is None else [self, *self.earlier.forms]

    def form_with(self, code_digest: str) -> "OwnCode":
        """Returns an earlier one if it has this digest, and otherwise itself."""
        return next((form for form in self.forms if form.bundle.code_digest == code_digest), self)
