"""Reads the policies of tenacity, and registers the outcome of an attempt, which has a lock.

A *policy* is the options of a decorator or a retry loop as data that a run can store (`durable/policies.py`). A
*strategy* is one of tenacity's objects in these options, such as `stop_after_attempt(3)`.
"""

from __future__ import annotations

import copy
import dis
import functools
import inspect
from collections.abc import Mapping, Sequence
from types import FunctionType, SimpleNamespace
from typing import Any

import tenacity
from tenacity import Future

from littlehorse._values.registry.encodings import add_state_encoding
from littlehorse._values.registry.hooks import Hooks
from littlehorse.durable.policies import (
    LibraryFunction,
    Policy,
    closure_of,
    package_of,
    source_name,
    tenacity_options,
)

_TENACITY_OPTIONS = (
    "sleep", "stop", "wait", "retry", "before", "after", "before_sleep", "reraise", "retry_error_cls",
    "retry_error_callback",
)  # fmt: skip
_TENACITY_DEFAULTS = ("_portable_async_sleep", "before_nothing", "after_nothing", "before_sleep_nothing")
_TYPE_CONDITIONS = ("retry_if_exception_type", "retry_if_not_exception_type", "retry_unless_exception_type")
_MESSAGE_CONDITIONS = ("retry_if_exception_message", "retry_if_not_exception_message")
_TENACITY_LOGS = ("before_log", "after_log", "before_sleep_log")
_SYNONYMS = {"initial": "multiplier", "multiplier": "initial"}
"""The parameter of `wait_exponential_jitter` that 9.2 has renamed."""


def storable_option(value: Any) -> object:
    """Returns an option as a run can store it. A strategy of tenacity that holds a closure is replaced by its name."""
    if package_of(value) != "tenacity":
        return value
    name = value.__qualname__.partition(".")[0] if type(value) is FunctionType else type(value).__name__
    if name in _TENACITY_DEFAULTS:
        return None
    if name in _TENACITY_LOGS:
        return LibraryFunction(name, closure_of(value))
    if name in _TYPE_CONDITIONS:
        return LibraryFunction(name, {"exception_types": value.exception_types})
    if name in _MESSAGE_CONDITIONS:
        return LibraryFunction(name, _message_options(value))
    if name in ("retry_any", "retry_all"):
        return type(value)(*map(storable_option, value.retries))
    return value


@functools.cache
def _assigned_by(constructor: FunctionType) -> set[str]:
    return {step.argval for step in dis.get_instructions(constructor) if step.opname == "STORE_ATTR"}


def _renew_option(option: object) -> None:
    """Raises TypeError if this release lacks a parameter of a stored callback, so that the worker declines the run."""
    if not isinstance(option, LibraryFunction):
        _renew_strategy(option)
    elif option.name in HOOKS.functions and (unknown := option.options.keys() - _parameters_of(option.name)):
        raise TypeError(f"{option.name} has no option {min(unknown)} in this release of tenacity")


@functools.cache
def _parameters_of(name: str) -> frozenset[str]:
    return frozenset(inspect.signature(getattr(tenacity, name)).parameters)


def _renew_strategy(strategy: object) -> None:
    """Calls the installed constructor with the stored arguments, if it keeps them in other attributes (03/E-4504).

    The stored attributes stay, so that the run can return to a worker with the other release. Raises TypeError if this
    release cannot do what was written.
    """
    cls = next(base for base in type(strategy).__mro__ if base.__module__.startswith("tenacity."))
    constructor = inspect.getattr_static(cls, "__init__")
    stored = vars(strategy)
    if type(constructor) is not FunctionType or _assigned_by(constructor) <= stored.keys():
        return
    parameters = inspect.signature(cls).parameters
    arguments = {}
    for name, value in stored.items():
        parameter = name if name in _assigned_by(constructor) else _SYNONYMS.get(name, name)
        if parameter in parameters:
            arguments[parameter] = value
        elif value and cls is type(strategy):  # an option of 0 or None is switched off
            raise TypeError(f"{cls.__name__} has no option {name} in this release of tenacity")
    if arguments:  # a subclass need not have called the constructor
        stored.update(vars(cls(**arguments)) | stored)


def _message_options(condition: Any) -> dict[str, object]:
    if hasattr(condition, "match"):
        return {"message": condition.message, "match": condition.match}
    closure = closure_of(condition.predicate)  # tenacity 9.1 and earlier
    if "if_predicate" in closure:
        closure = closure_of(closure["if_predicate"])
    return {"message": closure.get("message"), "match": closure.get("prog")}


def _wrapper_policy(closure: Mapping[str, Any]) -> Policy | None:
    retrying = closure.get("self")
    return _loop_policy(retrying) if type(retrying) is tenacity.AsyncRetrying else None


def _call_tenacity(function: LibraryFunction, state: object) -> object:
    return getattr(tenacity, function.name)(**function.options)(state)


def _log_with_tenacity(function: LibraryFunction, state: Any) -> None:
    shown = copy.copy(state)
    if state.fn is not None:
        shown.fn = SimpleNamespace(__qualname__=source_name(state.fn), __module__=None)
    _call_tenacity(function, shown)


def _loop_policy(loop: object) -> Policy:
    options = {name: getattr(loop, name) for name in _TENACITY_OPTIONS}
    options["name"] = getattr(loop, "_name", None)
    options["enabled"] = getattr(loop, "enabled", True)
    return tenacity_options(options)


def _restore_last_attempt(names: Sequence[str], attributes: dict[str, object]) -> None:
    """Rebuilds the failed attempt in a `RetryError`, whose exception has arrived as the cause."""
    number = getattr(attributes.get("last_attempt"), "__dict__", {}).get("attempt_number")
    cause = attributes.get("__cause__")
    if "tenacity.RetryError" in names and number is not None and isinstance(cause, BaseException):
        attributes["last_attempt"] = Future.construct(number, cause, True)


def _outcome_data(outcome: Future) -> list[object]:
    return [outcome.attempt_number, outcome.exception() if outcome.failed else outcome.result(), outcome.failed]


add_state_encoding("tenacity.Future", Future, _outcome_data, lambda data: Future.construct(*data))
HOOKS = Hooks(
    complete_error=_restore_last_attempt,
    wrapper_policy=_wrapper_policy,
    loop_policy=_loop_policy,
    storable_option=storable_option,
    renew_option=_renew_option,
    functions={
        **dict.fromkeys((*_TYPE_CONDITIONS, *_MESSAGE_CONDITIONS), _call_tenacity),
        **dict.fromkeys(_TENACITY_LOGS, _log_with_tenacity),
    },
)
