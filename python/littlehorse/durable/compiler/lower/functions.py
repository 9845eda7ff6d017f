"""Inlines helper functions, inner functions and lambdas, and lowers calls of functions that variables hold."""

from __future__ import annotations

import ast
import functools
import inspect
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from littlehorse.durable.compiler.expression import call, literal
from littlehorse.durable.compiler.graph import Line
from littlehorse.durable.compiler.lower import aliases, hooks, variables
from littlehorse.durable.compiler.lower.conversion import constant, function_value, merge
from littlehorse.durable.compiler.lower.expressions import sequence
from littlehorse.durable.compiler.lower.flow import Body, InnerFunction
from littlehorse.durable.compiler.lower.jumps import throw_unless
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.scopes import Frame, Variable
from littlehorse.durable.compiler.lower.value import NONE_VALUE, UNKNOWN, Value, known
from littlehorse.durable.compiler.parse.names import assigned_names, has_effects, parameter_names
from littlehorse.durable.compiler.parse.source import Source, is_from_library, source_of
from littlehorse.durable.values.types import Kind, Type

_DEFAULT = "="
"""Prefix of the keyword under which an inner function carries the default of a parameter."""


class Arguments(NamedTuple):
    """The arguments of a call."""

    positional: list[Value]
    keywords: dict[str, Value]


def arguments_of(code: Lowering, node: ast.Call) -> Arguments:
    """Lowers the arguments of a call."""
    if any(each.arg is None for each in node.keywords):
        raise code.refusal("a workflow cannot pass **arguments: name each one", node)
    nodes = [each.value if isinstance(each, ast.Starred) else each for each in node.args]
    values = code.values([*nodes, *(each.value for each in node.keywords)])
    positional = []
    for argument, value in zip(node.args, values, strict=False):
        if not isinstance(argument, ast.Starred):
            positional.append(value)
        elif value.type.kind is Kind.ROW and not value.type.is_optional:
            parts = enumerate(value.type.args)
            positional += [aliases.part_of(value, call("getitem", value.expr, literal(at)), type) for at, type in parts]
        elif code.path.edges:
            raise code.refusal("the number of these arguments is not known: pass each one, or pass the list", argument)
    return Arguments(
        positional, {str(each.arg): value for each, value in zip(node.keywords, values[len(nodes) :], strict=True)}
    )


def bind(code: Lowering, signature: inspect.Signature, arguments: Arguments, title: str) -> dict[str, Any]:
    """Returns the value of each parameter: a Value, or a tuple or a dict of them for a variable number."""
    try:
        bound = signature.bind(*arguments.positional, **arguments.keywords)
    except TypeError as error:
        raise code.refusal(f"{title}() cannot take these arguments: {error}") from None
    given = set(bound.arguments)
    bound.apply_defaults()
    for name, parameter in signature.parameters.items():
        if name not in given and parameter.default is not parameter.empty and not isinstance(parameter.default, Value):
            bound.arguments[name] = constant(code, parameter.default, is_global=True)
    return dict(bound.arguments)


def call_helper(code: Lowering, function: Any, arguments: Arguments, node: ast.Call) -> Value:
    """Inlines the call of an `async def` of the program."""
    if inspect.ismethod(function):
        arguments.positional.insert(0, constant(code, function.__self__, is_global=True))
        function = function.__func__
    source, title = source_of(function), getattr(function, "__name__", "this function")
    if source is None or hasattr(function, "__wrapped__") or is_from_library(function, code.root.source):
        raise code.refusal(f"{title} cannot become a part of the workflow: await it in a task", node)
    return _inline(code, source.tree, source, bind(code, inspect.signature(function), arguments, title), node, True)


def _inline(
    code: Lowering,
    tree: InnerFunction,
    outer: Frame | Source,
    bound: Mapping[str, Any],
    node: ast.Call,
    is_awaited: bool,
) -> Value:
    title = getattr(tree, "name", "lambda")
    caller: Frame | None = code.frame
    while caller is not None:
        if caller.tree is tree:
            raise code.refusal(f"{title} calls itself: write a loop, or make it a workflow and await that", node)
        caller = caller.caller
    frame = code.new_frame(node, title, tree, assigned_names(tree).union(parameter_names(tree.args)), outer)
    variables.enter(code, frame)
    for parameter in (each for each in ast.walk(tree.args) if isinstance(each, ast.arg) and each.arg in bound):
        _pass(code, frame, parameter, bound[parameter.arg], node)
    code.lines.append(Line(frame.source, tree.lineno, tree.lineno))
    with code.inside(frame), code.within(Body()) as body:
        if isinstance(tree, ast.Lambda):
            last = code.value(ast.copy_location(ast.Await(tree.body), tree.body) if is_awaited else tree.body)
        else:
            code.block(tree.body)
            last = NONE_VALUE
    code.lines.pop()
    result = code.hold(merge(code, [*body.returns, (code.take(), last)], f"{title}-result"), f"{title}-result")
    variables.require_lasting(code, result.type, code.frame)
    variables.leave(code, frame)
    return result


def _pass(code: Lowering, frame: Frame, parameter: ast.arg, value: Any, node: ast.Call) -> None:
    """Gives a parameter its argument. If it is never assigned, it can stand for a constant or a caller's variable."""
    if isinstance(value, dict):
        raise code.refusal(f"a helper of a workflow cannot have **{parameter.arg}: name each parameter", node)
    if not isinstance(value, Value):
        value = sequence(code, Kind.ROW, value)
    if parameter.arg not in assigned_names(frame.tree) and frame.variable(parameter.arg).is_steady:
        if value.static is not UNKNOWN and (value.type.kind is Kind.STATIC or not aliases.mutable_parts(value.type)):
            frame.bindings[parameter.arg] = value
            return
        if (variable := _unchanging_variable(code, value)) is not None:
            frame.bindings[parameter.arg] = variable
            return
    variables.write(code, frame.variable(parameter.arg), value, parameter)


def _unchanging_variable(code: Lowering, value: Value) -> Variable | None:
    """Returns the variable that holds a mutable argument, if nothing can assign it during the call."""
    frame: Frame | None = code.frame
    while frame is not None and value.shares and value.expr.op == "variable":
        for variable in frame.variables.values():
            if variable.stored == value.expr.data and (frame.thread == code.thread.name or variable.is_fixed):
                return variable if variable.is_steady else None
        frame = frame.caller
    return None


def _defaults(arguments: ast.arguments) -> dict[str, ast.expr]:
    positional = [*arguments.posonlyargs, *arguments.args]
    pairs = [*zip(positional[len(positional) - len(arguments.defaults) :], arguments.defaults, strict=True)]
    pairs += [
        (each, default) for each, default in zip(arguments.kwonlyargs, arguments.kw_defaults, strict=True) if default
    ]
    return {parameter.arg: default for parameter, default in pairs}


@hooks.expression(ast.Lambda)
def _closure(code: Lowering, node: InnerFunction) -> Value:
    defaults = _defaults(node.args)
    values = code.values(list(defaults.values()))
    return function_value(
        code, node, code.frame, [], {_DEFAULT + name: it for name, it in zip(defaults, values, strict=True)}
    )


@hooks.statement(ast.FunctionDef, ast.AsyncFunctionDef)
def _define(code: Lowering, node: ast.FunctionDef | ast.AsyncFunctionDef) -> None:
    if not node.decorator_list:
        variables.write(code, variables.local(code, node.name, node), _closure(code, node), node)
        return
    decorator = node.decorator_list[0]
    lower = hooks.decorated.find(code.static(decorator.func if isinstance(decorator, ast.Call) else decorator))
    if lower is None or len(node.decorator_list) > 1:
        raise code.refusal("a function inside a workflow cannot have this decorator: define it outside", decorator)
    lower(code, decorator, node)


@hooks.called(functools.partial)
def _partial(code: Lowering, node: ast.Call) -> Value:
    positional, keywords = arguments_of(code, node)
    if code.path.edges and (not positional or not callable(positional[0].static)):
        raise code.refusal("partial() needs a function that is defined outside the workflow: write a lambda", node)
    return function_value(code, positional[0].static, None, positional[1:], keywords)


def call_variable(code: Lowering, function: Value, node: ast.Call, is_awaited: bool) -> Value:
    """Lowers the call of a function that is chosen at run time, as a choice between all that it can be."""
    cases = function.type.args
    if len(cases) > 1 or any(case.args for case in cases) or any(map(has_effects, [*node.args, *node.keywords])):
        function = code.hold(function, "function")
    positional, keywords = arguments_of(code, node)
    if function.type.may_be_none or not cases:
        is_present = call("bool", function.expr) if cases else literal(False)
        throw_unless(code, is_present, TypeError("'NoneType' object is not callable"))
    outcomes, is_unused = [], code.unused is node
    for case in cases:
        is_chosen = call("eq", call("getitem", function.expr, literal(0)), literal(case.cls))
        other = code.branch(literal(True) if case is cases[-1] else is_chosen)
        result = _call_case(code, function, case, Arguments(positional, keywords), node, is_awaited)
        outcomes.append((code.switch(other), NONE_VALUE if is_unused else result))
    return merge(code, outcomes)


def _call_case(
    code: Lowering, function: Value, case: Type, given: Arguments, node: ast.Call, is_awaited: bool
) -> Value:
    target, frame, names = code.facts.callees[case.cls]
    parts = enumerate(case.args, 1)
    bound = [aliases.part_of(function, call("getitem", function.expr, literal(at)), type) for at, type in parts]
    first = len(bound) - len(names)
    keywords = dict(zip(names, bound[first:], strict=True))
    if frame is None:
        named = [ast.keyword(name, known(value, node)) for name, value in (keywords | given.keywords).items()]
        nodes: Sequence[ast.expr] = [known(value, node) for value in (*bound[:first], *given.positional)]
        direct = ast.copy_location(ast.Call(known(constant(code, target), node), list(nodes), named), node)
        return code.value(ast.copy_location(ast.Await(direct), node) if is_awaited else direct)
    title = getattr(target, "name", "lambda")
    if not isinstance(target, ast.Lambda) and is_awaited != isinstance(target, ast.AsyncFunctionDef):
        raise code.refusal(f"{title} is {'not async: remove' if is_awaited else 'async: add'} `await`", node)
    defaults = {name.removeprefix(_DEFAULT): value for name, value in keywords.items()}
    return _inline(code, target, frame, bind(code, _signature(target.args, defaults), given, title), node, is_awaited)


def _signature(arguments: ast.arguments, defaults: Mapping[str, Value]) -> inspect.Signature:
    kinds = inspect.Parameter
    groups = (
        (kinds.POSITIONAL_ONLY, arguments.posonlyargs),
        (kinds.POSITIONAL_OR_KEYWORD, arguments.args),
        (kinds.VAR_POSITIONAL, [arguments.vararg]),
        (kinds.KEYWORD_ONLY, arguments.kwonlyargs),
        (kinds.VAR_KEYWORD, [arguments.kwarg]),
    )
    pairs = ((kind, each.arg) for kind, group in groups for each in group if each is not None)
    return inspect.Signature([kinds(name, kind, default=defaults.get(name, kinds.empty)) for kind, name in pairs])
