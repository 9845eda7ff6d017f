"""Describes what others see of a workflow: its variables, and the definitions of its events and forms."""

from __future__ import annotations

import ast
import contextlib
import dataclasses
import inspect
from typing import Any

from littlehorse.definitions.spec_extensions import REQUEST_PREFIX
from littlehorse.durable.compiler.freezing.freezer import Freezer, Unit
from littlehorse.durable.compiler.refusal import Location
from littlehorse.durable.compiler.spec.masked_defaults import masked_defaults
from littlehorse.durable.compiler.spec.places import Place
from littlehorse.durable.compiler.syntax.names import UNKNOWN, own_nodes, static_value
from littlehorse.durable.compiler.syntax.trees import children, walk
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.durable.format.outlines import Outline, outline_of
from littlehorse.durable.machine.operations import HANDLE
from littlehorse.durable.primitives import on_request
from littlehorse.exceptions import SerdeException
from littlehorse.model import (
    PutExternalEventDefRequest,
    PutUserTaskDefRequest,
    PutWorkflowEventDefRequest,
    ThreadVarDef,
    VariableType,
    WfRunVariableAccessLevel,
)
from littlehorse.values.converter import UnsupportedAnnotation
from littlehorse.values.converter.json_values import is_pydantic_model
from littlehorse.values.converter.type_hints import type_definition, value_writer
from littlehorse.values.passing.annotations import fields_of, type_of
from littlehorse.values.passing.conditions import is_field_info
from littlehorse.values.passing.contents import form_name
from littlehorse.values.passing.losses import Unstorable
from littlehorse.values.passing.types import Kind, Type
from littlehorse.values.readers.schema_values import field_type, json_types
from littlehorse.values.schemas import any_schema, attributes_of_structs, function_schemas, record_schema_of, schema_of
from littlehorse.worker.task_definition import input_name

_SCALARS = {Kind.BOOL: "BOOL", Kind.INT: "INT", Kind.FLOAT: "DOUBLE", Kind.STR: "STR"}
_LOCALS = (
    _SCALARS
    | {Kind.TEXT: "STR"}
    | dict.fromkeys((Kind.LIST, Kind.SET, Kind.FROZENSET, Kind.TUPLE, Kind.ROW), "JSON_ARR")
)
_DISPLAYS = {
    ast.List: list,
    ast.ListComp: list,
    ast.Dict: dict,
    ast.DictComp: dict,
    ast.JoinedStr: str,
    ast.Compare: bool,
}


def _calls_outside_metadata(node: ast.AST) -> bool:
    """Returns whether an expression calls a function outside the metadata of `Annotated`, unless one like `conint`."""
    match node:
        case ast.Subscript(value=ast.Name(id="Annotated") | ast.Attribute(attr="Annotated"), slice=ast.Tuple(elts)):
            return any(map(_calls_outside_metadata, elts[:1]))
        case ast.Call(func=callee) if getattr(static_value(callee), "__module__", "") == "pydantic.types":
            return any(map(_calls_outside_metadata, node.args))
    return isinstance(node, ast.Call) or any(map(_calls_outside_metadata, children(node)))


def evaluated(node: ast.AST | None, unit: Unit, with_bounds: bool = False) -> Any:
    """Returns the type that an expression such as `list[Item]` stands for; UNKNOWN if only a run knows it.

    `with_bounds` allows calls such as `Field(gt=0)` in an `Annotated`, whose results only a schema can keep.
    """
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        node = ast.parse(node.value, mode="eval").body
    if node is None or any(isinstance(each, ast.Await) for each in walk(node)):
        return UNKNOWN
    if _calls_outside_metadata(node) if with_bounds else any(isinstance(each, ast.Call) for each in walk(node)):
        return UNKNOWN
    known = {it.id: static_value(it) for it in walk(node) if isinstance(it, ast.Name) and hasattr(it, "static_")}
    try:
        return eval(ast.unparse(node), {**unit.variables, **unit.closure, **known})
    except Exception:  # it reads a variable of the workflow
        return UNKNOWN


def _kind(annotation: Any) -> Type:
    try:
        return type_of(Any if annotation is UNKNOWN else annotation)
    except (UnsupportedAnnotation, Unstorable):
        return type_of(Any)


class Interfaces:
    """The definitions that a workflow needs besides its tasks."""

    def __init__(self, freezer: Freezer) -> None:
        self.requests: list[Any] = []
        self.forms: dict[str, Any] = {}
        """The classes of the forms, by the names of their UserTaskDefs."""
        self.unchecked: set[str] = set()
        """The events and requests whose types only a run knows, so that its worker checks them (03/E-1550)."""
        self._contents: dict[str, list[Any]] = {}  # the annotations by which each event is read
        self._requested: set[str] = set()
        self._freezer = freezer

    def _refuse(self, reason: str, place: Place) -> None:
        assert place.unit is not None
        self._freezer.refuse(reason, place.unit, place.line)

    def _add(self, request: Any) -> None:
        if request not in self.requests:
            self.requests.append(request)

    def add_event(self, place: Place, name: str) -> bool:
        """Defines the event of a `receive` or a handler, and returns whether it may have a key."""
        assert place.call is not None
        assert place.unit is not None
        request, given = PutExternalEventDefRequest(name=name), next(iter(place.call.args[1:]), None)
        if place.kind == HANDLE:
            handler = next(
                (it for it in walk(place.unit.tree) if place.call in getattr(it, "decorator_list", ())), None
            )
            given = (
                next((it.annotation for it in walk(handler.args) if isinstance(it, ast.arg)), None)
                if isinstance(handler, (ast.FunctionDef, ast.AsyncFunctionDef))
                else None
            )
        annotation = evaluated(given, place.unit, with_bounds=True)
        self._contents.setdefault(name, []).append(Any if annotation in (UNKNOWN, None) else annotation)
        is_request = static_value(place.call.func) is on_request
        if given is not None and annotation is UNKNOWN:
            self.unchecked.add(name.removeprefix(REQUEST_PREFIX) if is_request else name)
        if is_request:  # its content has an id around it
            self._requested.add(name)
        elif annotation not in (UNKNOWN, None) and not isinstance(
            given, ast.Call
        ):  # its definition stays without a type
            self.require_type(annotation, f"the event {name}", Location(place.unit.file, place.line))
            if declared := (_SCALARS | {Kind.RECORD: "JSON_OBJ"}).get(_kind(annotation).kind):
                request.content_type.return_type.primitive_type = getattr(VariableType, declared)
        if has_key := any(it.arg in ("key", None) and static_value(it.value) is not None for it in place.call.keywords):
            request.correlated_event_config.SetInParent()
        others = [it for it in self.requests if type(it) is type(request) and it.name == name]
        if any(it.content_type != request.content_type for it in others):  # only the schema can allow several types
            for each in (*others, request):
                each.ClearField("content_type")
        self._add(request)
        return has_key

    def add_emitted(self, name: str) -> None:
        """Defines the event of an `emit`."""
        self._add(PutWorkflowEventDefRequest(name=name))

    def add_form(self, place: Place, form: Any) -> str:
        """Defines the user task of an `ask`, and returns its name."""
        request = PutUserTaskDefRequest(name=form_name(form))
        self.forms[request.name] = form
        if not (dataclasses.is_dataclass(form) or is_pydantic_model(form)):
            self._refuse("the form must be a dataclass or a Pydantic model: write its name", place)
            return request.name
        try:
            type_of(form), fields_of(form)
        except (UnsupportedAnnotation, Unstorable) as error:
            self._refuse(f"{form.__name__} cannot be a form: {error}", place)
            return request.name
        schema = record_schema_of(form)
        for name, each in schema["properties"].items():
            request.fields.add(
                name=name,
                type=field_type(each, schema),
                display_name=each.get("title", name.replace("_", " ").capitalize()),
                description=each.get("description"),
                required=name in schema["required"] and not json_types(each, schema) & {"null", "any"},
            )
        if any(type(it) is type(request) and it.name == request.name and it != request for it in self.requests):
            self._refuse(f"two different forms are named {request.name}: rename one of the classes", place)
        self._add(request)
        return request.name

    def schemas(
        self, definition: WorkflowDefinition[..., Any], variables: dict[str, Any], decimals: set[str]
    ) -> dict[str, Any]:
        """Returns the schemas of a workflow whose events and forms were added. `variables` has annotations.

        The variables that are guessed to be `decimals` get a format for searches, which refuses no value (03/E-1551).
        """
        schemas = function_schemas(definition.signature, input_name) | {"tasks": {}, "children": {}}
        if attributes := attributes_of_structs(definition.signature.return_annotation):
            schemas["attributes"] = attributes
        for name in masked_defaults(definition):
            schemas["inputs"]["properties"][input_name(definition.signature.parameters[name])].pop("default", None)
        for each in sorted(self._freezer.definitions.values(), key=lambda it: it.name):
            expected = function_schemas(each.signature, input_name, has_defaults=False)
            if getattr(each, "is_external", False):
                expected |= {"result": function_schemas(each.signature)["result"], "external": True}
            elif isinstance(each, TaskDefinition):  # workers compare their schemas with those that have an id
                expected = each.schemas()
            schemas["tasks" if isinstance(each, TaskDefinition) else "children"][each.name] = expected
        parts = {
            "variables": {name: {"format": "decimal"} for name in decimals}
            | {name: schema_of(each, has_defaults=False) for name, each in variables.items()},
            "events": {
                name: any_schema(each, "content" if name in self._requested else None)
                for name, each in self._contents.items()
            },
            "forms": {name: record_schema_of(each) for name, each in self.forms.items()},
        }
        return schemas | {part: {name: it for name, it in sorted(named.items()) if it} for part, named in parts.items()}

    def require_type(self, annotation: Any, what: str, location: Location) -> bool:
        """Refuses an annotation whose values cannot enter or leave a run. Returns whether they can."""
        reason = ""
        if annotation is inspect.Signature.empty:
            reason = f"{what} has no annotation: add one"
        elif isinstance(annotation, str):
            reason = f"{what} has the type {annotation}, which its module does not define at run time: import it"
        else:
            try:
                type_of(annotation)
            except (UnsupportedAnnotation, Unstorable) as error:
                reason = f"{what}: {error}"
        if reason:
            self._freezer.refusals.add(reason, location)
        return not reason

    def require_signature(
        self, definition: TaskDefinition[..., Any] | WorkflowDefinition[..., Any], location: Location
    ) -> bool:
        """Refuses parameters and results that cannot be passed. Returns whether all can."""
        signature, is_valid = definition.signature, True
        for each in signature.parameters.values():
            if each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD):
                self._freezer.refusals.add(
                    f"{definition.__name__} cannot have *{each.name}: name each parameter", location
                )
                return False
            is_valid &= self.require_type(
                each.annotation, f"the parameter {each.name} of {definition.__name__}", location
            )
        result = Any if signature.return_annotation is signature.empty else signature.return_annotation
        return self.require_type(result, f"the result of {definition.__name__}", location) and is_valid

    def input_of(self, parameter: inspect.Parameter, location: Location, hides_default: bool) -> ThreadVarDef:
        """Returns the variable of a parameter of the workflow."""
        declared = ThreadVarDef(
            access_level=WfRunVariableAccessLevel.PRIVATE_VAR, var_def={"name": input_name(parameter)}
        )
        declared.var_def.type_def.CopyFrom(type_definition(parameter.annotation))
        metadata = getattr(parameter.annotation, "__metadata__", ())
        declared.var_def.type_def.masked = any(getattr(each, "masked", False) for each in metadata)
        # The server replaces an explicit None by the default, unless the input is required (03/E-1404).
        is_ambiguous = type_of(parameter.annotation).is_optional and parameter.default is not None
        declared.required = parameter.default is parameter.empty or is_ambiguous
        if not declared.required:
            declared.var_def.default_value.SetInParent()  # the explicit null distinguishes it from a local variable
        if is_field_info(parameter.default):
            advice = f"write `{parameter.name}: Annotated[TYPE, Field(...)] = DEFAULT`"
            self._freezer.refusals.add(f"the default of {parameter.name} is a Field: {advice}", location)
        elif not declared.required and parameter.default is not None:
            try:
                declared.var_def.default_value.CopyFrom(
                    value_writer(parameter.annotation, declared.var_def.type_def)(parameter.default)
                )
            except (SerdeException, TypeError, ValueError) as error:
                self._freezer.refusals.add(f"the default of {parameter.name} cannot be stored: {error}", location)
            if hides_default:
                declared.var_def.default_value.Clear()
        return declared


def local_annotations(unit: Unit) -> dict[str, Any]:
    """Returns the types that the source of the workflow function shows for its variables, before it is lowered."""
    found: dict[str, Any] = {}
    for node in walk(unit.tree):
        for target in getattr(node, "targets", [node.target] if isinstance(node, ast.AnnAssign) else ()):
            if isinstance(target, ast.Name) and not isinstance(node, ast.Delete):
                annotation = evaluated(getattr(target, "annotation_", None), unit)
                annotation = _annotation_of(vars(node)["value"], unit) if annotation is UNKNOWN else annotation
                if annotation not in (UNKNOWN, type(None), None) and _kind(annotation).kind is not Kind.JSON:
                    found.setdefault(target.id, annotation)
    return found


def stated_annotations(unit: Unit) -> dict[str, Any]:
    """Returns the types of those variables for which the source states one, or to which it only assigns one type."""
    stated: dict[str, Any] = {}
    assigned: dict[str, list[Any]] = {}
    outcomes = {
        id(node.targets[0]): _assigned_type(node.value, unit)
        for node in walk(unit.tree)
        if isinstance(node, ast.Assign)
    }
    for node in walk(unit.tree):
        if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            assigned.setdefault(node.id, []).append(outcomes.get(id(node), UNKNOWN))
            if (annotation := evaluated(getattr(node, "annotation_", None), unit, with_bounds=True)) is not UNKNOWN:
                stated.setdefault(node.id, annotation)
    inferred = {name: each[0] for name, each in assigned.items() if each.count(each[0]) == len(each)}
    return {name: each for name, each in inferred.items() if each not in (UNKNOWN, None)} | stated


def helper_types(freezer: Freezer) -> dict[str, Outline]:
    """Returns the outlines of the annotations in all other functions than that of the workflow, by their places."""
    found, project = {}, freezer.project
    for unit in (each for each in freezer.units if each.tree and not each.is_library):
        is_function = project.has_function(unit.value)
        owner = unit.value.__name__ + "." if isinstance(unit.value, type) else ""
        source = project.function_tree(unit.value) if is_function else owner and project.class_tree(unit.value)
        for function in ast.walk(source[1]) if source else ():
            is_main = unit is freezer.main and source and function is source[1]
            if is_main or not isinstance(function, (ast.FunctionDef, ast.AsyncFunctionDef)):
                continue
            nodes = {"the result": function.returns}
            for node in own_nodes(function.args, *function.body):
                if isinstance(node, ast.arg):
                    nodes[node.arg] = node.annotation
                elif isinstance(node, ast.AnnAssign):
                    nodes[ast.unparse(node.target)] = node.annotation
            for name, annotation in nodes.items():
                with contextlib.suppress(SyntaxError):  # a text that is no type
                    if outline := outline_of(evaluated(annotation, unit)):
                        found[f"{name} of {owner}{function.name}()"] = outline
    return found


def _assigned_type(value: Any, unit: Unit) -> Any:
    """Returns what a correction may put in place of an outcome, a constant or a new object; UNKNOWN for anything."""
    found = _annotation_of(value, unit)
    if isinstance(value, ast.Await):
        return found
    if not isinstance(found, type) or _kind(found).kind not in (*_SCALARS, Kind.TEXT, Kind.ENUM, Kind.RECORD):
        return UNKNOWN
    return int | float | None if found is int else found | None


def assigned_results(unit: Unit) -> set[str]:
    """Returns the variables of the workflow function to which a statement assigns the result of a task."""
    found = set()
    for node in walk(unit.tree):
        match node:
            case ast.Assign(targets=[ast.Name(id=name)], value=ast.Await(value=ast.Call(func=callee))):
                found |= {name} if isinstance(static_value(callee), TaskDefinition) else set()
    return found


def _annotation_of(value: Any, unit: Unit) -> Any:
    call: Any = value.value if isinstance(value, ast.Await) else value
    callee = static_value(call.func) if isinstance(call, ast.Call) else UNKNOWN
    if isinstance(callee, (TaskDefinition, WorkflowDefinition)):
        return callee.result_type if call is not value else UNKNOWN
    if getattr(callee, "__name__", "") in ("receive", "ask") and call.args:
        return evaluated(call.args[-1], unit) if len(call.args) > (callee.__name__ == "receive") else UNKNOWN
    if static_value(value) is not UNKNOWN:
        return type(static_value(value))
    return callee if isinstance(callee, type) else int if callee is len else _DISPLAYS.get(type(value), UNKNOWN)


def local_of(name: str, annotation: Any, is_searchable: bool) -> ThreadVarDef:
    """Returns the variable of a local. Its declared type only informs people and clients: values are not converted."""
    known = _kind(annotation)
    declared = _LOCALS.get(known.kind, "STR" if is_searchable and known.kind is Kind.JSON else "JSON_OBJ")
    if known.kind is Kind.ENUM:
        declared = "STR" if all(isinstance(member.value, str) for member in known.cls) else "INT"
    variable = {"name": name, "type_def": {"primitive_type": getattr(VariableType, declared)}}
    return ThreadVarDef(access_level=WfRunVariableAccessLevel.PRIVATE_VAR, var_def=variable)
