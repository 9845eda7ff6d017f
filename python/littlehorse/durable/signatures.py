"""Reads the parameters of decorated functions, and gives them the annotations by which values are passed."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable, Collection
from inspect import Parameter, Signature
from types import CodeType
from typing import Annotated, Any

from littlehorse.values.notes.annotations import AnyArgument, accepts_anything
from littlehorse.values.notes.secrets import Path
from littlehorse.values.passing.masked_fields import masked_paths
from littlehorse.worker.task_definition import LHType, input_name


def parameter_names(function: Callable[..., Any]) -> list[str]:
    """Returns the names without evaluating annotations, which may name later classes from Python 3.14 on."""
    if sys.version_info >= (3, 14):
        from annotationlib import Format

        return list(inspect.signature(function, annotation_format=Format.FORWARDREF).parameters)
    return list(inspect.signature(function).parameters)


def with_mask(annotation: Any, name: str) -> Any:
    """Returns an annotation whose input or result is masked."""
    if annotation in (Signature.empty, None, type(None)) or isinstance(annotation, str):
        return annotation  # there is no value, or the registration reports the missing type
    plain = annotation.__origin__ if hasattr(annotation, "__metadata__") else annotation
    others = [each for each in getattr(annotation, "__metadata__", ()) if not isinstance(each, LHType)]
    return Annotated[(plain, LHType(name, masked=True), *others)]


def as_passed(parameter: Parameter, masked: Collection[str], searchable: Collection[str] = ()) -> Parameter:
    """Gives a parameter of any type one of the contract, and masks it unless masked fields are enough."""
    annotation = parameter.annotation
    if accepts_anything(annotation):
        metadata = getattr(annotation, "__metadata__", ())
        annotation = Annotated[(AnyArgument, *metadata)] if metadata else AnyArgument
    paths = masked_paths(annotation, parameter.name, masked)
    # A definition shows a default, and a search would reveal a field by trial and error.
    fields = [".".join([parameter.name, *path, ""]) for path in paths]
    is_searched = any(field.startswith(f"{name}.") or name.startswith(field) for field in fields for name in searchable)
    has_default = parameter.default is not None and parameter.default is not Parameter.empty
    if parameter.name in masked or [] in paths or is_searched or (paths and has_default):
        annotation = with_mask(annotation, input_name(parameter))
    return parameter.replace(annotation=annotation)


def masked_fields(signature: Signature, masked: Collection[str]) -> dict[str, list[Path]]:
    """Returns the paths that the server masks, by the names of the inputs and "return" (03/E-3110)."""
    parameters = signature.parameters.values()
    found = {input_name(each): masked_paths(each.annotation, each.name, masked) for each in parameters}
    found["return"] = masked_paths(signature.return_annotation, "return", masked)
    return {name: paths for name, paths in found.items() if paths and [] not in paths}


def inner_parameters(code: CodeType) -> set[str]:
    """Returns the parameters of the functions inside a function, such as its handlers."""
    names: set[str] = set()
    for inner in (constant for constant in code.co_consts if isinstance(constant, CodeType)):
        names.update(inner.co_varnames[: inner.co_argcount], inner_parameters(inner))
    return names
