"""Finds the names that a function binds itself, and the nodes that are evaluated in its own scope."""

from __future__ import annotations

import ast
from collections.abc import Iterable, Iterator, Sequence
from types import CodeType

from littlehorse.durable.analysis.trees import FIELDS, children, walk

NamedFunction = ast.FunctionDef | ast.AsyncFunctionDef
Function = NamedFunction | ast.Lambda
Definition = Function | ast.ClassDef
"""A node with a scope of its own, apart from comprehensions."""
Comprehension = ast.ListComp | ast.SetComp | ast.DictComp | ast.GeneratorExp

_SUSPENSIONS = frozenset((ast.Await, ast.Yield, ast.YieldFrom, ast.AsyncFor, ast.AsyncWith))
_NAMING = (NamedFunction, ast.ClassDef, ast.ExceptHandler, ast.MatchAs, ast.MatchStar)

OUTER_FIELDS = FIELDS | {
    cls: [name for name in FIELDS[cls] if name != "body"]
    for cls in (ast.FunctionDef, ast.AsyncFunctionDef, ast.Lambda, ast.ClassDef)
}
"""For each class of nodes, the fields that are evaluated in the enclosing scope: all but the body of a definition."""


def own_nodes(*roots: ast.AST | None) -> Iterator[ast.AST]:
    """Yields the nodes that are evaluated in the scope of the roots, in the order of the source."""
    pending = [root for root in reversed(roots) if root is not None]
    while pending:
        node = pending.pop()
        yield node
        fields = OUTER_FIELDS[type(node)]
        if fields:
            pending += children(node, fields)[::-1]


def body_of(definition: Definition) -> Sequence[ast.AST]:
    """Returns the statements of a definition, or the expression of a lambda."""
    return [definition.body] if isinstance(definition, ast.Lambda) else definition.body


def suspends(*nodes: ast.AST | None) -> bool:
    """Returns whether any of the nodes awaits or yields."""
    for node in own_nodes(*nodes):
        if type(node) in _SUSPENSIONS or (type(node) is ast.comprehension and node.is_async):
            return True
    return False


def yields(*nodes: ast.AST) -> bool:
    """Returns whether any of the nodes yields."""
    return any(isinstance(node, (ast.Yield, ast.YieldFrom)) for node in own_nodes(*nodes))


def is_lowered(node: ast.AST) -> bool:
    """Returns whether a node is a coroutine function or a generator function."""
    return isinstance(node, ast.AsyncFunctionDef) or (isinstance(node, ast.FunctionDef) and suspends(*node.body))


def parameter_names(arguments: ast.arguments) -> list[str]:
    """Returns the names of all parameters."""
    listed = (*arguments.posonlyargs, *arguments.args, arguments.vararg, *arguments.kwonlyargs, arguments.kwarg)
    return [parameter.arg for parameter in listed if parameter is not None]


def type_parameter_names(definition: Definition) -> list[str]:
    """Returns the names in `def f[T]`, which Python has from 3.12 on."""
    return [parameter.name for parameter in getattr(definition, "type_params", ())]


def defaults_of(arguments: ast.arguments) -> dict[str, ast.expr]:
    """Returns the defaults of the parameters that have one, in their order."""
    positional = [*arguments.posonlyargs, *arguments.args]
    parameters = [*positional[len(positional) - len(arguments.defaults) :], *arguments.kwonlyargs]
    defaults = [*arguments.defaults, *arguments.kw_defaults]
    return {parameter.arg: default for parameter, default in zip(parameters, defaults, strict=True) if default}


def targets_of(node: ast.AST) -> list[ast.expr]:
    """Returns what an assignment of any kind, a loop or a `del` statement binds or unbinds."""
    if isinstance(node, (ast.Assign, ast.Delete)):
        return node.targets
    if isinstance(node, (ast.AnnAssign, ast.AugAssign, ast.NamedExpr, ast.For, ast.AsyncFor, ast.comprehension)):
        return [node.target]
    return []


def names_in(nodes: Iterable[ast.AST]) -> list[str]:
    """Returns the names anywhere in some trees."""
    return [inner.id for node in nodes for inner in walk(node) if isinstance(inner, ast.Name)]


def names_in_code(code: CodeType) -> Iterator[str]:
    """Yields the names of the globals and attributes that compiled code and its inner functions use."""
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from names_in_code(constant)


def loop_variables(comprehension: Comprehension) -> list[str]:
    """Returns the variables that a comprehension has of its own."""
    return names_in(loop.target for loop in comprehension.generators)


def imported_name(alias: ast.alias) -> str:
    """Returns the name that an import binds: `a` for `import a.b`."""
    return alias.asname or alias.name.partition(".")[0]


def bound_names(statements: Iterable[ast.AST], has_imports: bool = True) -> list[str]:
    """Returns the names that statements bind in their own scope, in the order of the source."""
    names: list[str | None] = []
    of_comprehensions: set[ast.AST] = set()
    for node in own_nodes(*statements):
        if type(node) is ast.Name:
            if type(node.ctx) is not ast.Load and node not in of_comprehensions:
                names.append(node.id)
        elif type(node) is ast.comprehension:
            of_comprehensions.update(walk(node.target))
        elif isinstance(node, ast.expr):
            continue
        elif isinstance(node, _NAMING):
            names.append(node.name)
        elif isinstance(node, ast.MatchMapping):
            names.append(node.rest)
        elif isinstance(node, ast.alias) and has_imports:
            names.append(imported_name(node))
    return [name for name in dict.fromkeys(names) if name is not None]


def declared_names(definition: Definition, *kinds: type[ast.Global | ast.Nonlocal]) -> set[str]:
    """Returns the names in the `global` or the `nonlocal` statements of a definition."""
    names: set[str] = set()
    pending = list(body_of(definition))
    for node in pending:
        if isinstance(node, kinds):
            names.update(node.names)
        elif not isinstance(node, ast.expr):  # an expression contains no statement
            pending += children(node, OUTER_FIELDS[type(node)])
    return names


def local_names(definition: Definition) -> list[str]:
    """Returns the parameters and variables of a function or a class."""
    names = [] if isinstance(definition, ast.ClassDef) else parameter_names(definition.args)
    names += type_parameter_names(definition)
    names += bound_names(body_of(definition))
    outer = declared_names(definition, ast.Global, ast.Nonlocal)
    return [name for name in dict.fromkeys(names) if name not in outer]


def first_line(definition: Definition) -> int:
    """Returns the first line of a definition with its decorators."""
    decorators = [] if isinstance(definition, ast.Lambda) else definition.decorator_list
    return min([definition.lineno, *(decorator.lineno for decorator in decorators)])
