"""Records which source a version was compiled from, and what its globals were (03/E-3312).

The analysis of the source can take a setting for a constant, and the version then stores the deployer's value. So a
version also has a digest of each module and of each stored global. If a worker has the same source but another value,
the global must be a setting (`serving/comparison.py`).

A *setting* is a global whose value may differ between machines, such as a value from the environment.
"""

from __future__ import annotations

import ast
import enum
import functools
import hashlib
import inspect
from collections import deque
from collections.abc import Iterator, Mapping, Set
from types import ModuleType

from littlehorse._text.class_names import class_name, stable_module_name
from littlehorse._values.classes import declared_fields, is_installed, is_library_module
from littlehorse.durable.analysis.objects import is_mock
from littlehorse.durable.analysis.origins import VERIFIED, Origins, contradicts
from littlehorse.durable.analysis.trees import walk
from littlehorse.durable.compiler.freezing.constants import is_annotation
from littlehorse.durable.compiler.freezing.unit_table import UnitTable
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.definitions import DEFINITION_CLASSES
from littlehorse.durable.format.bundle import COMPILER, FrozenGlobal, Provenance
from littlehorse.durable.format.units import UNIT_PREFIX
from littlehorse.durable.written_values import values_in

_PLAIN_DATA = (bool, int, float, str, bytes, tuple, list, dict)


def provenance_of(table: UnitTable, main: Unit, in_wf_spec: Set[str]) -> Provenance:
    """Returns the provenance of a frozen workflow. `in_wf_spec` names the globals whose values are in shortcuts."""
    main_module = stable_module_name(main.module)
    found: list[FrozenGlobal] = []
    for (module, name), variable in table.global_names.items():
        _, entry = table.read_variables[variable.key]
        if not entry.startswith(UNIT_PREFIX) or table.unit(entry).kind in ("import", "live"):
            continue
        if "service" in table.unit(entry).stored:
            continue
        is_fixed = module == main_module and name in in_wf_spec
        for attribute, value in _parts(table.unit(entry), variable.value):
            digest = digest_of(value)
            found.append(
                FrozenGlobal(
                    module=module, name=name, attribute=attribute, entry=entry, digest=digest, is_fixed=is_fixed
                )
            )
    sources = {stable_module_name(name): module.digest for name, module in table.project.read_modules.items()}
    return Provenance(sources=sources, globals=found, compiler=COMPILER, services=table.service_code)


def replaced_globals(table: UnitTable) -> frozenset[tuple[str, str]]:
    """Returns the modules and names of the globals that look like constants, but that this process has changed."""
    origins = Origins(table.project, VERIFIED)
    return frozenset(
        name
        for name, variable in table.global_names.items()
        if origins.is_replaced(variable) or _has_replaced_attribute(variable.value)
    )


def _has_replaced_attribute(value: object) -> bool:
    """Returns whether a value is a program's class with an attribute that differs from its literal in the source."""
    if type(value) is not type or is_installed(value):
        return False
    data = {name: member for name, member in vars(value).items() if type(member) in _PLAIN_DATA}
    return bool(data) and any(name in data and contradicts(given.tree, data[name]) for name, given in values_in(value))


def _parts(unit: Unit, value: object) -> Iterator[tuple[str, object]]:
    """Yields a global's object under an empty name and, for a class, its literal attributes under their names.

    Each worker computes the other attributes itself.
    """
    yield "", value
    for name, expression in unit.statement.values.items() if unit.statement else ():
        if name != "model_config" and not any(isinstance(node, ast.Name) for node in walk(expression)):
            present = vars(value)[name]
            # The frozen statement gives the literal, whatever a method of this program has assigned since.
            yield name, ast.literal_eval(expression) if contradicts(expression, present) else present


def digest_of(value: object) -> str:
    """Returns a text that is the same for equal data, and for the same code, in all processes with the same source."""
    return hashlib.sha256(ascii(_described(value, frozenset())).encode()).hexdigest()[:16]


def _described(value: object, holders: frozenset[int]) -> object:
    """Returns nested data that describes a value without addresses. `holders` has the ids around it, to end cycles."""
    if type(value) in (type(None), bool, int, float, str, bytes):
        return value
    if id(value) in holders:
        return ...
    if (name := _name_of_code(value)) is not None:
        return (name,)
    describe = functools.partial(_described, holders=holders | {id(value)})
    if isinstance(value, Set):
        return sorted(ascii(describe(item)) for item in value)
    return type(value).__name__, list(map(describe, _contents(value)))


def _name_of_code(value: object) -> str | None:
    if is_mock(value):  # it would record a closer look as a call
        return "a mock"
    if isinstance(value, DEFINITION_CLASSES):
        return value.name
    if isinstance(value, enum.Enum):
        return f"{type(value).__name__}.{value.name}"
    if isinstance(value, ModuleType):
        return stable_module_name(value.__name__)
    if is_annotation(value):
        return "a type"
    code = inspect.unwrap(value) if callable(value) and not isinstance(value, type) else value
    if isinstance(code, DEFINITION_CLASSES):
        return code.name
    if isinstance(code, type):
        return code.__name__ if is_installed(code) else class_name(code)
    if inspect.isfunction(code) and not is_installed(code):
        return (
            f"{stable_module_name(code.__module__)}.{code.__name__}:{code.__code__.co_firstlineno}{_wrappers_of(value)}"
        )
    # On newer Pythons, a `partial` counts as a routine too, but has no name.
    return getattr(code, "__name__", None) if inspect.isroutine(code) else None


def _wrappers_of(function: object) -> str:
    """Names the program's own wrappers, since a decorator may return its function unchanged in some environments."""
    names = []
    while hasattr(function, "__wrapped__"):
        if inspect.isfunction(function):
            module = function.__globals__
            if not is_library_module(str(module.get("__name__")), module.get("__file__")):
                names.append(f" in {function.__code__.co_qualname}")
        function = function.__wrapped__
    return "".join(names)


def _contents(value: object) -> list[object]:
    if isinstance(value, Mapping):
        return list(value.items())
    if isinstance(value, list | tuple | deque):
        return list(value)
    if isinstance(value, functools.partial):
        return [value.func, value.args, value.keywords]
    if fields := declared_fields(type(value)):
        return [getattr(value, name, None) for name in fields]
    has_text = is_installed(type(value)) and " at 0x" not in str(value)  # a number, a time or a pattern
    return [str(value)] if has_text else [getattr(value, "__dict__", None)]
