"""Lowers the workflow function itself: its parameters, its result, and the declarations of all variables."""

from __future__ import annotations

import ast
import inspect
from typing import Any

from littlehorse.durable.compiler import expression
from littlehorse.durable.compiler.graph import Line
from littlehorse.durable.compiler.lower import hooks, variables
from littlehorse.durable.compiler.lower.conversion import from_contract, to_contract
from littlehorse.durable.compiler.lower.flow import Body
from littlehorse.durable.compiler.lower.lowering import HAS_RETURNED, Lowering
from littlehorse.durable.compiler.lower.scopes import position_of
from littlehorse.durable.compiler.lower.value import NONE_VALUE, Value
from littlehorse.durable.compiler.parse.names import COMPREHENSIONS
from littlehorse.durable.options import RESULT
from littlehorse.durable.values.losses import Unstorable
from littlehorse.durable.values.types import BOOL, NEVER, NONE, join
from littlehorse.exceptions import SerdeException
from littlehorse.model import wf_spec_pb2
from littlehorse.values.converter import UnsupportedAnnotation
from littlehorse.values.converter.type_hints import type_definition, value_writer
from littlehorse.worker.task_definition import input_name

_MASKED_RESULT = "_masked-result"


def lower_function(code: Lowering) -> None:
    """Lowers the workflow into `code.graph`."""
    tree = code.root.source.tree
    nodes = {each.arg: each for each in ast.walk(tree.args) if isinstance(each, ast.arg)}
    try:
        for parameter in code.definition.signature.parameters.values():
            _declare_parameter(code, parameter, nodes[parameter.name])
        with code.within(Body()) as body:
            code.block(tree.body)
        ends = [*body.returns, (code.take(), NONE_VALUE)]
        lines = [*body.lines, (Line(code.root.source, tree.end_lineno or 0, tree.end_lineno or 0),)]
        for (path, value), stack in zip(ends, lines, strict=True):
            if path.edges:
                code.path, code.lines = path, list(stack)
                _complete(code, value)
    except (UnsupportedAnnotation, Unstorable) as error:
        raise code.refusal(str(error)) from error
    _declare_locals(code)
    for finish in hooks.finished:
        finish(code)


def _declare_parameter(code: Lowering, parameter: inspect.Parameter, node: ast.arg) -> None:
    if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
        raise code.refusal(f"a workflow cannot have *{parameter.name}: name each parameter", node)
    variable = code.root.variable(parameter.name)
    variable.stored = input_name(parameter)
    given = expression.variable(variable.stored)
    value = from_contract(code, given, parameter.annotation, f"the parameter {parameter.name}")
    declared = code.declare(variable.stored)
    declared.var_def.type_def.CopyFrom(type_definition(parameter.annotation))
    declared.var_def.type_def.masked = any(
        getattr(it, "masked", False) for it in getattr(parameter.annotation, "__metadata__", ())
    )
    # The server replaces an explicit None by the default, so callers must pass such a parameter themselves.
    is_ambiguous = value.type.is_optional and parameter.default is not None
    declared.required = parameter.default is parameter.empty or is_ambiguous
    if not declared.required and parameter.default is not None:
        try:
            default = value_writer(parameter.annotation, declared.var_def.type_def)(parameter.default)
        except (SerdeException, TypeError, ValueError) as error:
            raise code.refusal(f"the default of {parameter.name} cannot be stored: {error}", node) from error
        declared.var_def.default_value.CopyFrom(default)
    elif not declared.required:
        declared.var_def.default_value.SetInParent()  # the explicit null distinguishes it from a local variable
    position = position_of(node)
    if value.expr == given and variable.types.setdefault(position, value.type) == value.type and not variable.has_flag:
        code.path.state.assignments[variable] = frozenset((position,))
    else:
        variables.write(code, variable, value, node)


def _complete(code: Lowering, value: Value) -> None:
    """Ends the run with a result."""
    annotation = code.definition.signature.return_annotation
    message = wf_spec_pb2.Node(exit={})
    if HAS_RETURNED in code.thread.variables:  # the EXIT node waits for threads, which may still assign variables
        value = code.hold(value, "result")
        code.assign(HAS_RETURNED, expression.literal(True))
    if annotation in (None, type(None)):
        if value.type not in (NONE, NEVER):
            raise code.refusal(f"the result is declared as None, but this returns {value.type}: change the annotation")
    else:
        result = to_contract(
            code, value, Any if annotation is inspect.Signature.empty else annotation, "the result", is_result=True
        )
        if RESULT in code.definition.options.masked:
            code.declare(_MASKED_RESULT).var_def.type_def.masked = True
            code.assign(_MASKED_RESULT, result)
            result = expression.variable(_MASKED_RESULT)
        message.exit.return_content.CopyFrom(code.assignment(result))
    code.add_node(message)


def _declare_locals(code: Lowering) -> None:
    threads, options = {thread.name: thread for thread in code.graph.threads}, code.definition.options
    for frame in code.facts.frames.values():
        for variable in frame.variables.values() if frame.thread in threads else ():
            if not variable.types and not variable.has_flag:  # it stands for a constant or another variable
                continue
            declared = code.declare(variable.stored, join(*variable.types.values()), threads[frame.thread])
            if variable.has_flag:
                code.declare(variable.flag, BOOL, threads[frame.thread])
            if not isinstance(frame.tree, (*COMPREHENSIONS, ast.Lambda)):
                code.graph.visible[variable.stored] = (variable.name, frame.source)
            if frame is code.root:
                declared.searchable = variable.name in options.searchable
                declared.var_def.type_def.masked |= variable.name in options.masked
