"""Refuses the parameters and results of tasks and workflows whose values could not enter or leave a run."""

from __future__ import annotations

import inspect
from typing import Any

from littlehorse.durable.compiler.freezing.unit_table import UnitTable
from littlehorse.durable.compiler.refusal import Location, Refusals
from littlehorse.durable.compiler.spec.annotations import Annotation
from littlehorse.durable.definitions import AnyDefinition, AnyWorkflow
from littlehorse.values.converter import UnsupportedAnnotation
from littlehorse.values.passing.annotations import type_of
from littlehorse.values.passing.losses import Unstorable
from littlehorse.values.passing.unset_fields import unset_fields_refusal


def require_type(annotation: Annotation, what: str, location: Location, refusals: Refusals) -> bool:
    """Refuses an annotation whose values cannot be passed. Returns whether they can."""
    reason = _problem(annotation, what)
    if reason is not None:
        refusals.add(reason, location)
    return reason is None


def _problem(annotation: Annotation, what: str) -> str | None:
    if annotation is inspect.Signature.empty:
        return f"{what} has no annotation: add one"
    if isinstance(annotation, str):
        return f"{what} has the type {annotation}, which its module does not define at run time: import it"
    try:
        type_of(annotation)
    except (UnsupportedAnnotation, Unstorable) as error:
        return f"{what}: {error}"
    return None


def require_signature(definition: AnyDefinition, location: Location, refusals: Refusals) -> bool:
    """Refuses parameters and results that cannot be passed. Returns whether all can."""
    signature = definition.signature
    is_valid = True
    for parameter in signature.parameters.values():
        if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            refusals.add(f"{definition.__name__} cannot have *{parameter.name}: name each parameter", location)
            return False
        what = f"the parameter {parameter.name} of {definition.__name__}"
        is_valid &= require_type(parameter.annotation, what, location, refusals)
    result = Any if signature.return_annotation is signature.empty else signature.return_annotation
    is_valid &= require_type(result, f"the result of {definition.__name__}", location, refusals)
    return is_valid


def require_no_unset_fields(workflow: AnyWorkflow, table: UnitTable, location: Location) -> None:
    """Refuses tasks, and code of the workflow, that would ask an arriving model which of its fields were set."""
    callees = list(table.definitions.values())
    own_functions = [unit.value for unit in table.own_trees() if not isinstance(unit.value, type)]
    arriving = _parameter_annotations(workflow) + [callee.signature.return_annotation for callee in callees]
    reasons = [unset_fields_refusal(own_functions, arriving)]
    for callee in callees:
        if callee is not workflow:
            reasons.append(unset_fields_refusal([callee.function], _parameter_annotations(callee)))
    for reason in filter(None, reasons):
        table.refusals.add(reason, location)


def _parameter_annotations(definition: AnyDefinition) -> list[Annotation]:
    return [parameter.annotation for parameter in definition.signature.parameters.values()]
