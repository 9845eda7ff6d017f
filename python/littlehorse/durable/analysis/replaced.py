"""Finds the globals that look constant in the source, but that the program has changed in some other way.

    CONFIG = {"mode": "dry-run", "fee": Decimal(1)}
    apply_environment(CONFIG)

No analysis knows all such ways. So the statement is evaluated again, and its result is compared with the variable. If
they differ, the variable is a setting, and so is everything that is computed from it. The same holds for a variable to
which a condition gives one of several constants.
"""

from __future__ import annotations

import ast
import functools
from collections.abc import Iterator
from types import FunctionType, ModuleType

from littlehorse.durable.analysis.names import NamedFunction, imported_name, own_nodes
from littlehorse.durable.analysis.objects import is_mock
from littlehorse.durable.analysis.sources import attribute, globals_of
from littlehorse.durable.analysis.trees import path_of, walk
from littlehorse.durable.analysis.variables import Global, is_table, variable_at


def selectors_of(variable: Global, statements: list[ast.stmt]) -> Iterator[ast.AST]:
    """Yields the conditions and expressions that decide which object the statements bind to a variable."""
    nodes = list(own_nodes(*statements))
    has_alternatives = sum(_binds(node, variable.name) for node in nodes) > 1
    is_alias = _has_other_name(variable)
    for node in nodes:
        match node:
            case ast.If(condition) | ast.Match(condition) if has_alternatives:
                yield condition
            case ast.Try() if has_alternatives:
                yield node
            case ast.Assign([target], value) | ast.AnnAssign(target, _, ast.expr() as value) if is_alias:
                if _binds(target, variable.name):
                    yield value


def _binds(node: ast.AST, name: str) -> bool:
    if isinstance(node, ast.alias):
        return imported_name(node) in (name, "*")
    if isinstance(node, NamedFunction | ast.ClassDef):
        return node.name == name
    return isinstance(node, ast.Name) and node.id == name and isinstance(node.ctx, ast.Store)


def _has_other_name(variable: Global) -> bool:
    """Returns whether a variable may be an alias for code that is defined elsewhere, as in `Rules = RealRules`."""
    value = variable.value
    if type(value) is ModuleType or is_table(value):
        return True
    if type(value) is FunctionType and value.__qualname__ == "<lambda>":
        return True
    if not callable(value) or is_mock(value):
        return False
    home = Global(globals_of(str(getattr(value, "__module__", ""))), str(getattr(value, "__qualname__", "")))
    return home.value is value and home.key != variable.key


@functools.lru_cache(maxsize=64)
def exposes_globals(module: ast.Module) -> bool:
    """Returns whether the top level of a module changes its `globals()`, or passes them to a function."""
    for node in own_nodes(*module.body):
        match node:
            case ast.Subscript(owner, _, ast.Store()) | ast.Attribute(owner, "update"):
                operands = [owner]
            case ast.Call(_, arguments):
                operands = arguments
            case _:
                continue
        if any(isinstance(operand, ast.Call) and path_of(operand.func) == ("globals",) for operand in operands):
            return True
    return False


def gives_other_value(expression: ast.expr, variable: Global) -> bool:
    """Evaluates the expression that defines a variable again, and returns whether the variable now differs.

    The result is False if the expression calls anything but a class, because a function might have side effects.
    """
    for call in (node for node in walk(expression) if isinstance(node, ast.Call)):
        owner, rest = variable_at(variable.namespace, path_of(call.func) or ("",))
        if not isinstance(attribute(owner.value, *rest), type):
            return False
    code = compile(ast.Expression(expression), "<constant>", "eval")
    try:
        value = _comparable(eval(code, dict(variable.namespace)))
        if value == _comparable(variable.value):
            return False
        # Members without `__eq__` never equal their copies, so a difference counts only if two evaluations are equal.
        return bool(value == _comparable(eval(code, dict(variable.namespace))))
    except Exception:  # an operand has changed since the import; that operand is examined separately
        return False


def _comparable(value: object) -> object:
    """Returns the attributes of an object that equals only itself, and any other value as it is."""
    has_equality = any("__eq__" in vars(base) for base in type(value).__mro__[:-1])
    return value if has_equality or callable(value) else getattr(value, "__dict__", value)
