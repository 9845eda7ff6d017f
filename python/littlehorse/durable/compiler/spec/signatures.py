"""Refuses the parameters and results of tasks and workflows whose values could not enter or leave a run."""

from __future__ import annotations

from typing import Any

from littlehorse._values.converter import UnsupportedAnnotation
from littlehorse._values.notes.annotations import full_codec_for
from littlehorse.durable.compiler.spec.annotations import Annotation
from littlehorse.durable.definitions import AnyDefinition
from littlehorse.durable.refusal import Location, Refusals


def require_type(annotation: Annotation, what: str, location: Location, refusals: Refusals) -> bool:
    """Refuses an annotation whose values cannot be passed. Returns whether they can."""
    reason = _problem(annotation, what)
    if reason is not None:
        refusals.add(reason, location)
    return reason is None


def _problem(annotation: Annotation, what: str) -> str | None:
    if isinstance(annotation, str):
        return f"{what} has the type {annotation}, which its module does not define at run time: import it"
    try:
        full_codec_for(annotation)
    except UnsupportedAnnotation as error:
        return f"{what}: {error}"
    return None


def require_signature(definition: AnyDefinition, location: Location, refusals: Refusals) -> bool:
    """Refuses parameters and results that cannot be passed. Returns whether all can."""
    signature = definition.signature
    is_valid = True
    for parameter in signature.parameters.values():
        if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            refusals.add(
                f"the external task {definition.__name__} cannot have *{parameter.name}: name each parameter", location
            )
            return False
        what = f"the parameter {parameter.name} of {definition.__name__}"
        is_valid &= require_type(parameter.annotation, what, location, refusals)
    result = Any if signature.return_annotation is signature.empty else signature.return_annotation
    is_valid &= require_type(result, f"the result of {definition.__name__}", location, refusals)
    return is_valid
