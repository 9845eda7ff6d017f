"""Makes a run fail if it misuses `receive`, `ask`, `each` and the like, whatever its `except` catches (03/E-7601).

The code of these functions is frozen with each version, and raises ordinary exceptions. So a worker puts its own checks
around them when it loads a version.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterator
from types import FunctionType
from typing import Any

from littlehorse._text.class_names import FROZEN_MODULE
from littlehorse.durable import misuse
from littlehorse.durable.machine.scope import Fault, scope

_MODULES = frozenset(
    f"littlehorse.durable.library.{name}" for name in ("_broadcasts", "_timed_waits", "primitives", "signed_forms")
)


def with_checks(namespace: dict[str, object]) -> Iterator[tuple[object, object]]:
    """Adds the checks to the globals of a frozen module. Yields each replaced function with its replacement."""
    if namespace[FROZEN_MODULE] in _MODULES:
        namespace["RuntimeError"] = _in_wrong_branch  # these modules never catch it
        return
    for name, value in list(namespace.items()):
        is_replacement = type(value) is FunctionType and value.__globals__.get(FROZEN_MODULE) in _MODULES
        if is_replacement and isinstance(value, FunctionType) and value.__name__ in misuse.CHECKED_FUNCTIONS:
            namespace[name] = checked = _checked(value)
            yield value, checked


def without_checks(value: object) -> object:
    """Returns the function that `with_checks` has replaced by a value, or else that value."""
    return vars(value)["__wrapped__"] if type(value) is FunctionType and value.__globals__ is globals() else value


def _in_wrong_branch(text: str) -> BaseException:
    return Fault(text) if scope.host.forbids_losses else RuntimeError(text)


def _checked(function: FunctionType) -> Callable[..., Any]:
    name = function.__name__

    @functools.wraps(function)
    def call(*args: Any, **kwargs: Any) -> Any:
        for option in misuse.ITERABLE_OPTIONS.intersection(kwargs):
            if isinstance(kwargs[option], Iterator):
                kwargs[option] = tuple(kwargs[option])
        try:
            misuse.check_call(name, args, {option: it for option, it in kwargs.items() if option != "_place_"})
            return function(*args, **kwargs)  # which executes nothing until it is awaited
        except (TypeError, ValueError) as error:
            if scope.host.forbids_losses:
                raise Fault(misuse.refusal_text(name, error)) from None
        return function(*args, **kwargs)

    return call
