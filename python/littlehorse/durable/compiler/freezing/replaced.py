"""Finds the globals that look constant in the source, but that the program has changed by some other way.

    CONFIG = {"mode": "dry-run", "fee": Decimal(1)}
    apply_environment(CONFIG)

No analysis knows all such ways. So the statement is evaluated again, and its result is compared with the variable. If
they differ, the variable is a setting, and so is everything that is computed from it. The same holds for a variable to
which a condition gives one of several constants.
"""

from __future__ import annotations

import ast
import enum
import functools
from collections.abc import Iterator
from types import FunctionType, ModuleType

from littlehorse.durable.compiler.freezing.constants import is_table
from littlehorse.durable.compiler.freezing.origins import PURE_MODULES, Global, Origins, VariableKey, variable_at
from littlehorse.durable.compiler.freezing.sources import Namespace, Project, attribute, globals_of
from littlehorse.durable.compiler.syntax.names import NamedFunction, imported_name, own_nodes
from littlehorse.durable.compiler.syntax.trees import path_of, walk
from littlehorse.durable.discovery import is_mock

FURTHER_PURE_MODULES = frozenset((
    "base64", "binascii", "bisect", "calendar", "copy", "hashlib", "heapq", "http", "ipaddress", "itertools", "pytz",
    "statistics", "struct", "unicodedata",
))  # fmt: skip
"""What these compute from constants follows from the source too. It stays stored as data, for its digest."""


class VerifiedOrigins(Origins):
    """Origins for which a constant must still have the value that its statement gives it."""

    def __init__(self, project: Project) -> None:
        super().__init__(project, PURE_MODULES | FURTHER_PURE_MODULES)
        self._is_strict = True
        self._selected: dict[VariableKey, bool] = {}

    def is_replaced(self, variable: Global) -> bool:
        """Returns whether a variable would be a constant if the program had not changed it, or one of its operands."""
        self._visited = set()
        by_source = Origins(self._project, self._pure_modules)
        return by_source._is_constant(variable, False) and not self._is_constant(variable, False)

    def is_literal(self, node: ast.AST, namespace: Namespace) -> bool:
        """Returns whether a statement or an expression of a module has the same result on every machine."""
        self._visited = set()
        return self._is_literal(node, namespace, False)

    def is_selected(self, variable: Global) -> bool:
        """Returns whether a statement on the way to the definition of a variable may select another object."""
        if variable.key not in self._selected:
            self._selected[variable.key] = False  # for a statement that reads the variable itself
            visited = self._visited
            self._selected[variable.key] = self._has_selector(variable)
            self._visited = visited
        return self._selected[variable.key]

    def _has_selector(self, variable: Global) -> bool:
        value = variable.value
        is_library = type(value) is ModuleType and not self._project.has_module(value.__name__)
        if is_library or self._project.is_foreign(self.defining(variable).namespace):
            return False  # alternative imports of libraries stand for the same thing
        selectors = _selectors(variable, self.statements(variable))
        is_fixed = all(self.is_literal(node, variable.namespace) for node in selectors)
        return not is_fixed or self.is_selected(self.defining(variable, imports_left=1))

    def _is_literal(self, node: ast.AST, namespace: Namespace, is_evaluated: bool) -> bool:
        path = path_of(node) if isinstance(node, ast.Name | ast.Attribute) and isinstance(node.ctx, ast.Load) else ()
        on_path = (variable_at(namespace, path[: length + 1])[0] for length in range(len(path)))
        if any(variable.name in variable.namespace and self.is_selected(variable) for variable in on_path):
            return False
        return super()._is_literal(node, namespace, is_evaluated)

    def _is_constant(self, variable: Global, is_evaluated: bool) -> bool:
        source = self.defining(variable)
        is_new = (source.key, is_evaluated) not in self._visited
        if not super()._is_constant(variable, is_evaluated):
            return False
        match self.statements(source):
            case [ast.Assign([ast.Name()], value) | ast.AnnAssign(value=ast.expr() as value)] if is_new:
                return not (self._may_be_rebound(source) or _gives_other_value(value, source))
        return True

    def _may_be_rebound(self, variable: Global) -> bool:
        """Returns whether another machine may replace a value that a shortcut could contain."""
        module = self._project.source(variable.namespace)
        is_scalar = type(variable.value) in (bool, int, float, str)
        return is_scalar and module is not None and _exposes_globals(module.tree)


class _ImmutableOrigins(VerifiedOrigins):
    """Origins for the values that no worker can compare: what is read from a mutable object may be a setting."""

    def _is_literal(self, node: ast.AST, namespace: Namespace, is_evaluated: bool) -> bool:
        if isinstance(node, ast.Attribute | ast.Subscript) and (path := path_of(node.value)):
            owner = variable_at(namespace, path)[0]
            is_own = not self._project.is_foreign(self.defining(owner).namespace)
            is_fixed = isinstance(owner.value, ModuleType | enum.EnumType | enum.Enum | str | tuple)
            if is_own and not is_fixed and owner.name in owner.namespace:
                return False
        return super()._is_literal(node, namespace, is_evaluated)


def _selectors(variable: Global, statements: list[ast.stmt]) -> Iterator[ast.AST]:
    """Yields what decides which of several existing objects some statements bind to a variable."""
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
    """Returns whether a variable has code that its own statement has not made."""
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
def _exposes_globals(module: ast.Module) -> bool:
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


def _gives_other_value(expression: ast.expr, variable: Global) -> bool:
    """Evaluates a pure expression, unless it calls a function, which might have an effect."""
    for call in (node for node in walk(expression) if isinstance(node, ast.Call)):
        owner, rest = variable_at(variable.namespace, path_of(call.func) or ("",))
        if not isinstance(attribute(owner.value, *rest), type):
            return False
    code = compile(ast.Expression(expression), "<constant>", "eval")
    try:
        value = _comparable(eval(code, dict(variable.namespace)))
        if value == _comparable(variable.value):
            return False
        # Members without `__eq__` never equal their copies.
        return bool(value == _comparable(eval(code, dict(variable.namespace))))
    except Exception:  # an operand has changed since the import, and is examined itself
        return False


def _comparable(value: object) -> object:
    """Returns the attributes of an object that equals only itself, and any other value as it is."""
    has_equality = any("__eq__" in vars(base) for base in type(value).__mro__[:-1])
    return value if has_equality or callable(value) else getattr(value, "__dict__", value)


def follows_from_source(expression: ast.expr, namespace: Namespace) -> bool:
    """Returns whether a default or the value of a member is the same on every machine."""
    names = [node for node in walk(expression) if isinstance(node, ast.Name)]
    own = {name.id for name in names if not isinstance(name.ctx, ast.Load)}
    variables = [variable_at(namespace, (name.id,))[0] for name in names if name.id not in own]
    if any(variable.name not in variable.namespace for variable in variables):  # a local of the function around it
        return False
    package = str(namespace.get("__name__")).partition(".")[0]
    return _ImmutableOrigins(Project(package)).is_literal(expression, namespace)
