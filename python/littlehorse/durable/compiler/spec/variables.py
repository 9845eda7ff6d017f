"""Finds the types of the workflow function's variables, and declares them in the WfSpec.

Three functions infer types. They differ in how much they guess, because a wrong type does more damage in some uses than
in others. For the variable `count`:

    count = 0
    count += await weigh(item)

| Function | Used for | Type of `count` |
|---|---|---|
| `local_annotations` | reading what the server has written | `int`, from the first assignment |
| `stated_annotations` | the schema that refuses a wrong correction | none, since `+=` may assign a float |
| `guess_types` (`guessed_types.py`) | the declared type, by which clients parse searches | the result of `weigh` |
"""

from __future__ import annotations

import ast
import inspect
from types import NoneType

from littlehorse._definitions.calls import CallRules, as_omitted
from littlehorse._values.notes.annotations import declared_type
from littlehorse._values.passing.annotations import is_optional
from littlehorse._values.passing.conditions import is_field_info
from littlehorse._values.passing.sending import workflow_default
from littlehorse._values.passing.types import Kind
from littlehorse.durable.analysis.names import NamedFunction, local_names, own_nodes, targets_of
from littlehorse.durable.analysis.trees import walk
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.compiler.spec.annotations import Annotation, evaluated, passed_type
from littlehorse.durable.compiler.spec.masked_defaults import is_marked_masked
from littlehorse.durable.compiler.syntax.resolution import UNKNOWN, static_callee, static_value, written_annotation
from littlehorse.durable.definitions import DEFINITION_CLASSES, TaskDefinition
from littlehorse.durable.refusal import Location, Refusals
from littlehorse.exceptions import SerdeException
from littlehorse.model import ThreadVarDef, VariableType, WfRunVariableAccessLevel
from littlehorse.worker.task_definition import input_name

SCALAR_TYPES = {
    Kind.BOOL: VariableType.BOOL,
    Kind.INT: VariableType.INT,
    Kind.FLOAT: VariableType.DOUBLE,
    Kind.STR: VariableType.STR,
}
_LOCAL_TYPES = {
    **SCALAR_TYPES,
    Kind.TEXT: VariableType.STR,
    **dict.fromkeys((Kind.LIST, Kind.SET, Kind.FROZENSET, Kind.TUPLE, Kind.ROW), VariableType.JSON_ARR),
}
_CLASSES_OF_NODES: dict[type, type] = {
    ast.List: list,
    ast.ListComp: list,
    ast.Dict: dict,
    ast.DictComp: dict,
    ast.JoinedStr: str,
    ast.Compare: bool,
}


def shown_locals(function: NamedFunction) -> list[str]:
    """Returns the variables of a function that users see: not its inner definitions, its exceptions or `_`."""
    hidden = {"_"}
    for node in own_nodes(*function.body):
        if isinstance(node, (NamedFunction, ast.ClassDef, ast.alias, ast.ExceptHandler)) and node.name:
            hidden.add(node.name)
    return [name for name in local_names(function) if name not in hidden]


def local_annotations(function: NamedFunction, unit: Unit) -> dict[str, Annotation]:
    """Returns for each variable the first type that an annotation or an assigned value shows."""
    found: dict[str, Annotation] = {}
    for node in walk(function):
        if not isinstance(node, (ast.Assign, ast.AnnAssign)):
            continue
        for target in targets_of(node):
            if not isinstance(target, ast.Name):
                continue
            annotation = evaluated(written_annotation(target), unit)
            if annotation is UNKNOWN:
                annotation = _annotation_of(node.value, unit)
            if annotation not in (UNKNOWN, NoneType, None) and passed_type(annotation).kind is not Kind.JSON:
                found.setdefault(target.id, annotation)
    return found


def stated_annotations(function: NamedFunction, unit: Unit) -> dict[str, Annotation]:
    """Returns the types of those variables for which the source states one, or to which it only assigns one type."""
    nodes = walk(function)
    types_of_targets = {node.targets[0]: _assigned_type(node.value, unit) for node in nodes if type(node) is ast.Assign}
    stated: dict[str, Annotation] = {}
    assigned: dict[str, list[Annotation]] = {}
    for node in nodes:
        if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            assigned.setdefault(node.id, []).append(types_of_targets.get(node, UNKNOWN))
            annotation = evaluated(written_annotation(node), unit, with_bounds=True)
            if annotation is not UNKNOWN:
                stated.setdefault(node.id, annotation)
    inferred = {
        name: types[0]
        for name, types in assigned.items()
        if types.count(types[0]) == len(types) and types[0] not in (UNKNOWN, None)
    }
    return inferred | stated


def assigned_results(tree: ast.AST) -> set[str]:
    """Returns the variables to which a statement assigns the result of a task."""
    names = set()
    for node in walk(tree):
        match node:
            case ast.Assign([ast.Name(name)], ast.Await(call)) if isinstance(static_callee(call), TaskDefinition):
                names.add(name)
    return names


def _assigned_type(value: ast.expr, unit: Unit) -> Annotation:
    """Returns the type that a correction may give a variable to which `value` is assigned, or UNKNOWN for any type.

    An awaited result keeps its annotation. Other values also allow None, and an int also allows a float.
    """
    annotation = _annotation_of(value, unit)
    if isinstance(value, ast.Await):
        return annotation
    if not isinstance(annotation, type):
        return UNKNOWN
    if passed_type(annotation).kind not in (*SCALAR_TYPES, Kind.TEXT, Kind.ENUM, Kind.RECORD):
        return UNKNOWN
    return int | float | None if annotation is int else annotation | None


def _annotation_of(value: ast.expr | None, unit: Unit) -> Annotation:
    """Returns the type of an expression, if its form alone shows it."""
    call = value.value if isinstance(value, ast.Await) else value
    callee = static_callee(call)
    if isinstance(callee, DEFINITION_CLASSES):
        return callee.result_type if isinstance(value, ast.Await) else UNKNOWN
    name = getattr(callee, "__name__", "")
    if isinstance(call, ast.Call) and call.args and name in ("receive", "ask"):
        has_type = name == "ask" or len(call.args) > 1
        return evaluated(call.args[-1], unit) if has_type else UNKNOWN
    if static_value(value) is not UNKNOWN:
        return type(static_value(value))
    if isinstance(callee, type):
        return callee
    return int if callee is len else _CLASSES_OF_NODES.get(type(value), UNKNOWN)


def local_definition(name: str, annotation: Annotation = None, is_searchable: bool = False) -> ThreadVarDef:
    """Declares a local variable in the WfSpec. Its type only informs people and clients, and converts no value."""
    passed = passed_type(annotation)
    if passed.kind is Kind.ENUM:
        has_texts = all(isinstance(member.value, str) for member in passed.cls)
        declared = VariableType.STR if has_texts else VariableType.INT
    elif passed.kind is Kind.JSON and is_searchable:
        declared = VariableType.STR
    else:
        declared = _LOCAL_TYPES.get(passed.kind, VariableType.JSON_OBJ)
    variable = {"name": name, "type_def": {"primitive_type": declared}}
    return ThreadVarDef(access_level=WfRunVariableAccessLevel.PRIVATE_VAR, var_def=variable)


def input_definition(
    parameter: inspect.Parameter, rules: CallRules, hides_default: bool, location: Location, refusals: Refusals
) -> ThreadVarDef:
    """Declares the variable of a workflow's parameter, with its default if the server supplies that."""
    declared = ThreadVarDef(access_level=WfRunVariableAccessLevel.PRIVATE_VAR, var_def={"name": input_name(parameter)})
    variable = declared.var_def
    variable.type_def.CopyFrom(declared_type(parameter.annotation))
    variable.type_def.masked = is_marked_masked(parameter)
    # The server replaces an explicit None by the default, unless the input is required (03/E-1404).
    is_ambiguous = is_optional(parameter.annotation) and parameter.default is not None
    is_ambiguous &= not rules.marks_omission(parameter.name)
    declared.required = parameter.default is parameter.empty or is_ambiguous
    if not declared.required:
        variable.default_value.SetInParent()  # the explicit null distinguishes it from a local variable
    if is_field_info(parameter.default):
        advice = f"write `{parameter.name}: Annotated[TYPE, Field(...)] = DEFAULT`"
        refusals.add(f"the default of {parameter.name} is a Field: {advice}", location)
    elif not declared.required and parameter.default is not None and rules.has_stored_default(parameter):
        try:
            variable.default_value.CopyFrom(
                workflow_default(parameter.default, parameter.annotation, variable.type_def)
            )
        except (SerdeException, TypeError, ValueError) as error:
            refusals.add(f"the default of {parameter.name} cannot be stored: {error}", location)
        if hides_default:
            variable.default_value.Clear()
    if not declared.required and rules.marks_omission(parameter.name):
        variable.default_value.CopyFrom(as_omitted(variable.default_value))
    return declared
