"""Reads the arguments of calls in one form, whether the server has recorded them or a workflow has just made them.

A replay of fixed code recognises a call that the run has already made by the digest of its arguments. So equal
arguments must get equal digests, however they were stored and however the call was written.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Collection, Iterable

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationVariable, RecordedStep, ReplayRequest
from littlehorse._definitions.calls import BINDING_INPUT, WORKER_DEFAULT, is_binding, is_omitted
from littlehorse._values.compiled import converter_for
from littlehorse._values.notes.format import notes_of
from littlehorse._values.notes.messages import data_of_message
from littlehorse.durable.format import nodes
from littlehorse.durable.machine.operations import Definition
from littlehorse.durable.memory.calls import is_masked, value_of
from littlehorse.durable.values import assignments
from littlehorse.durable.values.user_tasks import shown_values_in, signing_rules_in
from littlehorse.model import Node, VariableAssignment, VariableValue

Arguments = list[ActivationVariable]

KINDS = {
    nodes.TASK: RecordedStep.TASK,
    nodes.CHILD: RecordedStep.CHILD,
    nodes.START: RecordedStep.START,
    nodes.SLEEP: RecordedStep.TIMER,
    nodes.DEADLINE: RecordedStep.TIMER,
    nodes.RECEIVE: RecordedStep.EVENT,
    nodes.HANDLE: RecordedStep.EVENT,
    nodes.EMIT: RecordedStep.MESSAGE,
    nodes.SEND: RecordedStep.MESSAGE,
    nodes.REPLY: RecordedStep.MESSAGE,
    nodes.ASK: RecordedStep.FORM,
}
"""How the server records each kind of operation."""


def arguments_of(node: Node, names: Iterable[str] = ()) -> Arguments:
    """Returns the arguments in a step's node, without options such as timeouts.

    A task's node has its arguments only by position, so the caller must pass their `names`.
    """
    given: dict[str, VariableAssignment] = {}
    if node.HasField("task"):
        given = dict(zip(names, node.task.variables, strict=False))
        if node.task.variables and is_binding(node.task.variables[-1]):
            given[BINDING_INPUT] = node.task.variables[-1].format_string.args[0]
    elif node.HasField("run_child_wf"):
        given = dict(sorted(node.run_child_wf.inputs.items())) | {"(key)": node.run_child_wf.child_id}
    elif node.HasField("user_task"):
        given = {"user": node.user_task.user_id, "group": node.user_task.user_group, "notes": node.user_task.notes}
        if (rules := signing_rules_in(node)) is not None:
            given["notes"] = node.user_task.notes.format_string.args[0]
            # The step does not say whether the rules derive from masked values, so they are masked to be safe.
            given["exclude"] = assignments.argument(VariableValue(json_arr=json.dumps(rules.excluded[:])), True)
            given["distinct"] = assignments.argument(VariableValue(str=rules.distinct), True)
            for shown in shown_values_in(node):
                given[f"shows {shown.variable}.{shown.field}".rstrip(".")] = assignments.argument(shown.value, True)
    elif node.HasField("external_event"):
        given = {"key": node.external_event.correlation_key}
    elif len(addressed := node.throw_event.content.format_string.args) == 2:
        # An event for another run has an address and a content. The step does not say whether they derive from a
        # masked value, so both are masked to be safe.
        address, content = (part.literal_value for part in addressed)
        return [
            ActivationVariable(name="to", value=address, is_masked=True),
            ActivationVariable(name="content", value=content, is_masked=True),
        ]
    elif node.HasField("throw_event"):
        given = {"content": node.throw_event.content}
    return given_of(
        ActivationVariable(name=name, value=value_of(argument), is_masked=is_masked(argument))
        for name, argument in given.items()
        if argument.WhichOneof("source")
    )


def given_of(inputs: Iterable[ActivationVariable]) -> Arguments:
    """Returns the inputs that matter when two calls are compared.

    An omitted input without a value is left out, since a worker fills in its default. Of an argument binding, only the
    extra arguments remain, and not how the call was written.
    """
    arguments = []
    for given in inputs:
        if given.name == BINDING_INPUT:
            argument_binding = json.loads(given.value.json_obj or "{}")
            if further := {key: argument_binding[key] for key in ("args", "kwargs") if key in argument_binding}:
                # The new value lacks the type notes that mask single fields, so any such note masks all of it.
                is_secret = given.is_masked or bool(notes_of(given.value))
                value = VariableValue(json_obj=json.dumps(further))
                arguments.append(ActivationVariable(name=BINDING_INPUT, value=value, is_masked=is_secret))
        elif given.value.WhichOneof("value") or not is_omitted(given.value):
            arguments.append(given)
    return arguments


def without_defaults(arguments: Arguments, called: Definition, kept: Collection[str]) -> Arguments:
    """Removes the arguments that equal the defaults of their parameters, except those named in `kept`."""
    defaults = defaults_of(called, {argument.name for argument in arguments}.difference(kept))
    return [argument for argument in arguments if defaults.get(argument.name) != canonical(argument.value)]


def defaults_of(called: Definition, names: Collection[str]) -> dict[str, str]:
    """Returns the `canonical` defaults of the inputs with these names, except the defaults that workers fill in."""
    return {
        name: canonical(VariableValue.FromString(converter_for(annotation).write_parameter_variable(default[0])))
        for _, _, name, annotation, *default in called.parameters
        if default and default != [WORKER_DEFAULT]
        if name in names
    }


def canonical(value: VariableValue) -> str:
    """Returns a text that is the same for all representations of a value. The server stores 1 as 1.0 for a `float`."""
    data = json.loads(json.dumps(data_of_message(value)), parse_float=_number)
    return json.dumps(data, sort_keys=True)


def signed_text(variable: ActivationVariable, replay: ReplayRequest) -> str:
    """Returns the `canonical` value of a variable that signed forms show, and nothing for any other variable."""
    return canonical(variable.value) if variable.name in replay.signed_variables else ""


def _number(text: str) -> float:
    number = float(text)
    return int(number) if number.is_integer() else number


def digest_of(arguments: Iterable[ActivationVariable]) -> bytes:
    """Returns a digest that is equal for equal arguments. An argument that is null counts as missing."""
    texts = sorted((argument.name, canonical(argument.value)) for argument in arguments)
    return hashlib.sha256(json.dumps([pair for pair in texts if pair[1] != "null"]).encode()).digest()
