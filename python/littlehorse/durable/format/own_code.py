"""Defines what the compiler hands to the worker in its own process: a bundle, and objects that cannot be stored."""

from __future__ import annotations

import decimal
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from littlehorse.durable.format.bundle import Bundle, Provenance
from littlehorse.durable.format.units import Entry

_compiling = threading.Lock()
"""Held while earlier variants are compiled: the compiler has shared caches, and several threads may load versions."""


class EarlierVariants:
    """The code that earlier releases would compile from the same source (03/E-2481). It is compiled on first use."""

    def __init__(self, compile_all: Callable[[], list[OwnCode]] = list) -> None:
        self._compile_all = compile_all
        self._variants: list[OwnCode] | None = None

    def get(self) -> list[OwnCode]:
        """Returns the variants, the newest first."""
        with _compiling:
            if self._variants is None:
                self._variants = self._compile_all()
            return self._variants

    def with_newest(self, code: OwnCode) -> EarlierVariants:
        """Returns the same variants, preceded by a newer one that is already compiled."""

        def differs(variant: OwnCode) -> bool:
            return variant.bundle.header != code.bundle.header

        return EarlierVariants(lambda: [code, *filter(differs, self._compile_all())])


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
    earlier_variants: EarlierVariants = field(default_factory=EarlierVariants)
    caches: Mapping[Entry, object] = field(default_factory=dict)
    """The functions under `lru_cache` that need no frozen copy."""
    provenance: Provenance | None = None
    global_names: Mapping[tuple[str, str], tuple[Mapping[str, object], str]] = field(default_factory=dict)
    """The namespace and the name of each global that it reads, by the `module` and the `name` of a FrozenGlobal."""
    replaced_globals: frozenset[tuple[str, str]] = frozenset()
    """The globals that this process has changed, and that its deployer may have taken for constants."""
    stored_data: tuple[Entry, ...] = ()
    """The computed constants that may differ between machines."""
    event_names: frozenset[str] = frozenset()
    """The names of the workflow's events, as they are written in the source."""
    reading_lines: Mapping[str, str] = field(default_factory=dict)
    """A `FILE:LINE` that reads each variable, by `MODULE.NAME`."""

    @property
    def variants(self) -> list[OwnCode]:
        """This variant, followed by the earlier variants that differ from it."""
        return [
            self,
            *(variant for variant in self.earlier_variants.get() if variant.bundle.header != self.bundle.header),
        ]

    @property
    def earlier(self) -> OwnCode | None:
        """The newest earlier variant, whose own `variants` continue the list, or None if there is none."""
        _, *others = self.variants
        return replace(others[0], earlier_variants=EarlierVariants(others[1:].copy)) if others else None

    def variant_of(self, stored: Bundle | None, code_digest: str) -> OwnCode:
        """Returns the earlier variant whose code has a stored version's digest, or else this variant.

        `stored` is the version's bundle, if it is readable. If the current compiler has made that bundle, no earlier
        variant can match, so none is compiled.
        """
        if code_digest == self.bundle.code_digest or not (stored is None or stored.has_earlier_compiler):
            return self
        variant = next((variant for variant in self.variants if variant.bundle.code_digest == code_digest), self)
        # What a deployment has recorded about the exceptions of tasks holds for every variant.
        variant.bundle.lines.update({**self.bundle.lines, **variant.bundle.lines})
        return variant
