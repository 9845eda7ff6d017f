"""Defines what the compiler hands to the worker in its own process: a bundle, and objects that cannot be stored."""

from __future__ import annotations

import decimal
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from littlehorse.durable.format.bundle import Bundle, Provenance
from littlehorse.durable.format.units import Entry

_compiling = threading.Lock()
"""The compiler shares its caches between workflows, and several threads may load versions."""


class EarlierForms:
    """What earlier releases have compiled from the same source (03/E-2481). It is compiled when it is first needed."""

    def __init__(self, compile_all: Callable[[], list[OwnCode]] = list) -> None:
        self._compile_all = compile_all
        self._forms: list[OwnCode] | None = None

    def get(self) -> list[OwnCode]:
        """Returns them, the newest first."""
        with _compiling:
            if self._forms is None:
                self._forms = self._compile_all()
            return self._forms

    def with_newest(self, code: OwnCode) -> EarlierForms:
        """Returns the same forms, preceded by a newer one that is already compiled."""

        def differs(form: OwnCode) -> bool:
            return form.bundle.header != code.bundle.header

        return EarlierForms(lambda: [code, *filter(differs, self._compile_all())])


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
    earlier_forms: EarlierForms = field(default_factory=EarlierForms)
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
    """Those of its events, as the source has them."""
    reading_lines: Mapping[str, str] = field(default_factory=dict)
    """A `FILE:LINE` that reads each variable, by `MODULE.NAME`."""

    @property
    def forms(self) -> list[OwnCode]:
        """Itself and the earlier forms that differ from it."""
        return [self, *(form for form in self.earlier_forms.get() if form.bundle.header != self.bundle.header)]

    @property
    def earlier(self) -> OwnCode | None:
        """The next of these, whose own `forms` continue the list."""
        _, *others = self.forms
        return replace(others[0], earlier_forms=EarlierForms(others[1:].copy)) if others else None

    def form_of(self, stored: Bundle | None, code_digest: str) -> OwnCode:
        """Returns the earlier form that a version has, or else itself. `stored` is its code, if that is readable."""
        if code_digest == self.bundle.code_digest or not (stored is None or stored.has_earlier_compiler):
            return self
        form = next((form for form in self.forms if form.bundle.code_digest == code_digest), self)
        # What a deployment has recorded about the exceptions of tasks holds for every form.
        form.bundle.lines.update({**self.bundle.lines, **form.bundle.lines})
        return form
