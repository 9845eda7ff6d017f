"""Decides which defaults and enum values are the same on every machine (03/E-3310, E-3311).

    def send(retries=3, tier=Tier.GOLD, pause=timedelta(days=1))     written out
    def send(retries=RETRIES)                                        follows from the source if RETRIES does
    def send(key=os.environ["KEY"])                                  a setting

A default that is the same everywhere can be stored in a definition, or be sent by the caller. A setting must come from
the worker that executes the function, because it may be a secret, or differ from that of the deploying process. Only
the source code can tell the two apart. A value without a source counts as a setting, which is always safe.
"""

from __future__ import annotations

import ast
import enum
import functools
import inspect
import linecache
import sys
from collections.abc import Callable, Iterator, Mapping
from inspect import Parameter
from types import FunctionType
from typing import NamedTuple

from littlehorse._values.classes import is_installed
from littlehorse._values.notes.annotations import AnyArgument
from littlehorse._values.schemas.settings import setting_finders
from littlehorse.durable.analysis.origins import follows_from_source

_VALUE_MODULES = ("builtins", "datetime", "decimal", "enum", "fractions", "uuid", "zoneinfo")
"""The modules whose classes always make the same value from the same arguments."""

_DISPLAYS = (ast.Tuple, ast.List, ast.Set, ast.Dict, ast.UnaryOp, ast.BinOp)


class _Expression(NamedTuple):
    """An expression with the globals of its module."""

    tree: ast.expr
    variables: Mapping[str, object]

    def is_written_out(self) -> bool:
        """Returns whether the expression has only literals, enum members, and calls such as `Decimal("1.5")`."""
        match self.tree:
            case ast.Constant():
                return True
            case ast.Call(callee, arguments, keywords):
                cls = self._named(callee)
                is_value = isinstance(cls, type) and cls is not object and cls.__module__ in _VALUE_MODULES
                return is_value and self._are_written_out([*arguments, *(keyword.value for keyword in keywords)])
            case ast.Attribute(owner, name) if isinstance(cls := self._named(owner), enum.EnumType):
                return name in cls.__members__ and not class_settings(cls)
        parts = [part for part in ast.iter_child_nodes(self.tree) if isinstance(part, ast.expr)]
        return isinstance(self.tree, _DISPLAYS) and self._are_written_out(parts)

    def follows_from_source(self) -> bool:
        """Returns whether the expression is written out, or computed from the constants of the program."""
        return self.is_written_out() or follows_from_source(self.tree, self.variables)

    def _are_written_out(self, trees: list[ast.expr]) -> bool:
        return all(self._replace(tree=tree).is_written_out() for tree in trees)

    def _named(self, path: ast.expr) -> object:
        """Returns the module or the class that a dotted name refers to; None for a class alias or anything else."""
        match path:
            case ast.Name(name):
                found = self.variables.get(name, vars(sys.modules["builtins"]).get(name))
            case ast.Attribute(owner, name):
                found = getattr(self._named(owner), "__dict__", {}).get(name)
            case _:
                return None
        is_class = issubclass(type(found), type) and getattr(found, "__name__", "") == name
        return found if is_class or type(found) is type(sys) else None


@functools.lru_cache(maxsize=16)
def _definitions_in(source: str) -> dict[str, list[ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef]]:
    """Returns the functions and classes of a module by their names."""
    try:
        pending: list[ast.AST] = [ast.parse(source)]
    except SyntaxError:  # the file has changed since it was imported
        return {}
    found: dict[str, list[ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef]] = {}
    for node in pending:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            found.setdefault(node.name, []).append(node)
        pending += [child for child in ast.iter_child_nodes(node) if not isinstance(child, ast.expr)]
    return found


def _source(file: str, variables: Mapping[str, object]) -> str:
    linecache.checkcache(file)
    return "".join(linecache.getlines(file, dict(variables)))


def _defaults_of(function: Callable[..., object]) -> dict[str, _Expression]:
    """Returns the defaults of the function inside all decorators, by the names of their parameters."""
    inner = inspect.unwrap(function)
    if isinstance(inner, functools.partial):
        return _defaults_of(inner.func)
    if inspect.ismethod(inner):
        return _defaults_of(inner.__func__)
    node = statement_of(inner) if inspect.isfunction(inner) else None
    if node is None:
        return {}
    positional = [*node.args.posonlyargs, *node.args.args]
    parameters = [*positional[len(positional) - len(node.args.defaults) :], *node.args.kwonlyargs]
    pairs = zip(parameters, [*node.args.defaults, *node.args.kw_defaults], strict=True)
    return {parameter.arg: _Expression(tree, inner.__globals__) for parameter, tree in pairs if tree}


def statement_of(function: FunctionType) -> ast.FunctionDef | ast.AsyncFunctionDef | None:
    """Returns the `def` of a function; None if it has no source."""
    code = function.__code__
    for node in _definitions_in(_source(code.co_filename, function.__globals__)).get(code.co_name, ()):
        first_line = node.decorator_list[0].lineno if node.decorator_list else node.lineno
        if first_line == code.co_firstlineno and not isinstance(node, ast.ClassDef):
            return node
    return None


def unwritten_defaults(function: Callable[..., object], parameters: list[Parameter]) -> tuple[str, ...]:
    """Returns the parameters whose defaults are not written out."""
    return _defaults_unless(_Expression.is_written_out, function, parameters)


def setting_defaults(function: Callable[..., object], parameters: list[Parameter]) -> tuple[str, ...]:
    """Returns the parameters whose defaults do not follow from the source."""
    return _defaults_unless(_Expression.follows_from_source, function, parameters)


def workflow_defaults(function: Callable[..., object], parameters: list[Parameter]) -> tuple[str, ...]:
    """Returns the `setting_defaults`, sentinels, and the defaults whose classes a WfSpec could lose."""
    settings = setting_defaults(function, parameters)
    return tuple(parameter.name for parameter in parameters if parameter.name in settings or _is_unstorable(parameter))


def _is_unstorable(parameter: Parameter) -> bool:
    is_plain = parameter.default is Parameter.empty or type(parameter.default) in (type(None), bool, int, float, str)
    is_sentinel = type(parameter.default) is object or parameter.default is ...
    return is_sentinel or (parameter.annotation is AnyArgument and not is_plain)


def _defaults_unless(
    is_fixed: Callable[[_Expression], bool], function: Callable[..., object], parameters: list[Parameter]
) -> tuple[str, ...]:
    optional = [parameter.name for parameter in parameters if parameter.default is not Parameter.empty]
    written = _defaults_of(function) if optional else {}
    return tuple(name for name in optional if name not in written or not is_fixed(written[name]))


@functools.lru_cache(maxsize=1024)
def class_settings(cls: type) -> frozenset[str]:
    """Returns the fields of a record whose defaults do not follow from the source, or such members of an enum."""
    members = next((getattr(cls, mark) for mark in _MEMBER_TABLES if hasattr(cls, mark)), ())
    bases = [base for base in reversed(cls.__mro__) if members and not is_installed(base)]
    values = {name: value for base in bases for name, value in values_in(base)}
    return frozenset(name for name in members if name in values and not values[name].follows_from_source())


_MEMBER_TABLES = ("__members__", "__pydantic_fields__", "__dataclass_fields__")


def values_in(cls: type) -> Iterator[tuple[str, _Expression]]:
    """Yields what the statement of a class assigns to each name."""
    variables = getattr(sys.modules.get(cls.__module__), "__dict__", {})
    statements = _definitions_in(_source(str(variables.get("__file__")), variables)).get(cls.__name__, [])
    if not statements and isinstance(cls, enum.EnumType) and variables.get(cls.__name__) is cls:  # a call has made it
        yield from ((name, _Expression(ast.Name(cls.__name__, ast.Load()), variables)) for name in cls.__members__)
    for statement in (statement for definition in statements for statement in definition.body):
        match statement:
            case ast.Assign([ast.Name(name)], value) | ast.AnnAssign(ast.Name(name), _, ast.expr() as value):
                yield name, _Expression(_without_field(value), variables)


def _without_field(value: ast.expr) -> ast.expr:
    """Returns the default in `field(default=...)` or `Field(...)`, and any other expression as it is."""
    match value:
        case ast.Call(ast.Name("field" | "Field") | ast.Attribute(_, "field" | "Field"), arguments, keywords):
            defaults = [*arguments, *(keyword.value for keyword in keywords if keyword.arg in ("default", None))]
            return defaults[0] if defaults else ast.Constant(None)
    return value


setting_finders.append(class_settings)
