"""Lets the context of a library survive an `await`: its context variables, and the `with` blocks that set them."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection
from contextvars import ContextVar
from typing import Any, NamedTuple

from littlehorse._values.libraries import LIBRARIES
from littlehorse._values.registry.hooks import UnsupportedLibrary, load_library

_BUILT_IN_PACKAGES = frozenset(package for package, library in LIBRARIES.items() if library.has_contexts)


class VariableFamily(NamedTuple):
    """Context variables that a library creates as it needs them."""

    key_of: Callable[[ContextVar[Any]], str | None]
    variable_of: Callable[[str], ContextVar[Any]]


_families: dict[str, VariableFamily] = {}
_variables: dict[str, ContextVar[Any]] = {}
_scopes: dict[tuple[str, str], Callable[..., Any]] = {}


def register_context_variable(variable: ContextVar[Any], name: str) -> None:
    """Makes a context variable of a library part of the state of each run whose workflow uses that library.

    A variable that the workflow's own code names needs no registration. Its values must be storable, if necessary with
    `register_type`.

    Args:
        variable: The variable.
        name: Its name in stored data. It begins with the library's package and a dot, as in "django.language".
    """
    if "." not in name or ":" in name:
        raise ValueError(f"{name!r} must be the name of a package, a dot and a name")
    _variables[name] = variable


def add_variable_family(package: str, family: VariableFamily) -> None:
    """Registers all context variables of a library that creates them on demand."""
    _families[package] = family


def load_context_variables(packages: Collection[str]) -> bool:
    """Registers the variables of the packages that a workflow uses. Returns whether these have any."""
    built_in = _BUILT_IN_PACKAGES.intersection(packages)
    for package in built_in:
        # A workflow cannot set the variables of a missing package, and an unsupported version has been logged.
        with contextlib.suppress(ImportError, UnsupportedLibrary):
            if before_workflow := load_library(package).before_workflow:
                before_workflow()
    return bool(built_in) or any(name.partition(".")[0] in packages for name in list(_variables))


def name_of_variable(variable: ContextVar[Any]) -> str | None:
    """Returns the name of a registered variable."""
    for package, family in _families.items():
        if (key := family.key_of(variable)) is not None:
            return f"{package}:{key}"
    return next((name for name, registered in _variables.items() if registered is variable), None)


def variable_named(name: str) -> ContextVar[Any]:
    """Reverses `name_of_variable`. Raises LookupError."""
    package, has_key, key = name.partition(":")
    with contextlib.suppress(ImportError):  # the lookup then fails
        load_library(package.partition(".")[0])
    if name not in _variables and not (has_key and package in _families):
        raise LookupError(f"this worker has not registered the context variable {name}")
    return _families[package].variable_of(key) if has_key else _variables[name]


def add_scope(package: str, function: str, make: Callable[..., Any]) -> None:
    """Replaces a library's `@contextmanager`, whose generator no run can store. `make` gets its arguments."""
    _scopes[package, function] = make


def storable_scope(manager: Any) -> Any:
    """Returns the context manager whose exit method a `with` block will call, given the manager that it enters.

    Usually that is `manager` itself. But a `@contextmanager` keeps a generator, which no run can store. If `add_scope`
    has registered a replacement, this function returns the replacement, and changes `manager` so that entering it
    enters the replacement instead of starting the generator.
    """
    function = (
        manager.func if isinstance(manager, contextlib._GeneratorContextManager) and "func" in vars(manager) else None
    )
    package = str(getattr(function, "__module__", "")).partition(".")[0]
    if package not in _BUILT_IN_PACKAGES:
        return manager
    load_library(package)
    if (make := _scopes.get((package, getattr(function, "__name__", "")))) is None:
        return manager
    scope = make(*manager.args, **manager.kwds)
    # `manager.__enter__` calls `next(manager.gen)`, which now enters the replacement and returns its result.
    manager.gen = map(type(scope).__enter__, [scope])
    return scope
