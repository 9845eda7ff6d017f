"""Finds code that is certain to be a mistake, and syntax of later Python versions that the compiler does not know."""

from __future__ import annotations

import ast
import inspect
from collections.abc import Iterator, Mapping

from littlehorse._text.forgotten_awaits import explanation, only_counted_calls, unawaited_calls
from littlehorse.durable.analysis.names import NamedFunction
from littlehorse.durable.analysis.trees import line_of, walk, without_call
from littlehorse.durable.compiler.freezing.checks import has_await
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.compiler.syntax.resolution import static_value
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition, external_task, task, workflow
from littlehorse.durable.external_workflows import external_workflow
from littlehorse.durable.machine.statements import belongs_to_thread
from littlehorse.durable.refusal import CompileError, Location, Refusals

_KNOWN_CLASSES = frozenset("""
    Add And AnnAssign Assert Assign AsyncFor AsyncFunctionDef AsyncWith Attribute AugAssign Await BinOp BitAnd BitOr
    BitXor BoolOp Break Call ClassDef Compare Constant Continue Del Delete Dict DictComp Div Eq ExceptHandler Expr
    FloorDiv For FormattedValue FunctionDef GeneratorExp Global Gt GtE If IfExp Import ImportFrom In Interpolation
    Invert Is IsNot JoinedStr LShift Lambda List ListComp Load Lt LtE MatMult Match MatchAs MatchClass MatchMapping
    MatchOr MatchSequence MatchSingleton MatchStar MatchValue Mod Module Mult Name NamedExpr Nonlocal Not NotEq NotIn
    Or ParamSpec Pass Pow RShift Raise Return Set SetComp Slice Starred Store Sub Subscript TemplateStr Try TryStar
    Tuple TypeAlias TypeVar TypeVarTuple UAdd USub UnaryOp While With Yield YieldFrom alias arg arguments
    comprehension keyword match_case withitem
""".split())  # fmt: skip # noqa: SIM905
"""The classes of syntax nodes that the compiler knows, which are those of Python 3.14."""

_KNOWN_FIELDS = frozenset("""
    annotation arg args asname attr bases body bound cases cause cls comparators context_expr conversion ctx
    decorator_list default_value defaults elt elts exc finalbody format_spec func generators guard handlers id ifs
    is_async items iter key keys keywords kind kw_defaults kwarg kwd_attrs kwd_patterns kwonlyargs left level lower
    module msg name names op operand ops optional_vars orelse pattern patterns posonlyargs rest returns right simple
    slice step str subject target targets test type type_comment type_ignores type_params upper value values vararg
""".split())  # fmt: skip # noqa: SIM905


def unknown_syntax(node: ast.AST) -> str | None:
    """Describes the syntax of a later Python in a node, which the compiler might get wrong. Returns None otherwise."""
    unpacks_items = isinstance(getattr(node, "elt", None), ast.Starred)
    if unpacks_items or (isinstance(node, ast.DictComp) and not node.value):
        return "unpacking in a comprehension"
    if type(node).__name__ not in _KNOWN_CLASSES:
        return type(node).__name__
    new_fields = (name for name in node._fields if name not in _KNOWN_FIELDS and getattr(node, name, None))
    return next((f"{type(node).__name__} with {name}" for name in new_fields), None)


def refuse_unknown_syntax(trees: Mapping[Unit, ast.AST], refusals: Refusals) -> None:
    """Refuses each statement or expression with syntax that the compiler does not know."""
    for unit, tree in trees.items():
        line = 1
        for node in ast.walk(tree):
            line = getattr(node, "lineno", line)
            if (what := unknown_syntax(node)) is not None:
                reason = f"this release cannot deploy this syntax ({what}): write it as in Python 3.14"
                refusals.add(reason, Location(unit.file, line))


def forgotten_awaits(trees: Mapping[Unit, ast.AST]) -> Iterator[CompileError]:
    """Yields an error for each call of an `async` function that nothing can await (03/E-2250)."""
    for unit, tree in trees.items():
        for call in sorted([*unawaited_calls(tree), *only_counted_calls(tree)], key=lambda call: call.lineno):
            if (name := _async_callee(call.func)) is not None:
                yield CompileError(explanation(name), Location(unit.file, call.lineno))


def waits_in_transactions(trees: Mapping[Unit, ast.AST]) -> Iterator[CompileError]:
    """Yields an error for each `with` statement that has a wait inside a manager of its thread (03/E-6430)."""
    for unit, tree in trees.items():
        statements = (node for node in walk(tree) if isinstance(node, ast.With) and has_await(node))
        for statement in statements:
            for maker in (static_value(without_call(item.context_expr)) for item in statement.items):
                if belongs_to_thread(maker):
                    reason = (
                        f"a run cannot wait inside {getattr(maker, '__name__', '')}(), which belongs to a thread of "
                        "its worker: move the `with` statement into a task, or end it before the `await`"
                    )
                    yield CompileError(reason, Location(unit.file, statement.lineno))


def nested_definitions(trees: Mapping[Unit, ast.AST]) -> Iterator[CompileError]:
    """Yields an error for each task or workflow that a run would define. No worker could serve it (03/E-5120)."""
    decorators = {id(decorator): decorator.__name__ for decorator in (task, external_task, workflow, external_workflow)}
    for unit, tree in trees.items():
        uses = [node for node in walk(tree) if id(static_value(node)) in decorators]
        for use in uses:
            if _is_in_called_code(use, unit, tree):
                reason = (
                    f"@{decorators[id(static_value(use))]} cannot be used while a workflow runs: define the function "
                    "at the top level of a module, and pass it the variables that it needs as arguments"
                )
                yield CompileError(reason, Location(unit.file, line_of(use)), unit.callers)


def _is_in_called_code(node: ast.AST, unit: Unit, tree: ast.AST) -> bool:
    """Returns whether a node is in the body of a function. A class may have plain methods that no run calls."""
    kinds = ast.AsyncFunctionDef if unit.kind == "class" else NamedFunction
    functions = [function for function in walk(tree) if isinstance(function, kinds)]
    return any(node in walk(statement) for function in functions for statement in function.body)


def _async_callee(callee: ast.expr) -> str | None:
    """Returns the name of a function whose calls do nothing until they are awaited."""
    match callee:
        case ast.Attribute(attr="start", value=owner) if (name := _definition_in(owner)) is not None:
            return f"{name}.start"
    value = static_value(callee)
    return value.__name__ if inspect.iscoroutinefunction(value) else _definition_in(callee)


def _definition_in(callee: ast.expr) -> str | None:
    match callee:
        case ast.Call(func=ast.Attribute(attr="with_options", value=definition)):
            return _definition_in(definition)
    value = static_value(callee)
    return value.__name__ if isinstance(value, (TaskDefinition, WorkflowDefinition)) else None
