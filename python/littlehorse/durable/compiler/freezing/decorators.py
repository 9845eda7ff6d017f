"""Recognises the decorators and retry loops of installed libraries, which `library/decorators` replaces.

A library such as tenacity wraps a function in a native coroutine, in which a run cannot wait. So the compiler takes the
options of the wrapper, which are its *policy*, and freezes a replacement that follows the same policy.

| Source | Frozen as |
|---|---|
| a function that was decorated at import | `decorate(policy, function)`, with the policy as a computed constant |
| a decorator or a loop in a global variable | likewise, with its policy as a computed constant |
| `retry(...)` in frozen code, as on a method | `resumable(decorate, retry(...))`, which reads the policy when it runs |
| `AsyncRetrying(...)` in frozen code | `resumable_loop(AsyncRetrying(...))` |

If the options read a setting, the constant also has the path at which a worker finds its own options
(`durable/policy_settings.py`).

A *setting* is a global whose value may differ between machines, and a *strategy* is one of tenacity's objects in a
policy, such as `stop_after_attempt(3)`.
"""

from __future__ import annotations

import importlib
import sys
from collections.abc import Callable
from functools import partial
from types import FunctionType, ModuleType

from littlehorse.durable.analysis.objects import is_mock
from littlehorse.durable.analysis.sources import LIBRARY, attribute
from littlehorse.durable.compiler.freezing.constants import ConstantTable
from littlehorse.durable.compiler.freezing.unit_table import UnitTable
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.policies import RETRY_FACTORIES, LibraryFunction, package_of
from littlehorse.durable.policy_settings import OptionsPath, apply_with_settings
from littlehorse.durable.state.shapes import Shape
from littlehorse.durable.state.table import Table

CONTEXT_FACTORIES = {"loguru": "catch", "opentelemetry": "start_as_current_span"}
"""The methods whose results are context managers as well as decorators."""

REWRITTEN_PACKAGES = (*RETRY_FACTORIES, *CONTEXT_FACTORIES)
"""The packages whose decorators are rewritten in frozen code.

Pydantic is not among them, because its own wrapper can validate the arguments of a lowered function.
"""

WRAPPER_ATTRIBUTES = ("retry", "retry_with", "statistics")
"""The attributes that tenacity gives its wrapper, and that `functools.wraps` copies to outer wrappers."""


def is_member(value: object, package: str, name: str) -> bool:
    """Returns whether a value is `package.name`, without importing the package."""
    return value is not None and value is attribute(sys.modules.get(package), name)


def add_replacement(package: str, table: UnitTable, user: Unit) -> ModuleType:
    """Adds the units that the policies of a package need in a run, and returns the module that executes them."""
    table.entry_of(sys.modules[package], None, user)
    table.entry_of(LibraryFunction, None, user)
    return importlib.import_module(f"{LIBRARY}decorators.{'tenacity' if package == 'stamina' else package}")


def bind_policy(apply: Callable[..., object], policy: object, place: OptionsPath | None) -> partial[object]:
    """Binds a policy as the first argument of `apply`. With a `place`, the policy takes the worker's settings."""
    return partial(apply, policy) if place is None else partial(apply_with_settings, apply, policy, place)


class PolicyTable(ConstantTable):
    """Writes a policy, which may hold anything that a run can: strategies and loggers as well as data."""

    def own_name(self, value: object) -> str | None:
        """Stores a strategy of tenacity by value even if a global has it, so that open runs do not need the global."""
        if is_mock(value):  # the test reads its calls, so a copy would not do
            return self._units.worker_supplied(None, value).entry
        is_strategy = package_of(value) == "tenacity" and type(value) is not FunctionType
        return None if is_strategy else super().own_name(value)

    def shape_of(self, cls: type) -> Shape:
        """Returns how a run would store instances of a class, without the restrictions for constants."""
        return super().shape_of(cls) if cls in (set, frozenset) else Table.shape_of(self, cls)
