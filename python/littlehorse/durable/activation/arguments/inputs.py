"""Rebuilds the call of the workflow function from the inputs of its run, as the caller wrote it (03/E-3310).

*Call rules* (`CallRules`) say what a caller must know beyond the inputs, such as which defaults a worker fills in. The
inputs may then include an argument binding, and markers for omitted arguments. The run's notes list the omitted
parameters under "omitted" until the function is called, and those that got a worker's default under "defaults".
"""

from __future__ import annotations

import copy
import inspect
from inspect import Parameter

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationVariable
from littlehorse._definitions.calls import (
    BINDING_ANNOTATION,
    BINDING_INPUT,
    OMITTED,
    Arguments,
    checked_binding,
    has_arguments,
    is_omitted,
    null_selects_default,
)
from littlehorse._values.passing.differences import differences
from littlehorse._values.passing.entrances import is_from_own_step
from littlehorse.durable.activation.boundaries import converting, read_value
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.machine.tracking import mark_changed
from littlehorse.worker.compatibility.written_calls import written_call

_IS_ENTRANCE = "call-enters"
"""Among the inputs, it says that the arguments in the binding have yet to pass their validators."""


def take_call_input(state: RunState, masks: Masks, written: ActivationVariable) -> bool:
    """Records an input that is an argument binding or an omitted argument, and returns True.

    Returns False for an ordinary variable, which the caller must bind itself. Raises Fault.
    """
    inputs = state.loop.inputs
    # `inputs` is None once the workflow function has been called.
    if written.name == BINDING_INPUT:
        if inputs is not None:
            argument_binding = read_value(
                written.value, BINDING_ANNOTATION, "the argument binding of the call", written.is_masked
            )
            mark_changed(inputs)[BINDING_INPUT] = argument_binding
            if state.program.plan.validated and not is_from_own_step(written.value):
                inputs[_IS_ENTRANCE] = True
            if written.is_masked and has_arguments(argument_binding):
                masks.on_unknown_call_site()
        return True
    name = state.program.plan.variables[written.name].name
    if not is_omitted(written.value):
        if name in state.notes.get("omitted", ()):
            state.notes["omitted"].remove(name)
        return False
    if written.is_masked:
        masks.on_variable(name, None)
    if inputs is not None:
        state.notes.setdefault("omitted", []).append(name)
    return True


def workflow_arguments(state: RunState, masks: Masks, inputs: dict[str, object]) -> Arguments:
    """Returns the arguments for the workflow function of a version that has call rules. Raises Fault.

    It removes the argument binding and the omitted arguments from `inputs`, because the caller copies the remaining
    inputs into the function's variables.
    """
    program = state.program
    rules = program.plan.own_rules
    parameters = list(program.signature.stored_signature().parameters.values())
    omitted = state.notes.pop("omitted", [])
    values = []
    for parameter in parameters:
        # Clients in other languages send a null for an input that they leave out.
        if parameter.name in omitted or (inputs.get(parameter.name) is None and null_selects_default(parameter)):
            inputs.pop(parameter.name, None)
            values.append(_omitted_value(state, masks, parameter))
        else:
            values.append(inputs.get(parameter.name))
    with converting("Invalid input", masks.has_sources):
        argument_binding = checked_binding(inputs.pop(BINDING_INPUT, None))
        if rules.needs_binding:
            argument_binding.setdefault("positional", rules.positions)
        validated = list(program.plan.validated.values()) if inputs.pop(_IS_ENTRANCE, False) else []
        return written_call(program.main, parameters, values, argument_binding, validated)


def _omitted_value(state: RunState, masks: Masks, parameter: Parameter) -> object:
    """Returns the value for an omitted argument: OMITTED, or a copy of a mutable default, which runs must not share."""
    default = inspect.signature(state.program.main).parameters[parameter.name].default
    if parameter.name in state.program.plan.own_rules.worker_defaults:
        state.notes.setdefault("defaults", []).append(parameter.name)
    if parameter.name in state.program.facts["masked"]:
        masks.on_variable(parameter.name, default)
    is_copied = isinstance(default, list | dict | set) and not state.program.plan.own_rules.is_wrapped
    return copy.deepcopy(default) if is_copied else OMITTED


def has_worker_default(state: RunState, name: str, value: object) -> bool:
    """Returns whether a parameter still has the default that a worker has filled in, which may be a secret."""
    if name not in state.notes.get("defaults", ()):
        return False
    parameter = inspect.signature(state.program.main).parameters.get(name)
    return parameter is not None and not differences(value, parameter.default)
