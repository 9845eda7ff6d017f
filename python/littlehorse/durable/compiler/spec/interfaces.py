"""Describes what others see of a workflow: the definitions of its events and forms, and all its schemas."""

from __future__ import annotations

import ast
import dataclasses
import inspect
from collections.abc import Iterable, Mapping
from typing import Any

from littlehorse._definitions.calls import BINDING_INPUT
from littlehorse._definitions.spec_extensions import REQUEST_PREFIX
from littlehorse._values.classes import is_pydantic_model
from littlehorse._values.converter import UnsupportedAnnotation
from littlehorse._values.converter.json_schema import Schema
from littlehorse._values.notes.annotations import full_codec_for
from littlehorse._values.notes.secrets import Path
from littlehorse._values.passing.contents import form_name
from littlehorse._values.passing.masked_fields import masked_paths
from littlehorse._values.passing.types import Kind
from littlehorse._values.readers.schema_values import field_type, json_types
from littlehorse._values.schemas import any_schema, attributes_of_structs, function_schemas, record_schema_of, schema_of
from littlehorse._values.schemas.validated_bounds import has_validated_bounds, without_validated_bounds
from littlehorse.durable.analysis.names import NamedFunction
from littlehorse.durable.analysis.trees import walk
from littlehorse.durable.compiled import DefinitionRequest
from littlehorse.durable.compiler.freezing.constants import call_rules
from littlehorse.durable.compiler.freezing.unit_table import UnitTable
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.compiler.spec.annotations import Annotation, evaluated, passed_type
from littlehorse.durable.compiler.spec.call_sites import CallSite
from littlehorse.durable.compiler.spec.masked_defaults import masked_defaults
from littlehorse.durable.compiler.spec.signatures import require_type
from littlehorse.durable.compiler.spec.variables import SCALAR_TYPES
from littlehorse.durable.compiler.syntax.resolution import UNKNOWN, static_value
from littlehorse.durable.decorated import validated_inputs
from littlehorse.durable.definitions import AnyDefinition, AnyWorkflow, TaskDefinition
from littlehorse.durable.format.nodes import HANDLE, RECEIVE
from littlehorse.durable.primitives import on_request
from littlehorse.durable.refusal import Location
from littlehorse.model import (
    PutExternalEventDefRequest,
    PutUserTaskDefRequest,
    PutWorkflowEventDefRequest,
    VariableType,
)
from littlehorse.worker.task_definition import input_name

_EVENT_TYPES = SCALAR_TYPES | {Kind.RECORD: VariableType.JSON_OBJ}
"""The types that the contract can declare for the content of an event."""


class Interfaces:
    """The definitions that a workflow needs besides its tasks. The graph adds them with its nodes."""

    def __init__(self, table: UnitTable) -> None:
        self.requests: list[DefinitionRequest] = []
        self.unchecked: set[str] = set()
        """The events and requests whose types only a run knows, so that its worker checks them (03/E-1550)."""
        self.untyped: dict[str, Location] = {}
        """The events whose contents the code reads as they come, each with the first line that does so."""
        self._table = table
        self._forms: dict[str, type] = {}
        """The classes of the forms, by the names of their UserTaskDefs."""
        self._contents: dict[str, list[Annotation]] = {}
        """The annotations by which each event is read."""
        self._request_events: set[str] = set()
        """The events that carry requests. Their content is an object with the keys `id` and `content`."""

    def _refuse(self, reason: str, call_site: CallSite) -> None:
        assert call_site.unit is not None
        self._table.refuse(reason, call_site.unit, call_site.line)

    def _add(self, request: DefinitionRequest) -> None:
        if request not in self.requests:
            self.requests.append(request)

    def add_event(self, call_site: CallSite, name: str) -> bool:
        """Defines the event of a `receive` or a handler, and returns whether it may have a key."""
        call = call_site.call
        assert call is not None
        assert call_site.unit is not None
        parameter = _handler_parameter(call, call_site.unit) if call_site.kind == HANDLE else None
        written = parameter.annotation if parameter else next(iter(call.args[1:]), None)
        annotation = evaluated(written, call_site.unit, with_bounds=True)
        is_typed = annotation not in (UNKNOWN, None)
        self._contents.setdefault(name, []).append(annotation if is_typed else Any)
        is_request = static_value(call.func) is on_request
        if written is not None and annotation is UNKNOWN:
            self.unchecked.add(name.removeprefix(REQUEST_PREFIX) if is_request else name)
        if (written or parameter) and not is_request and any(annotation is it for it in (UNKNOWN, Any, object)):
            self.untyped.setdefault(name, Location(call_site.unit.file, call_site.line))
        request = PutExternalEventDefRequest(name=name)
        if is_request:
            self._request_events.add(name)
        elif is_typed and not isinstance(written, ast.Call):  # one such as `conint(gt=0)` has only a schema
            require_type(
                annotation, f"the event {name}", Location(call_site.unit.file, call_site.line), self._table.refusals
            )
            kind = passed_type(annotation).kind
            if kind in _EVENT_TYPES:
                request.content_type.return_type.primitive_type = _EVENT_TYPES[kind]
        # A keyword without a name is `**options`, which may contain the key.
        keys = [keyword.value for keyword in call.keywords if keyword.arg in ("key", None)]
        has_key = any(static_value(key) is not None for key in keys)
        if has_key:
            request.correlated_event_config.SetInParent()
        self._add_event_request(request)
        return has_key

    def is_broadcast(self, call_site: CallSite, *, default: bool) -> bool:
        """Returns whether a call site asks for a broadcast. Only a `receive` can override the default."""
        keywords = {keyword.arg: keyword.value for keyword in call_site.call.keywords} if call_site.call else {}
        if call_site.kind != RECEIVE or "broadcast" not in keywords:
            return default
        asked = static_value(keywords["broadcast"])
        if not isinstance(asked, bool):
            self._refuse("broadcast must be the constant True or False", call_site)
        elif asked and "key" not in keywords:
            self._refuse("a broadcast needs a key, because any other event is sent to one run", call_site)
        return asked is True

    def _add_event_request(self, request: PutExternalEventDefRequest) -> None:
        """Adds the definition of an event. If the code reads the event with different types, it declares no type."""
        events = [other for other in self.requests if isinstance(other, PutExternalEventDefRequest)]
        same_named = [other for other in events if other.name == request.name]
        if any(other.content_type != request.content_type for other in same_named):
            for other in (*same_named, request):  # only the schema can allow several types
                other.ClearField("content_type")
        self._add(request)

    def add_emitted(self, name: str) -> None:
        """Defines the event of an `emit`."""
        self._add(PutWorkflowEventDefRequest(name=name))

    def add_form(self, call_site: CallSite, form: type) -> str:
        """Defines the user task of an `ask`, and returns its name."""
        name = form_name(form)
        self._forms[name] = form
        if not (dataclasses.is_dataclass(form) or is_pydantic_model(form)):
            self._refuse("the form must be a dataclass or a Pydantic model: write its name", call_site)
            return name
        try:
            full_codec_for(form)
        except UnsupportedAnnotation as error:
            self._refuse(f"{form.__name__} cannot be a form: {error}", call_site)
            return name
        request = _form_request(name, record_schema_of(form))
        forms = [other for other in self.requests if isinstance(other, PutUserTaskDefRequest)]
        if any(other.name == name and other != request for other in forms):
            self._refuse(f"two different forms are named {name}: rename one of the classes", call_site)
        self._add(request)
        return name

    def form_descriptions(self) -> dict[str, str]:
        """Returns the docstrings of the classes of the forms, by the names of the forms (06/E-2620)."""
        found = {}
        for name, form in self._forms.items():
            text = form.__doc__ or ""
            # A dataclass without a docstring gets its signature as one.
            if text.strip() and not text.startswith(f"{form.__name__}("):
                found[name] = inspect.cleandoc(text)
        return found

    def _masked_event_fields(self) -> dict[str, list[Path]]:
        """Returns the paths of the secrets in events, under the keys that they have in `masked_fields` (03/E-3110)."""
        found = {}
        for name, contents in sorted(self._contents.items()):
            around = ["content"] if name in self._request_events else []
            if paths := [around + path for annotation in contents for path in masked_paths(annotation, name, ())]:
                found[f"event {name}"] = paths
        return found

    def schemas(self, workflow: AnyWorkflow, variables: Mapping[str, Annotation], decimals: Iterable[str]) -> Schema:
        """Returns the schemas of a workflow whose events and forms were added.

        `variables` has the stated types of local variables. `decimals` names the variables that are guessed to be
        Decimals. They only get a format for searches, so that a wrong guess refuses no value (03/E-1551).
        """
        schemas: Schema = (
            function_schemas(workflow.signature, input_name) | {"tasks": {}, "children": {}} | workflow.masked_fields
        )
        if in_events := self._masked_event_fields():
            schemas["masked_fields"] = schemas.get("masked_fields", {}) | in_events
        annotated, parameters = validated_inputs(workflow), workflow.signature.parameters.values()
        if validated := [input_name(it) for it in parameters if it in annotated or has_validated_bounds(it.annotation)]:
            schemas["validated_inputs"] = validated + [BINDING_INPUT] * call_rules(workflow).needs_binding
        attributes = attributes_of_structs(workflow.signature.return_annotation)
        if attributes:
            schemas["attributes"] = attributes
        for name in (*masked_defaults(workflow), *call_rules(workflow).worker_defaults):
            schemas["inputs"]["properties"][input_name(workflow.signature.parameters[name])].pop("default", None)
        for callee in sorted(self._table.definitions.values(), key=lambda callee: callee.name):
            omitted = [input_name(callee.signature.parameters[name]) for name in call_rules(callee).owner_defaults]
            expected = _expected(callee) | ({"omitted": omitted} if omitted else {})
            schemas["tasks" if isinstance(callee, TaskDefinition) else "children"][callee.name] = expected
        of_variables: dict[str, Schema] = {name: {"format": "decimal"} for name in decimals}
        of_variables |= {name: schema_of(annotation, has_defaults=False) for name, annotation in variables.items()}
        of_events = {
            name: any_schema(annotations, "content" if name in self._request_events else None, is_stored=True)
            for name, annotations in self._contents.items()
        }
        of_forms = {name: record_schema_of(form, is_stored=True) for name, form in self._forms.items()}
        for part, by_name in (("variables", of_variables), ("events", of_events), ("forms", of_forms)):
            schemas[part] = {name: by_name[name] for name in sorted(by_name) if by_name[name]}
        return schemas


def _handler_parameter(decorator: ast.Call, unit: Unit) -> ast.arg | None:
    """Returns the first parameter of the function that a call decorates."""
    assert unit.tree is not None
    for function in walk(unit.tree):
        if isinstance(function, NamedFunction) and decorator in function.decorator_list:
            return next((node for node in walk(function.args) if isinstance(node, ast.arg)), None)
    return None


def _form_request(name: str, schema: Schema) -> PutUserTaskDefRequest:
    request = PutUserTaskDefRequest(name=name)
    for field, field_schema in schema["properties"].items():
        allows_null = bool(json_types(field_schema, schema) & {"null", "any"})
        request.fields.add(
            name=field,
            type=field_type(field_schema, schema),
            display_name=field_schema.get("title", field.replace("_", " ").capitalize()),
            description=field_schema.get("description"),
            required=field in schema["required"] and not allows_null,
        )
    return request


def receives_secrets(call_site: CallSite) -> bool:
    """Returns whether a call site is a `receive` whose annotation has a secret type in it."""
    if call_site.kind != RECEIVE or call_site.call is None or call_site.unit is None:
        return False
    annotation = evaluated(next(iter(call_site.call.args[1:]), None), call_site.unit, with_bounds=True)
    return annotation not in (UNKNOWN, None) and bool(masked_paths(annotation, "content", ()))


def _expected(callee: AnyDefinition) -> Schema:
    """Returns the schemas with which a version calls a task or a child workflow."""
    if isinstance(callee, TaskDefinition) and not callee.is_external:
        own = callee.schemas()  # workers compare their schemas with those that have an id
        return own | {"result": without_validated_bounds(own["result"], callee.signature.return_annotation)}
    expected = function_schemas(callee.signature, input_name, has_defaults=False)
    if isinstance(callee, TaskDefinition):
        expected |= {"result": function_schemas(callee.signature)["result"], "external": True} | callee.masked_fields
    return expected
