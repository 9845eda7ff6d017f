"""Describes an operation for which a run in memory waits.

A *step* is the message with which an activation tells the server to begin an operation. Its arguments are a serialized
`Node`, in which a masked value is wrapped in a `format_string`. The functions here read such arguments as the server
does.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationVariable, BranchStep
from littlehorse._definitions.calls import BINDING_INPUT, is_binding, is_omitted
from littlehorse._values.notes.format import as_sent_line, decode_notes, notes_of, with_line
from littlehorse._values.passing.entrances import FROM_OWN_STEP
from littlehorse.durable.format.nodes import NodeKind
from littlehorse.model import Node, TaskDef, VariableAssignment, VariableValue, VarNameAndVal


@dataclass(eq=False, slots=True)
class OpenCall:
    """An operation that has begun."""

    step: BranchStep
    kind: NodeKind
    target: str
    """The name of its task, workflow, event or form; empty for a timer."""
    node: Node
    """The arguments of the step."""
    is_stopping: bool = False
    """Whether the workflow has cancelled it, and waits for its end."""

    @property
    def due_ms(self) -> int:
        """The time at which a timer expires."""
        return self.node.sleep.timestamp.literal_value.int


def is_masked(argument: VariableAssignment) -> bool:
    """Returns whether an argument in a step has a mask around its value."""
    return argument.HasField("format_string")


def value_of(argument: VariableAssignment) -> VariableValue:
    """Returns the value of an argument in a step."""
    return (argument.format_string.args[0] if is_masked(argument) else argument).literal_value


def inputs_of(node: Node) -> list[ActivationVariable]:
    """Returns the inputs of the run that a step starts."""
    return [
        ActivationVariable(name=name, value=value_of(argument), is_masked=is_masked(argument))
        for name, argument in node.run_child_wf.inputs.items()
    ]


def own_inputs_of(node: Node, validated: Collection[str]) -> list[ActivationVariable]:
    """Like `inputs_of`, but keeps the worker from validating these inputs again, as the server does (03/E-8050)."""
    inputs = inputs_of(node)
    for given in inputs:
        if given.name in validated and given.value.WhichOneof("value") and not is_omitted(given.value):
            with_line(given.value, as_sent_line([FROM_OWN_STEP]))
    return inputs


def joins(node: Node) -> bool:
    """Returns whether a step accepts the run of its key whatever the inputs of that run are (03/E-7062)."""
    notes = notes_of(node.run_child_wf.child_id.literal_value)
    return bool(notes) and any(isinstance(note, dict) and "join" in note for note in decode_notes(notes))


def task_inputs_of(node: Node, task_def: TaskDef) -> list[VarNameAndVal]:
    """Returns the inputs of the task of a step, with its argument binding (04/E-3300)."""
    arguments = node.task.variables[:]
    argument_binding = arguments.pop().format_string.args[0] if arguments and is_binding(arguments[-1]) else None
    inputs = [
        VarNameAndVal(
            var_name=declared.name, value=value_of(argument), masked=declared.type_def.masked or is_masked(argument)
        )
        for declared, argument in zip(task_def.input_vars, arguments, strict=False)
    ]
    if argument_binding is not None:
        inputs.append(
            VarNameAndVal(var_name=BINDING_INPUT, value=value_of(argument_binding), masked=is_masked(argument_binding))
        )
    # Like the server, add an empty argument binding if the call has omitted an argument.
    elif any(is_omitted(given.value) for given in inputs):
        inputs.append(VarNameAndVal(var_name=BINDING_INPUT))
    return inputs
