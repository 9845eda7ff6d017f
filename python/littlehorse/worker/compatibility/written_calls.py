"""Makes a call as its caller has written it (04/E-3302). `_definitions/calls.py` describes how it travels."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Sequence
from functools import partial
from inspect import Parameter, Signature

from littlehorse._definitions.calls import (
    BINDING_ANNOTATION,
    ArgumentBinding,
    Arguments,
    checked_binding,
    has_arguments,
    joined,
)
from littlehorse._values.compiled import converter_for
from littlehorse._values.passing.conditions import has_validators, require_bounds, validated_argument
from littlehorse.model.type_definition_pb2 import VariableValue
from littlehorse.worker.task_definition import function_name, written_signature

VARIADIC = (Parameter.VAR_POSITIONAL, Parameter.VAR_KEYWORD)


def is_wrapped(function: object) -> bool:
    """Returns whether a call reaches other code first than the function whose signature `inspect` shows."""
    if hasattr(function, "__wrapped__"):
        return True
    if isinstance(function, partial):
        return is_wrapped(function.func)
    if inspect.isroutine(function):
        return hasattr(function, "__signature__")
    return hasattr(type(function).__call__, "__wrapped__")


def outermost_signature(function: Callable[..., object]) -> Signature:
    """Returns the signature of the code that a call reaches first."""
    return written_signature(function, follows_wrapped=False)


def read_binding(value: VariableValue) -> ArgumentBinding:
    """Returns the content of the input BINDING_INPUT. Raises SerdeException and ValueError."""
    return checked_binding(converter_for(BINDING_ANNOTATION).read(value) if value.WhichOneof("value") else None)


def written_call(
    function: Callable[..., object],
    parameters: Sequence[Parameter],
    values: Sequence[object],
    argument_binding: ArgumentBinding,
    validated: Sequence[Parameter],
) -> Arguments:
    """Returns the arguments for a function. Raises TypeError and ValueMismatch for a binding that evades a check.

    `validated` has the parameters whose validators apply to the arguments in the binding, because the call enters.
    """
    call = joined(parameters, values, argument_binding)
    is_by_name = argument_binding == {"positional": 0}
    # A sender that knows only the names of the inputs cannot pass them by position, so do that for it if necessary.
    if is_by_name and not _accepts(outermost_signature(function), call):
        return joined(parameters, values, ArgumentBinding())
    if has_arguments(argument_binding):
        return _checked_call(function, parameters, call, argument_binding, validated)
    return call


def _accepts(signature: Signature, call: Arguments) -> bool:
    try:
        signature.bind(*call.args, **call.kwargs)
    except TypeError:
        return False
    return True


def _checked_call(
    function: Callable[..., object],
    parameters: Sequence[Parameter],
    call: Arguments,
    argument_binding: ArgumentBinding,
    validated: Sequence[Parameter],
) -> Arguments:
    """Applies the conditions of parameters to the arguments in an argument binding, which no schema has checked."""
    keywords = argument_binding.get("kwargs", {}).keys()
    if fixed := sorted(keywords & _fixed_keywords(function)):
        raise TypeError(f"{function_name(function)} has a fixed value for {', '.join(fixed)}")
    declared = written_signature(function)
    bounded = {parameter.name: parameter for parameter in parameters}
    entering = {parameter.name: parameter for parameter in validated if has_validators(parameter.annotation)}

    def checked(name: str, value: object) -> object:
        if name in entering:
            return validated_argument(value, entering[name])
        if name in bounded:
            require_bounds(value, bounded[name])
        return value

    args = list(call.args)
    if "args" in argument_binding and _accepts(declared, call):
        first = len(args) - len(argument_binding["args"])
        names = [name for name, it in declared.parameters.items() if it.kind <= Parameter.POSITIONAL_OR_KEYWORD]
        args[first : len(names)] = map(checked, names[first:], args[first:])
    return Arguments(args, {name: checked(name, it) if name in keywords else it for name, it in call.kwargs.items()})


def _fixed_keywords(function: Callable[..., object]) -> set[str]:
    """Returns the keywords that `functools.partial` has bound. They are the worker's, so no caller may replace them."""
    inner = inspect.unwrap(function, stop=lambda layer: isinstance(layer, partial))
    return {*inner.keywords, *_fixed_keywords(inner.func)} if isinstance(inner, partial) else set()
