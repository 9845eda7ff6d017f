"""Reads the parameters of decorated functions: which of them are inputs, and by which annotations values are passed.

An *input* is a parameter that the TaskDef or the WfSpec declares, so that the server stores and shows its value. In
`charge(order: Order, *tags, db: Connection = DB)`, only `order` is an input: `tags` travel in the argument binding, and
a connection cannot be passed at all.

The *path* of a masked field is the list of keys that lead to it. The empty path `[]` stands for the whole value.
"""

from __future__ import annotations

import ast
from collections.abc import Callable, Collection, Mapping
from functools import partial
from inspect import Parameter, Signature
from itertools import takewhile
from types import CodeType, NoneType, SimpleNamespace
from typing import Annotated, Any, ForwardRef, NamedTuple, get_args, get_type_hints

from littlehorse._definitions.calls import CallRules
from littlehorse._definitions.spec_schemas import PLAIN_CLASSES
from littlehorse._values.converter.as_sent import is_plain, name_as_sent
from littlehorse._values.notes.annotations import AnyArgument, accepts_anything, is_passable, record_classes_in
from littlehorse._values.notes.secrets import Path
from littlehorse._values.passing.conditions import has_validators
from littlehorse._values.passing.masked_fields import masked_paths
from littlehorse.durable.wrappers import changes_positions
from littlehorse.worker.compatibility.written_calls import VARIADIC, is_wrapped, outermost_signature
from littlehorse.worker.context import WorkerContext
from littlehorse.worker.task_definition import (
    LHType,
    annotation_namespace,
    function_name,
    input_name,
    is_masked,
    resolved_signature,
    written_signature,
)

FindDefaults = Callable[[Callable[..., object], list[Parameter]], tuple[str, ...]]
"""A function that names the parameters whose defaults may differ between machines, as in `key=os.environ["KEY"]`.
Callers do not send such a default: the worker that executes the call fills in its own."""


class Inputs(NamedTuple):
    """The way in which the arguments of a function are passed to a worker."""

    signature: Signature
    """The parameters that are inputs or a WorkerContext, with the annotations by which they are passed."""
    rules: CallRules
    leading: int
    """How many of the function's first parameters are in `signature`, before one is left out or is keyword-only. A
    worker can pass that many arguments by position."""


def parameter_names(function: Callable[..., Any]) -> list[str]:
    """Returns the names without evaluating annotations, which may name later classes."""
    return list(written_signature(function).parameters)


def unknown_parameters(function: Callable[..., Any], names: Collection[str]) -> list[str]:
    """Returns the `names` that are parameters neither of a function nor of its outermost decorator's wrapper."""
    declared = written_signature(function).parameters
    if any(parameter.kind is Parameter.VAR_KEYWORD for parameter in declared.values()):
        return []
    return sorted(set(names) - declared.keys() - outermost_signature(function).parameters.keys())


def lenient_signature(function: Callable[..., Any]) -> Signature:
    """Returns the resolved signature, with `Any` for each annotation that cannot be resolved (03/E-3320).

    Raises ValueError if that would lose a mask.
    """
    signature = resolved_signature(function)
    namespace = {"Annotated": Annotated, "LHType": LHType, "WorkerContext": WorkerContext}
    resolve = partial(_resolved_or_any, function, namespace | annotation_namespace(function))
    parameters = [
        parameter.replace(annotation=resolve(parameter.annotation)) for parameter in signature.parameters.values()
    ]
    return signature.replace(parameters=parameters, return_annotation=resolve(signature.return_annotation))


def _resolved_or_any(function: Callable[..., Any], namespace: Mapping[str, object], annotation: Any) -> Any:
    """Evaluates an annotation that is or contains a string. If that fails, `Any` takes the place of its type.

    The metadata of `Annotated` is kept if possible. Raises ValueError if an LHType, which may be a mask, would be lost.
    """
    if not isinstance(annotation, str) and (not _has_text(annotation) or is_passable(annotation)):
        return annotation
    for candidate in (annotation, _with_any_type(annotation)):
        try:
            holder = SimpleNamespace(__annotations__={"value": candidate})
            return get_type_hints(holder, dict(namespace), include_extras=True)["value"]
        except Exception as error:  # evaluating an annotation can raise anything
            problem = error
    if LHType.__name__ in str(annotation):
        raise ValueError(f"{function_name(function)}: the LHType in {annotation} cannot be applied: {problem}")
    return Any


def _has_text(annotation: object) -> bool:
    """Returns whether an annotation has a part that is still a string, as `list["Order"]` has."""
    return isinstance(annotation, str | ForwardRef) or any(map(_has_text, get_args(annotation)))


def _with_any_type(annotation: Any) -> Any:
    """Returns `Annotated[Any, ...]` for an annotation with metadata, and any other annotation as it is."""
    if hasattr(annotation, "__metadata__"):
        return Annotated[(Any, *annotation.__metadata__)]
    try:
        tree = ast.parse(getattr(annotation, "__forward_arg__", str(annotation)), mode="eval").body
    except SyntaxError:
        return annotation
    match tree:
        case ast.Subscript(ast.Name("Annotated") | ast.Attribute(_, "Annotated"), ast.Tuple([_, *metadata])):
            return f"Annotated[object, {', '.join(map(ast.unparse, metadata))}]"
    return annotation


def with_mask(annotation: Any, name: str) -> Any:
    """Returns an annotation that marks its input or result as masked.

    A missing annotation or None is returned unchanged, so the caller must keep track of that mask itself.
    """
    if annotation in (Signature.empty, None, NoneType):
        return annotation
    plain = annotation.__origin__ if hasattr(annotation, "__metadata__") else annotation
    others = [each for each in getattr(annotation, "__metadata__", ()) if not isinstance(each, LHType)]
    return Annotated[(plain, LHType(name, masked=True), *others)]


def as_passed(parameter: Parameter, masked: Collection[str], searchable: Collection[str] = ()) -> Parameter:
    """Returns a parameter with the annotation by which its argument is passed.

    A parameter that accepts anything gets `AnyArgument`. A parameter with masked fields is masked as a whole if it has
    a default, or if a search could reveal one of these fields.
    """
    annotation = parameter.annotation
    if accepts_anything(annotation):
        metadata = getattr(annotation, "__metadata__", ())
        annotation = Annotated[(AnyArgument, *metadata)] if metadata else AnyArgument
    paths = masked_paths(annotation, parameter.name, masked)
    # Masking single fields is not enough in two cases: the TaskDef or WfSpec shows a default to every reader, and
    # searching for guessed values would reveal a searchable field.
    fields = [".".join([parameter.name, *path, ""]) for path in paths]
    is_searched = any(field.startswith(f"{name}.") or name.startswith(field) for field in fields for name in searchable)
    has_default = parameter.default is not None and parameter.default is not Parameter.empty
    if parameter.name in masked or [] in paths or is_searched or (paths and has_default):
        annotation = with_mask(annotation, input_name(parameter))
    return parameter.replace(annotation=annotation)


def masked_fields(signature: Signature, masked: Collection[str]) -> dict[str, list[Path]]:
    """Returns the paths of the fields that the server masks, by the names of the inputs and "return" (03/E-3110).

    A value that is masked as a whole is left out, because it needs no paths.
    """
    parameters = signature.parameters.values()
    found = {input_name(each): masked_paths(each.annotation, each.name, masked) for each in parameters}
    found["return"] = masked_paths(signature.return_annotation, "return", masked)
    return {name: paths for name, paths in found.items() if paths and [] not in paths}


def inputs_of(
    function: Callable[..., Any], signature: Signature, has_masks: bool, find_defaults: FindDefaults
) -> Inputs:
    """Selects the inputs of a function that a Python worker calls. Other arguments travel in the argument binding."""
    has_wrapper = is_wrapped(function)

    def is_input(parameter: Parameter) -> bool:
        if parameter.kind in VARIADIC:
            return False
        # A default or a decorator may supply what no caller could pass, such as a connection.
        is_supplied = has_wrapper or parameter.default is not Parameter.empty
        return not is_supplied or parameter.annotation is WorkerContext or is_passable(parameter.annotation)

    parameters = list(signature.parameters.values())
    kept = list(filter(is_input, parameters))
    leading = sum(parameter.kind is not Parameter.KEYWORD_ONLY for parameter in takewhile(is_input, parameters))
    given = [parameter for parameter in kept if parameter.annotation is not WorkerContext]
    defaults = find_defaults(function, given)
    optional = (it for it in given if it.default is not None and it.default is not Parameter.empty)
    unvalidated = tuple(it.name for it in optional if has_validators(it.annotation))
    if not has_wrapper and len(kept) == len(parameters):
        return Inputs(signature, CallRules(defaults, unvalidated_defaults=unvalidated), leading)
    rules = CallRules(
        defaults,
        unvalidated_defaults=unvalidated,
        needs_binding=True,
        is_wrapped=has_wrapper,
        is_masked=has_masks or any(map(_has_mask, parameters)),
        # If a decorator shifts the positional arguments, a position does not tell which input an argument belongs to.
        positions=min(leading, len(given)) if _begins_with(function, [*signature.parameters]) else 0,
    )
    result = signature.return_annotation
    is_usable = result in (None, NoneType) or is_passable(result)
    return Inputs(Signature(kept, return_annotation=result if is_usable else Any), rules, leading)


def _has_mask(parameter: Parameter) -> bool:
    return is_masked(parameter.annotation) or bool(masked_paths(parameter.annotation, parameter.name, ()))


def _begins_with(function: Callable[..., Any], names: list[str]) -> bool:
    """Returns whether `names` begins with the positional parameters of the function's outermost decorator.

    `names` are the function's own parameters. The result is also False if a decorator is known to change positions.
    """
    outer = outermost_signature(function).parameters.values()
    positional = [parameter.name for parameter in outer if parameter.kind <= Parameter.POSITIONAL_OR_KEYWORD]
    return positional == names[: len(positional)] and not changes_positions(function)


def inner_parameters(code: CodeType) -> set[str]:
    """Returns the parameter names of all functions nested in a function, such as the event handlers of a workflow."""
    names: set[str] = set()
    for inner in (constant for constant in code.co_consts if isinstance(constant, CodeType)):
        names.update(inner.co_varnames[: inner.co_argcount], inner_parameters(inner))
    return names


def plain_classes(signature: Signature) -> dict[str, list[str]]:
    """Returns the key PLAIN_CLASSES for the schemas of a function, unless it would be empty."""
    names = sorted({name_as_sent(cls) for cls in record_classes_in(signature) if is_plain(cls)})
    return {PLAIN_CLASSES: names} if names else {}
