"""Gives nodes the arguments with which shortcuts and corrections enter them."""

from __future__ import annotations

import ast
import contextlib
import math
from collections.abc import Callable
from functools import partial
from inspect import Parameter
from types import NoneType
from typing import Any, get_origin

from littlehorse.definitions.spec_extensions import NOW
from littlehorse.durable.compiler.shortcuts import terms
from littlehorse.durable.compiler.shortcuts.annotations import is_json, plain
from littlehorse.durable.compiler.shortcuts.conversions import Value
from littlehorse.durable.compiler.shortcuts.expressions import bound_arguments
from littlehorse.durable.compiler.shortcuts.paths import Locals, Path, Point
from littlehorse.durable.compiler.shortcuts.terms import Term, Unsupported, is_present, leaves, message, term, variable
from littlehorse.durable.compiler.spec.graph import Graph, Step
from littlehorse.durable.compiler.spec.interfaces import evaluated
from littlehorse.durable.compiler.spec.masked_defaults import hidden_defaults, masked_defaults
from littlehorse.durable.compiler.syntax.names import static_value
from littlehorse.durable.compiler.syntax.trees import walk
from littlehorse.durable.machine.operations import ASK, CHILD, EMIT, RECEIVE, SLEEP, TASK
from littlehorse.durable.values.user_tasks import user_task_node
from littlehorse.model.wf_spec_pb2 import Node, ThreadSpec
from littlehorse.values.converter.json_values import is_pydantic_model
from littlehorse.values.converter.reflection import field_annotations
from littlehorse.worker.task_definition import input_name

_SECONDS_MAX = 1e10
"""Longer waits are left to a worker, because their end may have no timestamp."""
_OPTIONS_OF_ASK = {"user", "group", "notes", "reassign_after", "reassign_to"}

Operand = Callable[[Path], Term]


def is_plain(step: Step) -> bool:
    """Returns whether awaiting a call does nothing but execute its node."""
    call, kind = step.place.call, step.place.kind
    if call is None or kind not in (SLEEP, RECEIVE, ASK, EMIT):
        is_call = call is not None and kind in (TASK, CHILD) and static_value(call.func) is step.target
        return is_call and not step.target.overrides
    keywords = {each.arg for each in call.keywords}
    if any(isinstance(each, ast.Starred) for each in call.args):
        return False
    if kind == ASK:
        is_assigned = len(call.args) == 1 and bool(keywords & {"user", "group"})
        return is_assigned and keywords <= _OPTIONS_OF_ASK and _is_always_readable(step.target)
    if kind in (SLEEP, EMIT):
        return len(call.args) in (1, 2 if kind == EMIT else 1) and not keywords
    return keywords <= {"key"} and result_of(step) in terms.SCALARS


def _is_always_readable(form: Any) -> bool:
    """Returns whether a worker reads every answer that the server accepts. Only `ask` itself can repeat its task."""
    try:
        fields = map(plain, field_annotations(plain(form)).values())
        return not is_pydantic_model(form) and all(each is float or is_json(each) for each in fields)
    except Unsupported:
        return False


def result_of(step: Step) -> Any:
    """Returns the annotation of what awaiting a step gives."""
    if step.place.kind in (TASK, CHILD):
        return NoneType if step.target.signature.return_annotation in (None, NoneType) else step.target.result_type
    if step.place.kind == ASK:
        return step.target
    given = step.place.call.args[1:] if step.place.call and step.place.kind == RECEIVE else []
    return evaluated(given[0], step.place.unit) if given and step.place.unit else NoneType


def result(step: Step, path: Path) -> Value:
    """Returns what awaiting a step gives."""
    found, annotation = terms.output(step.awaited), result_of(step)
    if annotation is NoneType:
        return Value(terms.NONE, NoneType)
    if step.place.kind == RECEIVE:
        path.require(is_present(found))
        return path.part(found, annotation, ())
    return Value(found, path.held_as(annotation))


def passed(node: Any, annotation: Any, path: Path) -> Term:
    """Returns an argument or a result that leaves the run."""
    return path.passed(node, annotation, accepts_int=True).term


def _content(node: Any, path: Path) -> Term:
    value = path.evaluate(node)
    return value.term if field_annotations(value.annotation) else path.converted(value, Any).term


def milliseconds(node: Any, path: Path) -> Term:
    """Returns a duration in seconds, rounded up."""
    seconds = path.passed(node, float, accepts_int=True).term
    if seconds.function == "@constant":
        path.require(terms.constant(seconds != terms.NONE and 0 <= seconds.arguments[0] < _SECONDS_MAX))
        path.require(terms.constant(seconds.arguments[0] > 0 or path.is_standalone))  # a worker needs no timer for 0
        return terms.constant(math.ceil(seconds.arguments[0] * 1000))
    path.require(term("le" if path.is_standalone else "lt", 0, seconds))
    path.require(term("lt", seconds, _SECONDS_MAX))
    return term("int", term("neg", term("floordiv", term("mul", seconds, -1000), 1)))


def inputs_of(step: Step) -> dict[str, tuple[Any, Operand]]:
    """Returns the expression and the operand of each input of a task or a child run."""
    call, signature = step.place.call, step.target.signature
    assert call is not None
    given = bound_arguments(signature, call)
    nodes = [(each, given.get(name) or ast.Constant(each.default)) for name, each in signature.parameters.items()]
    masked, hidden = set(masked_defaults(step.target)) - given.keys(), set(hidden_defaults(step.target)) - given.keys()

    def operand(parameter: Parameter, node: Any, path: Path) -> Term:
        # Without a worker, a literal has no other place than the WfSpec.
        if parameter.name in (hidden if path.is_standalone else masked):
            raise Unsupported
        return passed(node, parameter.annotation, path)

    return {input_name(each): (node, partial(operand, each, node)) for each, node in nodes}


def filled(node: Node, inputs: dict[str, Term]) -> Node:
    """Returns a copy of a node, with the inputs if it starts a task or a child run."""
    (copy := Node()).CopyFrom(node)
    for index, (name, each) in enumerate(inputs.items() if not node.HasField("wait_for_child_wf") else ()):
        (copy.task.variables[index] if node.HasField("task") else copy.run_child_wf.inputs[name]).CopyFrom(
            message(each)
        )
    return copy


def _from_variables(operand: Operand, variables: Locals, result: Any = None) -> Term:
    """Returns an operand as a node evaluates it. At a correction, a large list may be only a description."""
    found = operand(path := Path(variables, Point(0, {}, result=result)))
    read = set(leaves(found, "@variable"))
    for name, stored in variables.stored.items() if len(read) > 1 else ():
        if stored in read and get_origin(path.held_as(variables.annotations.get(name, Any))):
            found = term("if", term("ok", term("concat", "", variable(stored))), term("argument"), found)
    return found


def correctable(step: Step, variables: Locals, visible: set[str], is_repeatable: bool) -> dict[str, Term]:
    """Returns inputs of a task that show which variables they read (03/E-1134).

    `visible` has the variables that mean the same as when the call was made. A worker can evaluate the call again if
    it `is_repeatable`.
    """
    inputs, given = {}, dict[str, tuple[Any, Operand | None]]()
    try:
        given |= inputs_of(step)
    except Unsupported:  # `*` or `**` may give any input
        given = {input_name(each): (step.place.call, None) for each in step.target.signature.parameters.values()}
    for name, (expression, operand) in given.items():
        read = {it.id for it in walk(expression) if isinstance(it, ast.Name) and not hasattr(it, "static_")}
        stored = sorted(variables.stored[each] for each in read & visible if is_repeatable)
        inputs[name] = term("argument", *map(variable, stored))
        with contextlib.suppress(Unsupported):
            if operand and read and read <= visible:
                inputs[name] = _from_variables(operand, variables)
    return inputs


class Arrival:
    """The nodes and ThreadSpecs that a path needs at its end. `writes` has the hidden variables that they read."""

    def __init__(self, path: Path, graph: Graph, prefix: str) -> None:
        self.path, self.graph, self._prefix = path, graph, prefix
        self.writes: dict[str, Term] = {}
        self.nodes: dict[str, Node] = {}
        self.threads: dict[str, ThreadSpec] = {}

    def operand(self, operand: Operand, is_direct: bool = True, has_outputs: bool = True) -> Term:
        """Returns a term that the node can evaluate after the mutations of the edge.

        That is the expression itself if it reads only variables, so that corrections reach it, or only an output.
        """
        self.path.require(term("ok", found := operand(self.path)))
        with contextlib.suppress(Unsupported):
            own = _from_variables(operand, self.path.variables, self.path.start.result)
            if is_direct and not (any(leaves(own, "@output")) and (any(leaves(own, "@variable")) or not has_outputs)):
                return own
        return self._kept(found)

    def _kept(self, found: Term) -> Term:
        self.writes[hidden := f"{self._prefix}-{len(self.writes)}"] = found
        return variable(hidden)

    def enter(self, step: Step) -> None:
        """Prepares the node of a plain call."""
        call, kind = step.place.call, step.place.kind
        assert call is not None
        inputs = {name: self.operand(it[1]) for name, it in inputs_of(step).items()} if kind in (TASK, CHILD) else {}
        self.nodes[step.name] = node = filled(self.graph.thread.nodes[step.name], inputs)
        if kind == SLEEP:
            duration = milliseconds(call.args[0], self.path)
            end = term("add", variable(NOW), self._kept(duration) if duration.depth else duration)
            node.sleep.timestamp.CopyFrom(message(end))
        elif kind == EMIT:
            content = self.operand(partial(_content, [*call.args, ast.Constant(None)][1]))
            node.throw_event.content.CopyFrom(message(content))
        elif kind == ASK:
            given = {str(each.arg): each.value for each in call.keywords}
            delay = self.path.known(given.pop("reassign_after", ast.Constant(None)))
            try:
                form = user_task_node({name: message(self._text(it)) for name, it in given.items()}, delay)
            except ValueError as error:
                raise Unsupported from error
            node.user_task.ClearField("user_id")
            node.user_task.MergeFrom(form.user_task)
        elif node.external_event.HasField("correlation_key"):
            node.external_event.correlation_key.CopyFrom(message(self._text(call.keywords[0].value)))

    def _text(self, node: ast.expr) -> Term:
        return self.operand(lambda path: path.text(node))
