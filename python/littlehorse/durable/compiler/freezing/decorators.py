"""Recognises the decorators and retry loops of installed libraries, which `library/decorators` replaces.

| Source | Frozen as |
|---|---|
| a function that was decorated at import | `decorate(policy, function)`, with the policy as a computed constant |
| a decorator or a loop in a global variable | likewise, with its policy as a computed constant |
| `retry(...)` in frozen code, as on a method | `resumable(decorate, retry(...))`, which reads the policy when it runs |
| `AsyncRetrying(...)` in frozen code | `resumable_loop(AsyncRetrying(...))` |
"""

from __future__ import annotations

import importlib
import sys
from types import FunctionType, ModuleType
from typing import TypeGuard

from littlehorse.durable.compiler.freezing.constants import ConstantTable
from littlehorse.durable.compiler.freezing.sources import LIBRARY, attribute
from littlehorse.durable.compiler.freezing.unit_table import UnitTable
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.policies import LibraryFunction, package_of
from littlehorse.durable.state.shapes import Shape
from littlehorse.durable.state.table import Table

_RETRY_FACTORIES = {"tenacity": ("retry",), "stamina": ("retry",), "backoff": ("on_exception", "on_predicate")}
"""The functions that return decorators, by their packages."""
CONTEXT_FACTORIES = {"loguru": "catch", "opentelemetry": "start_as_current_span"}
"""The methods whose results are context managers as well as decorators."""

REWRITTEN_PACKAGES = (*_RETRY_FACTORIES, *CONTEXT_FACTORIES)
"""Pydantic is not among them, because its own wrapper validates the arguments of a lowered function."""

WRAPPER_ATTRIBUTES = ("retry", "retry_with", "statistics")
"""What tenacity gives its wrapper, and `functools.wraps` copies to those around it."""


def is_retry_factory(value: object) -> bool:
    """Returns whether a value is a function that returns a retrying decorator."""
    return type(value) is FunctionType and value.__qualname__ in _RETRY_FACTORIES.get(package_of(value), ())


def is_retry_decorator(value: object) -> TypeGuard[FunctionType]:
    """Returns whether a value is the result of such a function."""
    if type(value) is not FunctionType or is_retry_factory(value):
        return False
    return value.__qualname__.partition(".")[0] in _RETRY_FACTORIES.get(package_of(value), ())


def is_member(value: object, package: str, name: str) -> bool:
    """Returns whether a value is `package.name`, without importing the package."""
    return value is not None and value is attribute(sys.modules.get(package), name)


def can_replace(package: str, table: UnitTable) -> bool:
    """Returns whether this compilation replaces the decorators of a package."""
    return table.revisions.replaces_decorators and not table.project.has_module(package)


def add_replacement(package: str, table: UnitTable, user: Unit) -> ModuleType:
    """Adds the units that the policies of a package need in a run, and returns the module that executes them."""
    table.replaced_packages.add(package)
    table.entry_of(sys.modules[package], None, user)
    table.entry_of(LibraryFunction, None, user)
    return importlib.import_module(f"{LIBRARY}decorators.{'tenacity' if package == 'stamina' else package}")


class PolicyTable(ConstantTable):
    """Writes a policy, which may hold anything that a run can: strategies and loggers as well as data."""

    def own_name(self, value: object) -> str | None:
        """Stores a strategy by value even if a global has it, so that open runs do not need that global."""
        is_strategy = package_of(value) == "tenacity" and type(value) is not FunctionType
        return None if is_strategy else super().own_name(value)

    def shape_of(self, cls: type) -> Shape:
        """Returns the form that a run would use."""
        return super().shape_of(cls) if cls in (set, frozenset) else Table.shape_of(self, cls)
