"""Converts the arguments and results that leave and enter a run, by their annotations. Nothing else does."""

from __future__ import annotations

import contextvars
import functools
import inspect
import json
import math
import typing
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from types import CodeType, NoneType, TracebackType
from typing import Any, NamedTuple

from littlehorse.connection.admin.schedule_options_pb2 import ScheduledTime
from littlehorse.connection.admin.workflow_activation_pb2 import ActivationVariable, UserTaskPrefill
from littlehorse.definitions.spec_extensions import REPLY_PREFIX
from littlehorse.durable.activation.masks import MASK, Masks
from littlehorse.durable.activation.program import Program
from littlehorse.durable.machine.operations import (
    ASK,
    CHILD,
    DEADLINE,
    EMIT,
    HANDLE,
    RECEIVE,
    RENEW,
    REPLY,
    SEND,
    SLEEP,
    START,
    TASK,
    Call,
    Definition,
)
from littlehorse.durable.machine.scope import Fault, Request
from littlehorse.durable.state import tracebacks
from littlehorse.durable.values.assignments import argument, literal
from littlehorse.durable.values.assignments import call as server_call
from littlehorse.durable.values.failures import failure_of, failure_of_class
from littlehorse.durable.values.prefill import prefilled_results
from littlehorse.exceptions import SerdeException
from littlehorse.lh_struct import is_lh_struct
from littlehorse.model import TypeDefinition, UTActionTrigger, VariableAssignment, VariableValue
from littlehorse.model.wf_spec_pb2 import Node
from littlehorse.runs.fallback.messages import event_read_as
from littlehorse.text.keys import id_of_key
from littlehorse.text.run_ids import run_id_of
from littlehorse.utils import extract_value, to_variable_value
from littlehorse.values.converter import ValueMismatch, codec_for, json_text
from littlehorse.values.converter.codec import keeps_integers
from littlehorse.values.converter.json_values import to_json_value
from littlehorse.values.converter.reflection import field_annotations, members_of
from littlehorse.values.converter.type_hints import to_typed_value, type_definition, value_reader, value_writer
from littlehorse.values.converter.unions import WRAPPER, UnionCodec
from littlehorse.values.passing.annotations import plain_annotation
from littlehorse.values.passing.booleans import written_with_numbers
from littlehorse.values.passing.conditions import require_conditions
from littlehorse.values.passing.contents import form_name, read_data, recipient
from littlehorse.values.passing.losses import Unstorable
from littlehorse.values.passing.passage import Passage, is_checked
from littlehorse.values.readers.schema_values import screened
from littlehorse.values.schemas import schema_of
from littlehorse.worker.task_definition import input_name

UNREADABLE = "_lh_unreadable"
"""Attribute of an exception from reading an event or a result: the number of its operation (03/E-1352, E-1373)."""

_LAST_MILLISECOND = 253_402_300_799_000
"""The end of the year 9999, which stands for any later time."""

_CASES: dict[Any, type] = {"int": int, "str": str, "bool": bool}
"""The values of the contract that need no conversion for these annotations."""

_passage = functools.lru_cache(maxsize=4096)(Passage)
writer_of = functools.lru_cache(maxsize=4096)(lambda annotation: value_writer(annotation, type_definition(annotation)))
_reader = functools.lru_cache(maxsize=4096)(value_reader)


class _Converting(NamedTuple):
    """Ends the run for a value that cannot cross its border, since Python would not have raised anything."""

    what: str
    is_masked: bool

    def __enter__(self) -> None:
        pass

    def __exit__(self, cls: object, error: BaseException | None, traceback: object) -> None:
        if not isinstance(error, Exception):  # a validator may raise any
            return
        if self.is_masked:
            raise Fault(f"{self.what}: {MASK}") from None
        reason = (
            str(error) if isinstance(error, (SerdeException, TypeError, ValueError, RecursionError)) else repr(error)
        )
        reason = reason.removeprefix(f"{self.what.rpartition(' is ')[2]}: ")  # "not a valid Order"
        raise Fault(str(error) if isinstance(error, Unstorable) else f"{self.what}: {reason}") from error


def json_data(value: VariableValue) -> Any:
    """Returns a value of the contract as JSON data."""
    is_time = value.HasField("utc_timestamp")
    return to_json_value(value.utc_timestamp.ToDatetime(UTC) if is_time else extract_value(value))


def json_value(data: Any) -> VariableValue:
    """Returns any value in its JSON form, as a value of the contract. Raises TypeError or ValueError."""
    if type(data) not in (NoneType, bool, int, float, str):
        text = json_text(data)
        if text[0] in "[{":
            return VariableValue(json_arr=text) if text[0] == "[" else VariableValue(json_obj=text)
        data = json.loads(text)
    return to_variable_value(data)


def read_value(value: VariableValue, annotation: Any, what: str, is_masked: bool = False) -> Any:
    """Returns an input or a result as a value of its annotation. Raises Fault."""
    if annotation in (None, NoneType):
        return None
    if (case := value.WhichOneof("value")) in _CASES and _CASES[case] is annotation:
        return getattr(value, case)
    if case == "int" and float in members_of(annotation):  # the result of a child keeps its class
        return value.int
    with _Converting(f"{what} is not a valid {getattr(annotation, '__name__', annotation)}", is_masked):
        context = contextvars.copy_context()
        context.run(keeps_integers.set, True)
        return context.run(codec_for(annotation).read if is_checked(annotation) else _reader(annotation), value)


def validate_inputs(variables: Iterable[ActivationVariable], parameters: Sequence[inspect.Parameter]) -> None:
    """Raises Fault for an input that a validator in the annotation of its parameter refuses."""
    for parameter in parameters:
        for each in (it for it in variables if it.name == input_name(parameter)):
            value = read_value(each.value, parameter.annotation, f"the input {parameter.name}", each.is_masked)
            with _Converting("Invalid input", each.is_masked):
                require_conditions(value, parameter)


def result_argument(value: Any, definition: Definition, is_masked: bool) -> VariableAssignment:
    """Returns the result of a run, which has no declared type. Raises Fault."""
    annotation, what = definition.result, f"the result of {definition.__name__}"
    if value is None:
        return argument(VariableValue(), is_masked)
    if annotation in (None, NoneType):
        raise Fault(f"{what} is declared as None, but is a {type(value).__qualname__}: change the annotation")
    with _Converting(f"{what} cannot be stored", is_masked):
        _passage(annotation, what).check_json(value)
        codec = codec_for(annotation)
        data = {WRAPPER: value} if isinstance(codec, UnionCodec) and not codec.stands_alone else value
        is_native = isinstance(data, bytes) or (codec.definition.HasField("struct_def_id") and is_lh_struct(data))
        return argument(to_typed_value(data, TypeDefinition()) if is_native else json_value(data), is_masked)


@functools.lru_cache(maxsize=4096)
def signature_of(definition: Definition) -> inspect.Signature:
    """Returns the signature that the arguments of a call are bound to."""
    kinds: Any = type(inspect.Parameter.KEYWORD_ONLY)
    parameters = (
        inspect.Parameter(name, kinds(kind), default=default[0] if default else inspect.Parameter.empty)
        for name, kind, _, _, *default in definition.parameters
    )
    return inspect.Signature(list(parameters))


@functools.lru_cache(maxsize=4096)
def _has_keywords(definition: Definition) -> bool:
    return any(kind > inspect.Parameter.POSITIONAL_OR_KEYWORD for _, kind, *_ in definition.parameters)


@functools.lru_cache(maxsize=4096)
def _task_node(definition: Definition) -> bytes:
    """Returns the serialized node with the options of a task."""
    return Node(task={"retries": -1, **dict(definition.options)}).SerializeToString()


def _text(value: Any, what: str) -> VariableValue:
    if not isinstance(value, str):
        raise TypeError(f"{what} is a str, not {type(value).__name__}: put str() around it")
    return VariableValue(str=str.__str__(value))


def user_task_node(texts: dict[str, Any], delay: Any) -> Node:
    """Returns the node for the options of `ask`: its texts as assignments, and `reassign_after`. Raises ValueError."""
    group, successor = texts.get("group"), texts.get("reassign_to")
    task = Node(user_task={"user_id": texts.get("user"), "user_group": group, "notes": texts.get("notes")})
    if delay is None and successor is None:
        return task
    if not isinstance(delay, int) or (successor is None and group is None):
        raise ValueError("reassign_after is a number of seconds, and needs a new owner: pass reassign_to, or a group")
    hook = UTActionTrigger.UTHook.ON_TASK_ASSIGNED if successor is None else UTActionTrigger.UTHook.ON_ARRIVAL
    owner = {"user_id": successor, "user_group": group}
    task.user_task.actions.add(delay_seconds=literal(VariableValue(int=delay)), hook=hook, reassign=owner)
    return task


def _at_fields(error: BaseException | None, form: Any) -> str:
    """Returns words for the fields of a form that Pydantic has refused. Its messages may quote their values."""
    while error is not None and not callable(getattr(error, "errors", None)):
        error = error.__cause__
    places = {place for each in getattr(error, "errors", list)() for place in each["loc"][:1]}
    names = [name for name in field_annotations(form) if name in places]
    return f" at {', '.join(names)}" if names else ""


def _addressed(address: VariableValue, content: VariableValue, is_id: bool = False) -> Node:
    return Node(throw_event={"content": server_call("to-id" if is_id else "to", literal(address), literal(content))})


def _reply(masks: Masks, kind: str = "", value: Any = None) -> VariableValue:
    """Returns the reply with a result, with an exception, or with neither. A result that is no data is an exception."""
    if kind == "failure" and masks.hides_error(value):
        return json_value({kind: failure_of_class(type(value), MASK)})
    try:
        return json_value({kind: failure_of(value) if kind == "failure" else value} if kind else {})
    except (SerdeException, TypeError, ValueError, RecursionError) as error:
        return _reply(masks, "failure", TypeError(f"The reply cannot be sent: {error}"))


class Borders:
    """The `Host` of the machine for one activation."""

    def __init__(self, program: Program, masks: Masks) -> None:
        self._program, self.masks = program, masks
        self.run_id = self.key = ""
        self.scheduled: ScheduledTime | None = None
        self.received: list[tuple[int, Any]] = []
        """The operations that have received events in this activation, with the contents."""
        self.masked_answers: list[Any] = []
        """The masked answers that have arrived in this activation."""
        self.has_unreadable_event = False
        self._unchecked_events = program.facts.get("unchecked_events", ())
        self.uses_context = bool(program.facts["uses_context"])

    def node_of(self, kind: str, target: str | None, place: int | None) -> str:
        """Returns the node of a place; for a call without one, a node of the same kind and target."""
        nodes = _node_index(self._program)
        found = nodes.get((kind, target, place)) or nodes.get((kind, target, None)) or nodes.get((kind, target, -1))
        if found is None:
            raise Fault(
                f"The deployment could not see that this workflow uses {target}: name it in the workflow's code"
            )
        return found

    def request(self, call: Call) -> Request:
        """Converts the arguments of a call. Raises what the call raises for wrong ones, and Fault."""
        target, given = call.target, call.args or ()
        name = target.name if isinstance(target, Definition) else form_name(target) if call.kind == ASK else target
        node = self.node_of(call.kind, name, call.place)
        if call.kind == TASK:
            arguments = Node.FromString(_task_node(target))
            for _, value, is_masked in self._inputs(call, node):
                if is_masked:
                    arguments.task.variables.append(argument(value, is_masked))
                else:  # a constructor or `append` would serialize and parse the value
                    arguments.task.variables.add().literal_value.CopyFrom(value)
        elif call.kind in (CHILD, START, RENEW):
            key = dict(target.options).get("key")
            inputs = {name: argument(value, is_masked) for name, value, is_masked in self._inputs(call, node)}
            arguments = Node(run_child_wf={"inputs": inputs, "child_id": key and literal(VariableValue(str=key))})
        elif call.kind == REPLY:
            arguments = _addressed(
                VariableValue(str=REPLY_PREFIX + id_of_key(given[0])), _reply(self.masks, *given[1:])
            )
        elif call.kind in (SLEEP, DEADLINE):
            due = math.ceil(min(given[0] * 1000, _LAST_MILLISECOND))
            arguments = Node(sleep={"timestamp": literal(VariableValue(int=max(due, 0)))})
        elif call.kind == RECEIVE and given[0] is not None:
            key = argument(_text(given[0], "the key of an event"), self.masks.hides_argument(node, "key", given[0]))
            arguments = Node(external_event={"correlation_key": key})
        elif call.kind in (RECEIVE, HANDLE):
            arguments = Node(external_event={})
        elif call.kind in (EMIT, SEND):
            is_masked = self.masks.hides_argument(node, "content", given[0])
            with _Converting(f"the event {name} cannot be stored", is_masked):
                is_native = isinstance(given[0], (bytes, datetime))
                write = functools.partial(to_typed_value, definition=TypeDefinition()) if is_native else json_value
                content = written_with_numbers(write, given[0]) if call.kind == SEND else write(given[0])
            arguments = Node(throw_event={"content": argument(content, is_masked)})
            if call.kind == SEND:
                id, text = recipient(*given[1:])
                address = VariableValue(str=text, wf_run_id=None if id is None else run_id_of(id))
                arguments = _addressed(address, content, is_id=given[1] is not None)
        else:
            if any(given[5] is each for each in self.masked_answers):  # another user may get the new task
                prefill = UserTaskPrefill(is_masked=True)
            else:
                prefill = UserTaskPrefill(results=prefilled_results(target, given[5]))
                prefill.is_masked = bool(prefill.results) and self.masks.hides_argument(node, "prefill", given[5])
            return Request(node, self._user_task(node, *given[:5]).SerializeToString() + prefill.SerializeToString())
        return Request(node, arguments.SerializeToString())

    def _inputs(self, call: Call, node: str) -> list[tuple[str, VariableValue, bool]]:
        """Returns the name and the value of each input, and whether it is masked."""
        definition: Definition = call.target
        values: Any = call.args
        if call.kwargs or len(values) != len(definition.parameters) or _has_keywords(definition):
            try:
                bound = signature_of(definition).bind(*values, **call.kwargs or {})
            except TypeError as error:
                raise TypeError(f"{definition.__name__}() {error}") from None
            bound.apply_defaults()
            values = bound.arguments.values()
        inputs, is_external = [], definition.kind == TASK and definition.name in self._program.facts["external"]
        for (name, _, stored, annotation, *_), value in zip(definition.parameters, values, strict=True):
            what = f"the parameter {name} of {definition.__name__}"
            is_masked = self.masks.hides_argument(node, name, value)
            try:
                # Another program may read the contract's values in any way, so nothing counts as a loss.
                write = writer_of(annotation) if is_external else _passage(annotation, what).send
                inputs.append((stored, write(value), is_masked))
            except Exception:
                with _Converting(f"{what} cannot be stored", is_masked):
                    raise
        return inputs

    def _user_task(self, node: str, user: Any, group: Any, notes: Any, delay: Any, successor: Any) -> Node:
        given = {"user": user, "group": group, "notes": notes, "reassign_to": successor}
        texts = {
            name: argument(_text(value, name), self.masks.hides_argument(node, name, value))
            for name, value in given.items()
            if value is not None
        }
        return user_task_node(texts, delay)

    def read_content(self, content: Any, annotation: Any, what: str) -> Any:
        """Returns the JSON data of an event or a form as a value of a type. Raises SerdeException."""
        try:
            if annotation in (Any, object):
                return content
            value = read_data(content, annotation, what.capitalize())
            if self._unchecked_events and event_read_as(what) in self._unchecked_events:
                _require_fit(content, value, annotation, what)
            return value
        except Exception as error:  # the code of a class may raise anything
            if any(content is each for each in self.masked_answers):
                raise SerdeException(f"{what} was refused{_at_fields(error, annotation)}: {MASK}") from None
            if operations := [number for number, each in self.received if each is content]:
                vars(error)[UNREADABLE], self.has_unreadable_event = operations[-1], True
            raise

    def storable_annotation(self, annotation: Any) -> Any:
        """Returns an annotation without the metadata of `Annotated`, except for bounds that the server lacks."""
        return plain_annotation(annotation, {}, keeps_bounds=bool(self._unchecked_events))

    def parameter_annotations(self, function: Any) -> tuple[Any, ...]:
        """Returns the annotations of the parameters of a function; Any for one without."""
        hints = typing.get_type_hints(function) if getattr(function, "__annotations__", None) else {}
        if hints and self._unchecked_events:
            extras = typing.get_type_hints(function, include_extras=True)
            hints = {name: self.storable_annotation(each) for name, each in extras.items()}
        return tuple(hints.get(name, Any) for name in inspect.signature(function).parameters)

    def is_tracked(self, code: CodeType) -> bool:
        """Returns whether a function reports by itself which objects it reads."""
        return bool(self._program.function(code).get("is_tracked"))

    def traceback(self, code: CodeType, pc: int, inner: TracebackType | None) -> TracebackType | None:
        """Returns a traceback with an entry for the place at which a lowered function waits."""
        line = self._program.line(code, pc)
        is_shown = line is not None and not code.co_filename.startswith("<littlehorse")
        return tracebacks.extended((code.co_filename, line or 0, code.co_name), inner) if is_shown else inner


def _require_fit(content: Any, value: Any, annotation: Any, what: str) -> None:
    """Raises SerdeException for what a schema would have refused, although the converter reads it (03/E-1550)."""
    schema = schema_of(annotation)
    try:
        # Of the unknown fields, only those in another spelling remain.
        screened(screened(content, [schema], schema, drops_unknown=True), [schema], schema)
        require_conditions(value, inspect.Parameter("content", inspect.Parameter.KEYWORD_ONLY, annotation=annotation))
    except ValueMismatch as mismatch:
        raise SerdeException(f"{what} is not valid: {mismatch}") from mismatch


@functools.lru_cache(maxsize=256)
def _node_index(program: Program) -> dict[tuple[str, str | None, int | None], str]:
    """Returns the nodes by kind, target and place. The place -1 stands for any."""
    nodes = sorted(program.facts["nodes"].items())
    return {(node["kind"], node["target"], place): name for name, node in nodes for place in (-1, node["place"])}
