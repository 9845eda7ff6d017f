"""Prepares once per version what all of its activations need, so that each of them only looks it up.

For `receipt = await charge(customer, total)`, the plan has the node `2-charge-TASK`, a writer for each of the two
arguments, a reader for the result, and the way in which `receipt` is shown as a Variable. Converters are compiled when
a run first gets to their call site.
"""

from __future__ import annotations

import functools
import inspect
from collections.abc import Mapping
from dataclasses import dataclass
from types import NoneType
from typing import Any

from littlehorse._connection.admin.retry_extensions_pb2 import CallExtension
from littlehorse._definitions.calls import BINDING_ANNOTATION, PLAIN_CALLS, CallRules
from littlehorse._values.compiled import Reader, Writer, converter_for
from littlehorse._values.compiled.converters import Converter
from littlehorse._values.passing.entrances import read_entering
from littlehorse._values.passing.saved_rows import may_have_rows
from littlehorse.durable.format.bundle import call_key
from littlehorse.durable.machine.operations import CHILD, HANDLE, RECEIVE, TASK, Definition
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.options import OPTIONS_OF_WORKER, attempt_options, require_own_worker
from littlehorse.model import TaskNode

_ANY_CALL_SITE = -1
"""Takes the place of a call site in the key of the fallback node for a kind and a target."""


@dataclass(frozen=True, slots=True)
class ArgumentPlan:
    """A parameter of a task or a child workflow."""

    name: str
    input_name: str
    """Its name in the TaskDef or the WfSpec."""
    description: str
    write: Writer


class CallPlan:
    """The calls of a task or a child workflow at one call site in the source."""

    def __init__(
        self, definition: Definition, node: str, is_external: bool, rules: CallRules, encodes_files: bool
    ) -> None:
        self._definition = definition
        self.node = node
        self.is_external = is_external
        self.rules = rules
        self.parameters = definition.parameters
        self.arguments = tuple(
            _argument_plan(definition, parameter, is_external, encodes_files) for parameter in self.parameters
        )
        self.is_positional = all(kind <= inspect.Parameter.POSITIONAL_OR_KEYWORD for _, kind, *_ in self.parameters)
        """Whether a call can give all arguments by position."""
        annotations = [annotation for _, _, _, annotation, *_ in self.parameters]
        if rules.needs_binding:
            annotations.append(BINDING_ANNOTATION)
        self.may_send_rows = not is_external and may_have_rows(annotations)
        self._task_node: tuple[object, bytes] = (None, b"")
        """A cache of the latest options and their serialized node."""

    def task_node(self, options: tuple[tuple[str, Any], ...]) -> bytes:
        """Returns the serialized TaskNode with the options of `with_options`, and without arguments."""
        latest_options, node = self._task_node
        if options != latest_options:
            fields = {name: value for name, value in options if name not in OPTIONS_OF_WORKER}
            # -1 means "not set", so that the retries of the WfSpec's node apply.
            node = TaskNode(**{"retries": -1, **fields}).SerializeToString()
            if len(fields) < len(options):
                node += self._extension(dict(options))
            self._task_node = options, node
        return node

    def _extension(self, options: Mapping[str, Any]) -> bytes:
        """Returns the serialized fields that a TaskNode gets for the options of its worker. Raises Fault."""
        if self.is_external:
            try:
                require_own_worker(self._definition.name, options)
            except ValueError as error:
                raise Fault(f"{self._definition.__name__}.with_options() is invalid: {error}") from None
        return CallExtension(attempt_options=attempt_options(options)).SerializeToString()

    @functools.cached_property
    def signature(self) -> inspect.Signature:
        """The signature for binding the arguments of a call that does not simply give all of them by position."""
        return self._definition.stored_signature()


def _argument_plan(
    definition: Definition, parameter: tuple[Any, ...], is_external: bool, encodes_files: bool
) -> ArgumentPlan:
    name, _, input_name, annotation, *_ = parameter
    description = f"the parameter {name} of {definition.__name__}"
    converter = converter_for(annotation)
    # The usual writer refuses a value that would not arrive unchanged. That cannot be known for an external task,
    # whose program may read the value in any way.
    write = _external_writer(converter, encodes_files) if is_external else converter.step_argument_writer(description)
    return ArgumentPlan(name, input_name, description, write)


def _external_writer(converter: Converter, encodes_files: bool) -> Writer:
    """Returns the writer for an argument of an external task. Code of 0.4.0 sends files as text, and no zones."""
    earlier, zoned = converter.plain_writer(None, encodes_files=False), converter.zoned_writer(encodes_files)
    if zoned is None and not encodes_files:
        return earlier
    present = zoned or converter.plain_writer(None, encodes_files)
    return lambda value: earlier(value) if scope.has_earlier_rules() else present(value)


@dataclass(frozen=True)
class VariablePlan:
    """A local of the workflow function that people see."""

    name: str
    stored_name: str
    """Its name in the WfSpec."""
    annotation: Any
    is_parameter: bool
    is_task_result: bool
    is_searchable: bool
    is_compared: bool
    """Whether the server needs its present value after every change, for searches or for the `shows=` of a form."""
    validated: inspect.Parameter | None
    """The parameter with the validators of its annotation, if it has any."""

    @functools.cached_property
    def read(self) -> Reader:
        """The reader for a value that the server has written."""
        converter = converter_for(self.annotation)
        return converter.read_input if self.is_parameter else converter.read_in_workflow

    @functools.cached_property
    def write_declared(self) -> Writer:
        """The writer for a value of its annotation, in the type that the WfSpec declares."""
        return converter_for(self.annotation).write_parameter_variable


class VersionPlan:
    """The plan of a version. `types` has the annotations of its locals, as far as the source shows them.

    `validated` has those of its parameters that have validators.
    """

    def __init__(
        self, facts: Mapping[str, Any], signature: Definition, types: Mapping[str, Any], validated: Mapping[str, Any]
    ) -> None:
        self._signature = signature
        self.validated = {
            name: signature.stored_signature().parameters[name].replace(annotation=annotation)
            for name, annotation in validated.items()
        }
        self._validated_results = frozenset(facts.get("validated_results", ()))
        self._external_tasks = frozenset(facts["external"])
        self._encodes_files = "encodes_files" in facts
        self._rules = {key: CallRules.from_stored(stored) for key, stored in facts.get("calls", {}).items()}
        self.own_rules = self._rules.get(call_key(CHILD, signature.name), PLAIN_CALLS)
        """The rules for the call of the workflow function."""
        self._nodes: dict[tuple[str, str | None, int | None], str] = {}
        for name, node in sorted(facts["nodes"].items()):
            self._nodes[node["kind"], node["target"], node["place"]] = name
            self._nodes[node["kind"], node["target"], _ANY_CALL_SITE] = name
        self.node_kinds: dict[str, str] = {name: node["kind"] for name, node in facts["nodes"].items()}
        self.shows: dict[str, list[str]] = {name: it["shows"] for name, it in facts["nodes"].items() if "shows" in it}
        """The names in the `shows=` of signed forms, by node."""
        self.showing_helpers = {name: it["shows_in"] for name, it in facts["nodes"].items() if "shows_in" in it}
        """The functions that have these calls, unless that is the workflow function."""
        self.has_events = not {RECEIVE, HANDLE}.isdisjoint(self.node_kinds.values())

        parameters = {name: annotation for name, _, _, annotation, *_ in signature.parameters}
        self.annotations: dict[str, Any] = {**types, **parameters}
        compared = {*facts["searchable"], *(path.partition(".")[0] for paths in self.shows.values() for path in paths)}
        self.variables = {
            stored_name: VariablePlan(
                name,
                stored_name,
                self.annotations.get(name, Any),
                is_parameter=name in parameters,
                is_task_result=name in facts["results"],
                is_searchable=name in facts["searchable"],
                is_compared=name in compared,
                validated=self.validated.get(name),
            )
            for stored_name, name in facts["variables"].items()
        }
        """By their names in the WfSpec."""
        self.has_result = signature.result not in (None, NoneType)

        points = facts["shortcuts"].get("points", {})
        self.shortcut_operands = frozenset(name for point in points.values() for name in point["needs"] or ())
        """The variables that any shortcut reads, by their names in the WfSpec."""
        self.unchecked_events = frozenset(
            f"The {noun} {name}" for name in facts.get("unchecked_events", ()) for noun in ("event", "request")
        )
        """The events without a schema, by the labels that the frozen code passes to `read_content`."""

        self._calls: dict[tuple[str, str, int | None], CallPlan] = {}
        self._result_readers: dict[tuple[str, str], tuple[Any, Reader]] = {}

    def node_of(self, kind: str, target: str | None, place: int | None) -> str:
        """Returns the node of a call site, or else any node with the same kind and target. Raises Fault."""
        for candidate in (place, None, _ANY_CALL_SITE):
            if (node := self._nodes.get((kind, target, candidate))) is not None:
                return node
        raise Fault(f"The deployment could not see that this workflow uses {target}: name it in the workflow's code")

    def call(self, kind: str, definition: Definition, place: int | None) -> CallPlan:
        """Returns the plan for a call of a task or a workflow. Raises Fault."""
        key = kind, definition.name, place
        plan = self._calls.get(key)
        # Two declarations of an external task may have the same name, so a cached plan must also have these parameters.
        if plan is None or plan.parameters is not definition.parameters:
            is_external = kind == TASK and definition.name in self._external_tasks
            rules = self._rules.get(call_key(definition.kind, definition.name), PLAIN_CALLS)
            plan = self._calls[key] = CallPlan(definition, self.node_of(*key), is_external, rules, self._encodes_files)
        return plan

    def result_reader(self, definition: Definition) -> Reader:
        """Returns the reader for the result of a task or a child workflow."""
        key = definition.kind, definition.name
        known = self._result_readers.get(key)
        if known is None or known[0] is not definition.result:
            annotation = self._rules.get(call_key(*key), PLAIN_CALLS).passed_result(definition.result)
            read = converter_for(annotation).read_in_workflow
            if call_key(*key) in self._validated_results:
                result = inspect.Parameter("result", inspect.Parameter.POSITIONAL_ONLY, annotation=annotation)
                read = functools.partial(read_entering, parameter=result, read=read)
            known = self._result_readers[key] = definition.result, read
        return known[1]

    @functools.cached_property
    def write_result(self) -> Writer:
        """The writer for the result of the run, if it `has_result`."""
        return converter_for(self._signature.result).run_result_writer(f"the result of {self._signature.__name__}")
