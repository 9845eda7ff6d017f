"""Converts the call of a decorated workflow to the inputs of a run."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache, partial
from inspect import Parameter, Signature
from typing import Any, NamedTuple

from littlehorse._definitions.calls import BINDING_ANNOTATION, BINDING_INPUT, Arguments, CallRules, as_omitted
from littlehorse._text.definition_names import definition_name
from littlehorse._values.compiled import converter_for
from littlehorse._values.compiled.checks import is_plain_json
from littlehorse._values.converter import ValueMismatch
from littlehorse._values.converter.type_hints import to_typed_value
from littlehorse._values.notes.annotations import full_codec_for, has_aliases
from littlehorse._values.passing.arguments import received
from littlehorse._values.passing.booleans import written_with_numbers
from littlehorse._values.passing.conditions import has_raw_validators, has_validators, validated_argument
from littlehorse._values.passing.sending import is_wrapped
from littlehorse._values.readers.json_text import reason_text
from littlehorse._values.schemas import schema_of
from littlehorse._values.schemas.own_classes import sent_by_python
from littlehorse.client.errors import InvalidRequest
from littlehorse.client.values import by_annotation, require_real_secrets
from littlehorse.durable.definitions import AnyDefinition, TaskDefinition, WorkflowDefinition
from littlehorse.exceptions import SerdeException
from littlehorse.model import TypeDefinition, VariableValue
from littlehorse.utils import to_variable_value
from littlehorse.worker.task_definition import input_name

AnyWorkflow = str | WorkflowDefinition[..., Any]
"""The name of a workflow, or its decorated function."""


def workflow_name(workflow: AnyWorkflow) -> str:
    """Returns the name of the WfSpec. Raises TypeError for a function without the decorator."""
    if isinstance(workflow, str):
        return definition_name(workflow)
    if not isinstance(workflow, WorkflowDefinition):
        raise TypeError(f"{workflow!r} is not a workflow: give the name of one, or a function with @workflow")
    if "join" in workflow.overrides:
        raise TypeError('join=True is for the calls of a workflow: a client passes if_open="join" and if_ended="join"')
    return workflow.name


def scheduled_workflow(target: AnyWorkflow | TaskDefinition[..., Any]) -> AnyWorkflow:
    """Returns the workflow of a schedule. Raises TypeError for options of a task that its jobs would not get."""
    if not isinstance(target, TaskDefinition):
        return target
    if target.overrides:
        raise TypeError(f"A schedule uses the options in the decorator of {target.name}: remove with_options")
    return f"task-{target.name}"


def refuse_unused_options(target: AnyWorkflow | TaskDefinition[..., Any]) -> None:
    """Raises TypeError for options of an external task, which its scheduled jobs would not get (09/E-4235)."""
    if not (isinstance(target, TaskDefinition) and target.is_external):
        return
    if unused := sorted(target.given_options & {"retries", "timeout", "backoff"}):
        raise TypeError(
            f"The scheduled jobs of the external task {target.name} would not get the {' and '.join(unused)} of its "
            "declaration: schedule a workflow that calls the task, or remove these options"
        )


class _PositionalInput(NamedTuple):
    name: str
    parameter: Parameter
    has_validator: bool


@lru_cache(256)
def _positional_inputs(workflow: WorkflowDefinition[..., Any]) -> list[_PositionalInput] | None:
    """Returns the inputs of a call that gives every argument by position; None if such a call needs more than that."""
    parameters = workflow.signature.parameters.values()
    # The greater kinds are `*args`, keyword-only parameters and `**kwargs`.
    if workflow.call_rules.needs_binding or any(each.kind > Parameter.POSITIONAL_OR_KEYWORD for each in parameters):
        return None
    return [_PositionalInput(input_name(each), each, has_validators(each.annotation)) for each in parameters]


def inputs_of_call(
    workflow: WorkflowDefinition[..., Any], positional: Sequence[Any], named: Mapping[str, Any]
) -> dict[str, VariableValue]:
    """Returns the inputs of a run, including the defaults that are not left to its worker.

    Raises TypeError as a call of the function would, and InvalidRequest for a value of another type.
    """
    inputs = {}
    planned = None if named else _positional_inputs(workflow)
    if planned is not None and len(planned) == len(positional):
        for (name, parameter, has_validator), value in zip(planned, positional, strict=True):
            inputs[name] = checked_input(value, parameter.annotation, parameter.name)
            if has_validator:
                require_valid(value, parameter)
        return inputs
    parameters = workflow.signature.parameters
    rules = workflow.call_rules
    if rules.needs_binding:
        call = Arguments(positional, named)
        given, inputs[BINDING_INPUT] = inputs_with_binding(
            workflow, rules, list(parameters.values()), call, _valid_input
        )
    else:
        bound = _bound(workflow.name, workflow.signature, positional, named)
        given = {name: _valid_input(parameters[name], value) for name, value in bound.items()}
    for name, parameter in parameters.items():
        if name in given:
            inputs[input_name(parameter)] = given[name]
        elif parameter.default is Parameter.empty:  # a decorator supplies it
            inputs[input_name(parameter)] = as_omitted()
        elif not rules.marks_omission(name):
            inputs[input_name(parameter)] = _valid_input(parameter, parameter.default)
    return inputs


def inputs_with_aliases(
    workflow: WorkflowDefinition[..., Any], positional: Sequence[Any], named: Mapping[str, Any]
) -> dict[str, VariableValue]:
    """Returns the inputs that have fields with aliases, as a workflow in another language reads them (09/E-5333)."""
    given = _bound(workflow.name, workflow.signature, positional, named)
    inputs = {}
    for name, parameter in workflow.signature.parameters.items():
        if has_aliases(parameter.annotation):
            write = converter_for(parameter.annotation).plain_writer()
            inputs[input_name(parameter)] = VariableValue.FromString(write(given.get(name, parameter.default)))
    return inputs


def inputs_with_binding(
    definition: AnyDefinition | None,
    rules: CallRules,
    parameters: Sequence[Parameter],
    call: Arguments,
    write: Callable[[Parameter, object], VariableValue],
) -> tuple[dict[str, VariableValue], VariableValue]:
    """Returns the inputs of a call by their parameters, and its argument binding. Raises as `inputs_of_call`."""
    if definition is not None:
        try:
            definition.check_call(*call)
        except TypeError as error:
            raise TypeError(f"{definition.name}: {error}") from None
    given, argument_binding = rules.split(parameters, call, write)
    return given, checked_input(argument_binding, BINDING_ANNOTATION, "An argument")


def _bound(name: str, signature: Signature, positional: Sequence[Any], named: Mapping[str, Any]) -> Mapping[str, Any]:
    try:
        return signature.bind(*positional, **named).arguments
    except TypeError as error:
        raise TypeError(f"{name}: {error}") from None


def _valid_input(parameter: Parameter, value: object) -> VariableValue:
    written = checked_input(value, parameter.annotation, parameter.name)
    require_valid(value, parameter)
    return written


def require_valid(value: Any, parameter: Parameter) -> None:
    """Raises InvalidRequest if a validator in the annotation refuses an argument. The server checks the rest."""
    try:
        # A validator of raw input expects the JSON, so only a worker can tell whether it accepts a value.
        if has_validators(parameter.annotation) and not has_raw_validators(parameter.annotation):
            validated_argument(received(value, parameter.annotation), parameter)
    except ValueMismatch as mismatch:
        raise InvalidRequest(f"Invalid value of {mismatch}") from mismatch


def checked_input(value: Any, annotation: Any, name: str) -> VariableValue:
    """Returns an argument of a decorated function. Raises InvalidRequest if it cannot be passed."""
    try:
        if type(value) is annotation and annotation in (str, int, bool):
            return to_variable_value(value)
        written = _writer_of(annotation)(value)
    except (SerdeException, ValueError, TypeError) as error:
        raise InvalidRequest(f"{name} cannot be sent: {reason_text(error, value)}") from error
    return require_real_secrets(written, name)


@by_annotation
def _writer_of(annotation: Any) -> Callable[[Any], VariableValue]:
    write = converter_for(annotation).argument_writer("the argument")
    write_value: Callable[[Any], VariableValue] = partial(
        written_with_numbers, lambda value: VariableValue.FromString(write(value)), annotation=annotation
    )
    if has_raw_validators(annotation) and not is_wrapped(codec := full_codec_for(annotation)):
        write_value = partial(_write_for_raw_validator, write_value, codec.definition)
    if "$defs" not in schema_of(annotation, has_defaults=False):
        return write_value

    def write_records(value: object) -> VariableValue:
        # A dict in place of a record may have a typo, which the server finds.
        is_data = type(value) is dict or (type(value) is list and dict in map(type, value))
        return sent_by_python(write_value(value), value, has_schema=False) if is_data else write_value(value)

    return write_records


def _write_for_raw_validator(
    write: Callable[[Any], VariableValue], declared: TypeDefinition, value: object
) -> VariableValue:
    """Sends plain data as it is, because only the validator can say whether it fits, as "1,000" may for a Decimal."""
    is_single = isinstance(value, (str, int, float))
    if is_single and declared.WhichOneof("defined_type") in ("inline_array_def", "inline_map_def"):
        wanted, given = "list" if declared.HasField("inline_array_def") else "dict", type(value).__name__
        raise TypeError(
            f"it is a {given}, but the server requires a {wanted} before any validator runs. Pass a {wanted}, or add "
            f"`| {given}` to the type inside its Annotated"
        )
    return to_typed_value(value, declared) if is_plain_json(value) else write(value)


def require_clear_options(workflow: WorkflowDefinition[..., Any], positional: Sequence[Any], has_inputs: bool) -> None:
    """Raises TypeError if a keyword of `start` may be meant for a parameter of the workflow, or has no meaning."""
    for name in list(workflow.signature.parameters)[len(positional) :]:
        if name in ("key", "inputs"):
            raise TypeError(
                f"{name} is both a parameter of {workflow.name} and an option of start. Pass it by position, or write "
                f"client.workflow(workflow)(..., {name}=...)"
            )
    if has_inputs:
        raise TypeError(f"Pass the inputs of {workflow.name} as in a call of the function, or start it by its name")
