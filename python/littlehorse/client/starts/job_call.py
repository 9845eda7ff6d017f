"""Converts the call of a task to the inputs and options of a job.

A *job* is a single task that a client starts without a workflow of its own. The task may be given as a decorated
function, a plain function or a name, so its parameters come from the function if this program has it, and otherwise
from the TaskDef. An *external* task is only declared in this program, and implemented by another one.

`JobCall.to_job` takes one of two routes. `_inputs` matches the arguments of an ordinary call to the inputs of the
TaskDef. `_inputs_with_binding` serves the functions whose calls have an argument binding (`_definitions/calls.py`).
Both convert each argument with `_input`. Here, a *parameter* belongs to the Python function, and `declared` or
`variable` is the corresponding input of the TaskDef, which may be older than the function.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from functools import partial
from inspect import Parameter, Signature
from typing import Any, NamedTuple, Protocol

from littlehorse._definitions.calls import BINDING_INPUT, PLAIN_CALLS, USUAL_BINDING, Arguments, CallRules, as_omitted
from littlehorse._text.definition_names import definition_name
from littlehorse._values.converter.json_schema import Schema
from littlehorse._values.converter.type_hints import has_type, value_writer
from littlehorse._values.notes.annotations import accepts_anything, has_aliases, is_passable
from littlehorse._values.notes.files import contains_bytes
from littlehorse._values.notes.format import Kind, notes_of, with_notes
from littlehorse._values.passing.booleans import written_with_numbers
from littlehorse._values.passing.external_times import send_with_zones
from littlehorse._values.passing.passage import is_checked
from littlehorse._values.passing.sending import send_to_other_program
from littlehorse._values.readers.json_text import reason_text
from littlehorse._values.readers.schema_values import unambiguous_input
from littlehorse._values.schemas import function_schemas
from littlehorse._values.schemas.own_classes import annotation_of_records, sent_by_python
from littlehorse.client.errors import InvalidRequest
from littlehorse.client.other_versions import records_schema, records_schema_of_values
from littlehorse.client.starts.workflow_call import checked_input, inputs_with_binding, require_valid
from littlehorse.client.values import by_annotation, to_request_value
from littlehorse.durable.analysis.objects import is_mock
from littlehorse.durable.definitions import TaskDefinition
from littlehorse.durable.deploying.job_workflow import TIMEOUT_SECONDS_DEFAULT, Job
from littlehorse.durable.discovery import task_below
from littlehorse.durable.mocks.replacements import task_behind, task_behind_fake
from littlehorse.durable.options import attempt_options, whole_seconds
from littlehorse.exceptions import SerdeException
from littlehorse.lh_struct import is_lh_struct
from littlehorse.model import TaskDef, VariableDef, VariableType, VariableValue
from littlehorse.worker.task_arguments import in_order_of, misplaced_parameters, missing_masks
from littlehorse.worker.task_definition import (
    default_name,
    implementation_of,
    input_name,
    known_task,
    stored_default,
    task_def_name,
    task_inputs,
    tasks_of_module,
)

Task = str | Callable[..., Any]
"""The name of a TaskDef, or the function that implements it."""


class PlainFunction(Protocol):
    """Any callable without a decorator of `littlehorse.durable`.

    An overload that takes every callable would hide the mistakes in calls of decorated functions from type checkers. So
    this protocol requires `__sizeof__`: all objects have it, but decorated functions hide it from type checkers.
    """

    def __call__(self, *args: Any, **kwargs: Any) -> Any: ...

    def __sizeof__(self) -> int: ...


class _NotGiven:
    def __repr__(self) -> str:
        return "..."


NOT_GIVEN: Any = _NotGiven()
"""Default of an option of `run_task`. Any value, even None, may have been meant for a parameter of the task."""


_OPTIONS_BY_FIELD = {"retries": "retries", "timeout_seconds": "timeout", "exponential_backoff": "backoff"}
"""The options of `with_options`, by the fields of a TASK node that they set."""


class _Signature(NamedTuple):
    function: Callable[..., Any]
    parameters: list[Parameter]
    records_schema: str


_signatures: dict[str, _Signature] = {}
"""The function that was last used for each TaskDef."""


def _signature_of(function: Callable[..., Any], task_def_name: str) -> _Signature:
    """Returns the parameters for the inputs. They are cached: resolving annotations takes as long as a call."""
    known = _signatures.get(task_def_name)
    if known is None or known.function != function:
        parameters = [parameter for parameter, _ in task_inputs(function)]
        known = _signatures[task_def_name] = _Signature(function, parameters, records_schema(parameters))
    return known


@by_annotation
def _result_schema_of(signature: Signature) -> str:
    schema = function_schemas(signature)["result"]
    return json.dumps(schema, separators=(",", ":")) if schema else ""


def _declared_task(task: Task) -> Task:
    """Returns the task that a mock or a wrapper stands for.

    A wrapper that is itself registered or listed in `TASKS` is a task of its own, and is returned unchanged.
    """
    if is_mock(task) or task_behind_fake(task):  # its test server's workers execute the replacement
        return task_behind(task) or task
    if isinstance(task, str | TaskDefinition) or (below := task_below(task)) is None:
        return task
    known = known_task(default_name(task))
    is_listed = task in tasks_of_module(task).values() or (known is not None and known.function is task)
    return task if is_listed else below


@dataclass(slots=True)
class JobCall:
    """A call of `run_task` or of a `JobStarter`. With `shares_keywords`, an option may have been meant as an input."""

    task: Task
    positional: Sequence[Any]
    named: Mapping[str, Any]
    options: Mapping[str, Any]
    shares_keywords: bool
    name: str = field(init=False)
    """Name of the TaskDef."""
    rules_by_name: CallRules = PLAIN_CALLS
    """The call rules that the server has stored for the task. They apply unless this program has the decorated task."""
    is_deployed: bool = False
    """Whether a deployment has stored the options of the task. Those in this program may then be outdated."""
    input_schema: Schema = field(default_factory=dict)
    """The stored schema of the inputs, for the arguments whose annotations this program does not know."""
    input_names: tuple[str, ...] = ()
    """The names of the inputs of the TaskDef."""

    def __post_init__(self) -> None:
        self.task = _declared_task(self.task)
        if isinstance(self.task, str):
            self.task = definition_name(self.task)
        self.name = self.task if isinstance(self.task, str) else task_def_name(self.task, tasks_of_module(self.task))

    @property
    def function(self) -> Callable[..., Any] | None:
        """The function of the task, if this program has it."""
        if callable(self.task):
            return implementation_of(self.task)
        known = known_task(self.task)
        return None if known is None else known.function

    @property
    def result_type(self) -> Any:
        """The annotation by which the result is read; plain Python values for a task without a decorator."""
        return self.task.result_type if isinstance(self.task, TaskDefinition) else Any

    @property
    def call_rules(self) -> CallRules:
        """The rules by which the arguments become inputs; see `_definitions/calls.py`."""
        definition = self._definition()
        return self.rules_by_name if definition is None or definition.is_external else definition.call_rules

    @property
    def needs_stored_rules(self) -> bool:
        """Whether only the server knows how the call must travel."""
        definition = self._definition()
        return definition is None or definition.is_external

    def records_schema(self) -> str:
        """Returns the schema by which the arguments are written, as JSON; empty if they have no records (09/E-1396)."""
        if (function := self.function) is not None:
            return _signature_of(function, self.name).records_schema
        return records_schema_of_values({**dict(zip(self.input_names, self.positional, strict=False)), **self.named})

    def result_schema(self) -> str:
        """Returns the schema that this program declares for the result of an external task; otherwise nothing."""
        definition = self._definition()
        if definition is None or not definition.is_external:
            return ""
        return _result_schema_of(definition.signature)

    def exceeds(self, task_def: TaskDef) -> bool:
        """Returns whether the call has a value for a parameter that the function has, but the TaskDef does not."""
        added = [parameter.name for parameter in self._parameters()[len(task_def.input_vars) :]]
        has_more = len(self.positional) > len(task_def.input_vars)
        is_option_input = self.shares_keywords and "timeout" in self.options and "timeout" in added
        return bool(added) and (has_more or is_option_input or not self.named.keys().isdisjoint(added))

    def to_job(self, task_def: TaskDef) -> Job:
        """Returns the job with its inputs, each in its declared type.

        Raises TypeError as a call of the function would, ValueError for an invalid option, and InvalidRequest for a
        value that cannot be sent.
        """
        if isinstance(self.task, TaskDefinition) and self.task.is_external:
            ordered = in_order_of(task_def, self._parameters()[: len(task_def.input_vars)])
            for text in misplaced_parameters(list(map(input_name, ordered)), task_def):
                raise TypeError(f"The declaration of {self.name} differs from its TaskDef: {text}")
            if refusal := missing_masks(self.name, (it.name for it in ordered), self.task.options.masked, task_def):
                raise TypeError(refusal)
        rules = self.call_rules
        inputs, options = (
            self._inputs_with_binding(task_def, rules) if rules.needs_binding else self._inputs(task_def, rules)
        )
        options.pop("key", None)  # it determines the id of the run only
        job = _job(inputs, self._own_options(), **options)
        return replace(job, masks_binding=True) if rules.is_masked else job

    def _own_options(self) -> Job:
        """Returns the options that the job takes from the task object in this program (09/E-4233).

        Once the task is deployed, the server's options apply, because this program may be outdated. Only those that
        were set with `with_options`, or in the declaration of another application's task, still override them.
        """
        task = self.task
        if not isinstance(task, TaskDefinition):
            return Job({})
        given = {"retries", "timeout", "backoff"}
        if self.is_deployed and not task.is_external:
            given = {option for field, option in _OPTIONS_BY_FIELD.items() if field in task.overrides}
        elif self.is_deployed and task.application:
            given &= task.given_options
        return Job(
            {},
            retries=task.options.retries if "retries" in given else None,
            timeout_seconds=task.options.timeout_seconds or TIMEOUT_SECONDS_DEFAULT if "timeout" in given else None,
            backoff=task.options.backoff if "backoff" in given else None,
            attempt_options=attempt_options(task.overrides),
        )

    def _inputs_with_binding(
        self, task_def: TaskDef, rules: CallRules
    ) -> tuple[dict[str, VariableValue], dict[str, Any]]:
        """Returns the inputs with the argument binding, and the options."""
        declared = task_def.input_vars
        own = self._parameters()[: len(declared)]
        parameters = own or list(map(_parameter_for, declared))
        ordered = in_order_of(task_def, own) or parameters
        variables = {parameter.name: variable for parameter, variable in zip(ordered, declared, strict=False)}
        rules = replace(rules, positions=min(rules.positions, len(parameters)))
        definition = self._definition()
        known = [*definition.__signature__.parameters] if definition else [*variables]
        named, options = self._separate_keywords(known[min(len(self.positional), rules.positions) :])

        def write(parameter: Parameter, value: object) -> VariableValue:
            return self._input(value, parameter if own else None, variables[parameter.name])

        given, argument_binding = inputs_with_binding(
            definition, rules, parameters, Arguments(self.positional, named), write
        )
        inputs = {variables[name].name: value for name, value in given.items()}
        for parameter in (parameter for parameter in parameters if parameter.name not in given):
            variable = variables[parameter.name]
            if own or parameter.default is Parameter.empty:
                inputs[variable.name] = self._omitted(parameter, variable, rules)
            elif (
                argument_binding != USUAL_BINDING
            ):  # it may have this argument, which the server's default would replace
                inputs[variable.name] = as_omitted(variable.default_value)
        return inputs | {BINDING_INPUT: argument_binding}, options

    def _omitted(self, parameter: Parameter, declared: VariableDef, rules: CallRules) -> VariableValue:
        """Returns the input for an argument that the call lacks."""
        if rules.marks_omission(parameter.name):
            return as_omitted(stored_default(parameter, declared.type_def, rules))
        return self._input(parameter.default, parameter, declared)

    def _inputs(self, task_def: TaskDef, rules: CallRules) -> tuple[dict[str, VariableValue], dict[str, Any]]:
        """Returns the inputs and the options. The server fills in the inputs of which the function has no default."""
        name, declared, parameters = self.name, task_def.input_vars, self._parameters()
        if len(self.positional) > len(declared):
            raise TypeError(f"{name} takes {len(declared)} inputs, not {len(self.positional)}")
        all_keywords = [each.name for each in parameters] + [each.name for each in declared[len(parameters) :]]
        named, options = self._separate_keywords(all_keywords[len(self.positional) :])
        keywords = all_keywords[: len(declared)]
        if unknown := sorted(named.keys() - set(keywords)):
            is_option = not {"expires", "delay", "if_open", "if_ended", "request_id"}.isdisjoint(unknown)
            hint = ". Give options to client.task(task, ...), and inputs to its result" if is_option else ""
            raise TypeError(f"{name} has no input {', '.join(unknown)}; it has {', '.join(keywords) or 'none'}{hint}")
        given = dict(zip(keywords, self.positional, strict=False))
        if twice := sorted(given.keys() & named.keys()):
            raise TypeError(f"{name} got several values for its input {', '.join(twice)}")
        keywords[: len(parameters)] = [each.name for each in in_order_of(task_def, parameters[: len(declared)])]
        values = {each.name: each.default for each in parameters if each.default is not Parameter.empty} | given | named
        by_keyword = dict(zip(keywords, declared, strict=True))
        if missing := [it for it in keywords if it not in values and not by_keyword[it].HasField("default_value")]:
            raise TypeError(f"{name} needs its input {', '.join(missing)}")
        keywords = [keyword for keyword in keywords if keyword in values]
        by_name = {parameter.name: parameter for parameter in parameters}
        inputs = {}
        for keyword in keywords:
            variable = by_keyword[keyword]
            if keyword in given or keyword in named:
                inputs[variable.name] = self._input(values[keyword], by_name.get(keyword), variable)
            else:
                inputs[variable.name] = self._omitted(by_name[keyword], variable, rules)
        return inputs, options

    def _input(self, value: Any, parameter: Parameter | None, declared: VariableDef) -> VariableValue:
        """Converts an argument. Raises InvalidRequest.

        The more this program knows about the task, the more is checked. The cases are, in this order:

        1. Without an annotation, the schema that the server has stored helps to convert the value. A task without a
           schema may be written in any language, so it gets aliases and base64.
        2. A ready VariableValue, the argument of an external task, and a value whose annotation accepts anything are
           only converted to the declared type.
        3. A function without `@task` gets only JSON, so a value that needs type notes is refused.
        4. The argument of a decorated task is checked against its annotation, and keeps its type notes.
        """
        annotation = Any if parameter is None else parameter.annotation
        definition = self._definition()
        is_external = definition is not None and definition.is_external
        if annotation is Any and not isinstance(value, VariableValue):
            if not self.is_deployed and (records := _records_for_other_language(value)):
                return _to_value(value, records, declared, is_external=True)
            written = unambiguous_input(_to_value(value, annotation, declared), declared.name, self.input_schema)
            return sent_by_python(written, value, has_schema=False) if self.is_deployed else written
        if is_external:
            return _to_value(value, annotation, declared, is_external=True)
        if parameter is None or isinstance(value, VariableValue) or accepts_anything(annotation):
            return _to_value(value, annotation, declared)
        if definition is None:
            if is_checked(annotation):
                _require_no_notes(checked_input(_in_utc(value), annotation, parameter.name), parameter.name)
                require_valid(_in_utc(value), parameter)
            return _to_value(value, annotation, declared)
        written = checked_input(value, annotation, parameter.name)
        require_valid(value, parameter)
        if has_type(written, declared.type_def):
            return written
        return with_notes(_to_value(value, annotation, declared), notes_of(written))  # the TaskDef is an earlier one

    def _definition(self) -> TaskDefinition[..., Any] | None:
        """Returns the decorated task, also if it is given by its name and this program executes it."""
        found = getattr(self.function, "definition", None) if isinstance(self.task, str) else self.task
        return found if isinstance(found, TaskDefinition) else None

    def _parameters(self) -> list[Parameter]:
        function = self.function
        return [] if function is None else _signature_of(function, self.name).parameters

    def _separate_keywords(self, open_parameters: list[str]) -> tuple[dict[str, Any], dict[str, Any]]:
        """Returns the named inputs and the options. Raises TypeError for a keyword that may be both.

        `open_parameters` are the parameters that have not been filled by position.
        """
        named, options = dict(self.named), dict(self.options)
        if not self.shares_keywords:
            return named, options
        if "timeout" in options and "timeout" in open_parameters:  # released programs pass this input by name
            named["timeout"] = options.pop("timeout")
        for keyword in options:
            if keyword in open_parameters:
                raise TypeError(
                    f"{keyword} is both a parameter of {self.name} and an option of run_task. Write "
                    f"client.task(task)(..., {keyword}=...) for the parameter, or "
                    f"client.task(task, {keyword}=...)(...) for the option"
                )
        return named, options


def _records_for_other_language(value: object) -> Any:
    """Returns the annotation of a value whose aliases or files a task in another language needs; otherwise None."""
    records = annotation_of_records(value)
    if records is None or not is_passable(records) or is_lh_struct(type(value)):
        return None
    return records if has_aliases(records) or (not is_checked(records) and contains_bytes(value)) else None


def _parameter_for(variable: VariableDef) -> Parameter:
    """Describes an input of a task whose function is unknown."""
    default = variable.default_value if variable.HasField("default_value") else Parameter.empty
    return Parameter(
        variable.name.replace("-", "_"), Parameter.POSITIONAL_OR_KEYWORD, default=default, annotation=VariableValue
    )


def _job(
    inputs: dict[str, VariableValue],
    own: Job,
    retries: int | None = None,
    timeout: float | timedelta | None = None,
    delay: float | timedelta = 0,
    expires: float | timedelta | None = None,
) -> Job:
    """Returns the job. The options of the call take precedence over the task's `own`."""
    return Job(
        inputs,
        own.retries if retries is None else retries,
        own.timeout_seconds if timeout is None else whole_seconds(timeout, "timeout"),
        whole_seconds(delay, "delay"),
        own.backoff,
        None if expires is None else whole_seconds(expires, "expiry"),
        attempt_options=own.attempt_options,
    )


def _require_no_notes(written: VariableValue, name: str) -> None:
    if notes_of(written)[:1] in (Kind.REQUIRED.value, Kind.SECRET.value):
        raise InvalidRequest(f"{name} would arrive changed, because its function gets only JSON: give that @task")


def _in_utc(value: Any) -> Any:
    """Returns a value with its times outside records in UTC. A plain function takes those of any zone as instants."""
    if type(value) in (list, tuple, set, frozenset):
        return type(value)(map(_in_utc, value))
    if type(value) is dict:
        return {_in_utc(key): _in_utc(item) for key, item in value.items()}
    return value.astimezone(UTC) if isinstance(value, datetime) and value.tzinfo else value


def _to_value(value: Any, annotation: Any, input: VariableDef, is_external: bool = False) -> VariableValue:
    """Converts an argument as a workflow converts a constant. The annotation is Any without a function."""
    declared = input.type_def
    # Otherwise the run would keep an INT, whereas the function declares a float.
    if type(value) is int and declared.HasField("primitive_type") and declared.primitive_type == VariableType.DOUBLE:
        value = float(value)
    if annotation is Any or isinstance(value, VariableValue):
        return to_request_value(value, input.name, declared)
    write = value_writer(annotation, declared)
    if is_passable(annotation) and (is_external or has_aliases(annotation) or not is_checked(annotation)):
        send = send_with_zones if is_external else send_to_other_program
        write = partial(send, annotation=annotation, declared=declared)
    try:
        return written_with_numbers(write, value, annotation)
    except (SerdeException, ValueError, TypeError) as error:
        raise InvalidRequest(f"{input.name} cannot be sent: {reason_text(error, value)}") from error
