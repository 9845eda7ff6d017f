"""Decides from a module's source whether a global variable is a constant, is computed at import, or changes."""

from __future__ import annotations

import ast
import builtins
import enum
import sys
from collections.abc import Mapping
from types import ModuleType
from typing import Any, NamedTuple

from littlehorse.durable.compiler.sources import module_of

_VALUE_MODULES = frozenset((
    "builtins", "collections", "datetime", "decimal", "fractions", "functools", "math", "operator", "re", "types",
    "typing", "uuid", "zoneinfo", "pydantic", "annotated_types", "string", "textwrap",
))  # fmt: skip
_VARYING = frozenset(("now", "today", "utcnow", "uuid1", "uuid4", "open", "input", "eval", "environ", "getenv"))


class Origin(enum.IntEnum):
    """Where the value of a global comes from. A higher one is less constant."""

    LITERAL = 0
    """It follows from the source."""
    COMPUTED = 1
    """It may come from the environment or a file, so it may be a secret, and differ between processes."""
    CHANGING = 2


class Global(NamedTuple):
    """A variable of a module."""

    namespace: Mapping[str, Any]
    name: str


def defining(variable: Global) -> Global:
    """Returns the variable from which one was imported, or that itself."""
    module = module_of(variable.namespace)
    for statement in module.bindings.get(variable.name, ()) if module else ():
        for node in ast.walk(statement):
            if isinstance(node, ast.ImportFrom):
                package = str(variable.namespace.get("__package__") or "").rsplit(".", max(node.level - 1, 0))[0]
                source = sys.modules.get(".".join(filter(None, (package if node.level else "", node.module))))
                name = next((it.name for it in node.names if (it.asname or it.name) == variable.name), "")
                is_same = getattr(source, name, module) is variable.namespace.get(variable.name)
                if source is not None and is_same and vars(source) is not variable.namespace:
                    return defining(Global(vars(source), name))
    return variable


def origin_of(variable: Global, visited: tuple[tuple[int, str], ...] = ()) -> Origin:
    """Returns how constant a variable is."""
    module = module_of(variable.namespace)
    if module is not None and variable.name in module.changed:
        return Origin.CHANGING
    if (source := defining(variable)) is not variable:
        return origin_of(source, visited)
    statements, key = module.bindings.get(variable.name, []) if module else [], (id(variable.namespace), variable.name)
    if key in visited:
        return Origin.LITERAL
    if not statements or not all(isinstance(each, (ast.Assign, ast.AnnAssign, ast.AugAssign)) for each in statements):
        is_alias = len(statements) == 1 and type(statements[0]).__name__ == "TypeAlias"
        return Origin.LITERAL if is_alias else Origin.COMPUTED
    values = [vars(each)["value"] for each in statements]
    is_literal = all(_is_literal(each, variable.namespace, (*visited, key)) for each in values if each is not None)
    return Origin.LITERAL if is_literal else Origin.COMPUTED


def _is_literal(node: ast.AST, namespace: Mapping[str, Any], visited: tuple[tuple[int, str], ...]) -> bool:
    if isinstance(node, ast.Lambda):
        return True
    if getattr(node, "attr", getattr(node, "id", "")) in _VARYING:
        return False
    if isinstance(node, ast.Call):
        function = _value(node.func, namespace)
        is_record = isinstance(function, type) and (
            hasattr(function, "_fields") or hasattr(function, "__dataclass_fields__")
        )
        is_record |= hasattr(function, "model_fields") and "Settings" not in repr(getattr(function, "__mro__", ""))
        is_pure = str(getattr(function, "__module__", "")).partition(".")[0] in _VALUE_MODULES
        if function is not None and not (is_record or is_pure or isinstance(function, enum.EnumType)):
            return False
    if isinstance(node, ast.Attribute) and isinstance(owner := _value(node.value, namespace), ModuleType):
        is_library = owner.__name__.partition(".")[0] in _VALUE_MODULES
        return is_library or _is_constant(Global(vars(owner), node.attr), visited)
    if isinstance(node, ast.Name):
        return node.id not in namespace or _is_constant(Global(namespace, node.id), visited)
    return all(_is_literal(child, namespace, visited) for child in ast.iter_child_nodes(node))


def _is_constant(variable: Global, visited: tuple[tuple[int, str], ...]) -> bool:
    value = variable.namespace.get(variable.name)
    is_code = callable(value) or isinstance(value, ModuleType) or type(value).__module__ in ("typing", "datetime")
    return (is_code and type(value).__name__ not in ("datetime", "date", "timedelta")) or origin_of(
        variable, visited
    ) is Origin.LITERAL


def _value(node: ast.AST, namespace: Mapping[str, Any]) -> Any:
    if isinstance(node, ast.Attribute):
        owner = _value(node.value, namespace)
        return getattr(owner, node.attr, None) if isinstance(owner, (ModuleType, type)) else None
    return namespace.get(node.id, vars(builtins).get(node.id)) if isinstance(node, ast.Name) else None
