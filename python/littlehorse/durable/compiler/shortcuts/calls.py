"""Gives nodes the arguments with which shortcuts enter them.

    total = price * 2
    await charge(total, str(await fee()))

A node evaluates its arguments after the mutations of the edge. So the first argument can stay the expression `total`,
and a later correction of `total` changes it too. The edge computes the second argument, and writes it to a hidden
variable that the node reads.

A *path* is one way through the code from an await to the next, and becomes one edge. A *term* is an expression that the
server evaluates (`terms.py`), and a *hidden variable* is a variable of the WfSpec that the source does not have.
"""

from __future__ import annotations

import ast
import contextlib
import math
from collections.abc import Callable, Mapping
from functools import partial
from inspect import Parameter
from types import NoneType
from typing import NamedTuple, get_origin

from littlehorse._definitions.calls import BINDING_INPUT
from littlehorse._definitions.spec_extensions import NOW
from littlehorse._values.classes import is_pydantic_model
from littlehorse._values.converter.reflection import field_annotations
from littlehorse._values.notes.annotations import has_aliases
from littlehorse._values.passing.conditions import has_validators
from littlehorse.durable.compiler.freezing.constants import call_rules, has_validated_result
from littlehorse.durable.compiler.shortcuts.annotations import UNKNOWN_TYPE, is_json, plain
from littlehorse.durable.compiler.shortcuts.conversions import Conversions
from littlehorse.durable.compiler.shortcuts.expressions import bound_arguments
from littlehorse.durable.compiler.shortcuts.paths import Path
from littlehorse.durable.compiler.shortcuts.points import Locals, Point
from littlehorse.durable.compiler.shortcuts.terms import (
    OUTPUT,
    SCALARS,
    VARIABLE,
    Term,
    Unsupported,
    constant,
    is_present,
    leaves,
    message,
    output,
    term,
    variable,
)
from littlehorse.durable.compiler.shortcuts.values import NO_VALUE, Value
from littlehorse.durable.compiler.spec.annotations import Annotation, evaluated
from littlehorse.durable.compiler.spec.graph import Graph, Step, is_void
from littlehorse.durable.compiler.spec.masked_defaults import hidden_defaults, masked_defaults
from littlehorse.durable.compiler.syntax.resolution import static_value
from littlehorse.durable.format.nodes import ASK, CHILD, EMIT, RECEIVE, SLEEP, TASK
from littlehorse.durable.values.assignments import argument_binding
from littlehorse.durable.values.user_tasks import user_task_node
from littlehorse.model.wf_spec_pb2 import Node, ThreadSpec
from littlehorse.worker.task_definition import input_name

_SECONDS_MAX = 1e10
"""Longer waits are left to a worker, because their end may have no timestamp."""
_OPTIONS_OF_ASK = {"user", "group", "notes", "reassign_after", "reassign_to"}

Operand = Callable[[Path], Term]
"""Evaluates an argument on a path."""


class Input(NamedTuple):
    """An argument of a task or a child run."""

    expression: ast.expr
    operand: Operand


def is_plain(step: Step) -> bool:
    """Returns whether awaiting a call does nothing but execute its node."""
    call = step.call_site.call
    if call is None or step.call_site.may_sign:
        return False
    if step.kind in (TASK, CHILD):
        is_converted = step.definition.overrides or has_validated_result(step.definition)
        return static_value(call.func) is step.target and not is_converted
    if any(isinstance(argument, ast.Starred) for argument in call.args):
        return False
    keywords = {keyword.arg for keyword in call.keywords}
    if step.kind == ASK:
        is_assigned = len(call.args) == 1 and bool(keywords & {"user", "group"})
        return is_assigned and keywords <= _OPTIONS_OF_ASK and _is_always_readable(step.target)
    if step.kind == SLEEP:
        return len(call.args) == 1 and not keywords
    if step.kind == EMIT:
        return len(call.args) in (1, 2) and not keywords
    return step.kind == RECEIVE and keywords <= {"key"} and result_annotation(step) in SCALARS


def _is_always_readable(form: Annotation) -> bool:
    """Returns whether every answer that the server accepts for a form is also valid for a worker.

    Otherwise the form gets no shortcut, because only the code of `ask` can show the form again after an invalid answer.
    """
    try:
        fields = map(plain, field_annotations(plain(form)).values())
        return not is_pydantic_model(form) and all(field is float or is_json(field) for field in fields)
    except Unsupported:
        return False


def result_annotation(step: Step) -> Annotation:
    """Returns the annotation of the value that awaiting a step returns."""
    if step.kind in (TASK, CHILD):
        is_none = is_void(step.definition) and not call_rules(step.definition).is_wrapped
        return NoneType if is_none else step.definition.result_type
    if step.kind == ASK:
        return step.target
    call_site = step.call_site
    if step.kind == RECEIVE and call_site.call and call_site.unit and len(call_site.call.args) > 1:
        exact = evaluated(call_site.call.args[1], call_site.unit, with_bounds=True)
        return exact if has_validators(exact) else evaluated(call_site.call.args[1], call_site.unit)
    return NoneType


def result(step: Step, path: Conversions) -> Value:
    """Returns the symbolic value that awaiting a step returns."""
    annotation = result_annotation(step)
    if annotation is NoneType:
        return NO_VALUE
    outcome = output(step.awaited)
    if step.kind == RECEIVE:
        path.require(is_present(outcome))
        return path.part(outcome, annotation, ())
    return Value(outcome, path.retained_as(annotation))


def passed(node: ast.expr, annotation: Annotation, path: Path) -> Term:
    """Returns the term for an argument or a result that leaves the run."""
    return path.passed(node, annotation, accepts_int=True).term


def _content(node: ast.expr, path: Path) -> Term:
    """Returns the content of an event."""
    value = path.evaluate(node)
    return value.term if field_annotations(value.annotation) else path.converted(value, UNKNOWN_TYPE).term


def milliseconds(node: ast.expr, path: Path) -> Term:
    """Returns the term that converts a duration from seconds to whole milliseconds, rounding up.

    A duration of 0 needs no timer, so it is left to a worker, unless the workflow is standalone.
    """
    seconds = passed(node, float, path)
    if seconds.is_constant:
        known = seconds.value
        if not isinstance(known, (int, float)) or not 0 <= known < _SECONDS_MAX or not (known or path.is_standalone):
            raise Unsupported
        return constant(math.ceil(known * 1000))
    path.require(term("le" if path.is_standalone else "lt", 0, seconds))
    path.require(term("lt", seconds, _SECONDS_MAX))
    # `-(-x // 1)` rounds up.
    return term("int", term("neg", term("floordiv", term("mul", seconds, -1000), 1)))


def inputs_of(step: Step, has_binding: bool = False) -> dict[str, Input]:
    """Returns the inputs of a task or a child run, by their names in the WfSpec. Raises Unsupported.

    With `has_binding`, the call already has an argument binding from a worker, so it may have keyword arguments.
    """
    assert step.call_site.call is not None
    callee = step.definition
    given = bound_arguments(callee.signature, step.call_site.call)
    rules = call_rules(callee)
    # Only a worker can write the argument binding of keywords. A corrected task keeps the binding that it has.
    lacks_binding = bool(step.call_site.call.keywords) and not has_binding
    if rules.needs_binding and (lacks_binding or len(step.call_site.call.args) > rules.positions):
        raise Unsupported
    masked = set(masked_defaults(callee)) - given.keys()
    hidden = set(hidden_defaults(callee)) - given.keys()

    def operand(parameter: Parameter, node: ast.expr, path: Path) -> Term:
        if parameter.name not in given and rules.marks_omission(parameter.name):
            raise Unsupported
        # Without a worker, a literal can only be stored in the WfSpec.
        if parameter.name in (hidden if path.is_standalone else masked):
            raise Unsupported
        # An external task expects the aliases of fields, but the server holds the values under the fields' names.
        if getattr(callee, "is_external", False) and has_aliases(parameter.annotation):
            raise Unsupported
        return passed(node, parameter.annotation, path)

    inputs = {}
    for name, parameter in callee.signature.parameters.items():
        node = given.get(name) or ast.Constant(parameter.default)
        inputs[input_name(parameter)] = Input(node, partial(operand, parameter, node))
    return inputs


def with_inputs(node: Node, inputs: Mapping[str, Term]) -> Node:
    """Returns a copy of a node, with the inputs if it starts a task or a child run."""
    filled = Node()
    filled.CopyFrom(node)
    for index, (name, value) in enumerate(inputs.items()):
        if node.HasField("task"):
            filled.task.variables[index].CopyFrom(
                argument_binding(message(value)) if name == BINDING_INPUT else message(value)
            )
        elif node.HasField("run_child_wf"):
            filled.run_child_wf.inputs[name].CopyFrom(message(value))
    return filled


def from_variables(operand: Operand, variables: Locals, result: Callable[[Conversions], Value] | None = None) -> Term:
    """Returns the term by which a node computes an operand from the current values of the variables.

    The term does not depend on the path to the node, so the server can evaluate it again after a correction. `result`
    returns the outcome of the previous await.
    """
    path = Path(variables, Point(0, {}, result=result))
    value = operand(path)
    read = set(leaves(value, VARIABLE))
    if len(read) < 2:
        return value
    # When one variable is corrected, another variable may hold only a text that describes its large list or dict.
    # The term then evaluates `argument`, which always fails and so leaves the call to a worker.
    for name, stored in variables.stored.items():
        if stored in read and get_origin(path.retained_as(variables.annotation_of(name))):
            is_described = term("ok", term("concat", "", variable(stored)))
            value = term("if", is_described, term("argument"), value)
    return value


class Arrival:
    """The end of a path: the nodes and ThreadSpecs that it enters, and the hidden variables that they read."""

    def __init__(self, path: Path, graph: Graph, prefix: str = "") -> None:
        self.path = path
        self.graph = graph
        self.nodes: dict[str, Node] = {}
        self.threads: dict[str, ThreadSpec] = {}
        self.writes: dict[str, Term] = {}
        """The hidden variables that the edge must write for these nodes. Those of operands begin with the prefix."""
        self._prefix = prefix

    def operand(self, operand: Operand, is_direct: bool = True, has_outputs: bool = True) -> Term:
        """Returns the term for an argument of the node, which is evaluated after the mutations of the edge.

        If possible, the node gets the expression itself, so that corrections reach it. The expression must then read
        either only variables, or only the output of a node. Otherwise the edge writes its value to a hidden variable.

        `is_direct` is False if the node is shared by several expressions, as by several `return` statements.
        `has_outputs` is False if the node cannot read outputs, as in a fan-out.
        """
        value = operand(self.path)
        self.path.require(term("ok", value))
        with contextlib.suppress(Unsupported):
            own = from_variables(operand, self.path.variables, self.path.start.result)
            reads_output = any(leaves(own, OUTPUT))
            if is_direct and (not reads_output or (has_outputs and not any(leaves(own, VARIABLE)))):
                return own
        return self._kept(value)

    def _kept(self, value: Term) -> Term:
        """Has the edge write a value to a new hidden variable, and returns that variable."""
        name = f"{self._prefix}-{len(self.writes)}"
        self.writes[name] = value
        return variable(name)

    def enter(self, step: Step) -> None:
        """Prepares the node of a plain call."""
        call = step.call_site.call
        assert call is not None
        inputs = inputs_of(step) if step.kind in (TASK, CHILD) else {}
        arguments = {name: self.operand(given.operand) for name, given in inputs.items()}
        node = self.nodes[step.name] = with_inputs(self.graph.thread.nodes[step.name], arguments)
        if step.kind == SLEEP:
            duration = milliseconds(call.args[0], self.path)
            end = term("add", variable(NOW), self._kept(duration) if duration.depth else duration)
            node.sleep.timestamp.CopyFrom(message(end))
        elif step.kind == EMIT:
            content = call.args[1] if len(call.args) > 1 else ast.Constant(None)
            node.throw_event.content.CopyFrom(message(self.operand(partial(_content, content))))
        elif step.kind == ASK:
            self._assign_user_task(node, call)
        elif node.external_event.HasField("correlation_key"):
            node.external_event.correlation_key.CopyFrom(message(self._text(call.keywords[0].value)))

    def _assign_user_task(self, node: Node, call: ast.Call) -> None:
        options = {str(keyword.arg): keyword.value for keyword in call.keywords}
        delay = self.path.known(options.pop("reassign_after", ast.Constant(None)))
        texts = {name: message(self._text(option)) for name, option in options.items()}
        try:
            assigned = user_task_node(texts, delay)
        except ValueError as error:
            raise Unsupported from error
        node.user_task.ClearField("user_id")
        node.user_task.MergeFrom(assigned.user_task)

    def _text(self, node: ast.expr) -> Term:
        return self.operand(lambda path: path.text(node))
