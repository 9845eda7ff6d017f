"""Reads the policies of backoff.

A *policy* is the options of a decorator as data that a run can store (`durable/policies.py`).
"""

from __future__ import annotations

import functools
import operator
from collections.abc import Mapping
from typing import Any

import backoff._common

from littlehorse._values.registry.hooks import Hooks
from littlehorse.durable.policies import (
    LibraryFunction,
    Policy,
    package_of,
)

_BACKOFF_FUNCTIONS = ("constant", "expo", "fibo", "runtime", "full_jitter", "random_jitter")

_BACKOFF_LOGS = ("_log_backoff", "_log_giveup")


def _wrapper_policy(closure: Mapping[str, Any]) -> Policy | None:
    if "wait_gen" not in closure:
        return None
    policy = {name: _backoff_option(value) for name, value in closure.items() if name != "target"}
    for event in ("on_success", "on_backoff", "on_giveup"):
        handlers = list(map(_backoff_option, closure[event]))
        # A decorator adds its log handler whenever it is applied, also by `policy_of_decorator`. Only one is kept.
        logs = [handler for handler in handlers if isinstance(handler, LibraryFunction)]
        policy[event] = logs[:1] + handlers[len(logs) :]
    return policy


def _backoff_option(value: Any) -> object:
    """Replaces the functions of backoff. None stands for the defaults of `predicate` and `giveup`."""
    if value is operator.not_:
        return None
    if type(value) is functools.partial and package_of(value.func) == "backoff":
        return LibraryFunction(value.func.__name__, value.keywords)
    if package_of(value) != "backoff":
        return value
    if hasattr(value, "__wrapped__"):  # backoff turns plain callbacks into coroutine functions
        return _backoff_option(value.__wrapped__)
    return None if value.__name__ == "<lambda>" else LibraryFunction(value.__name__, {})


def _call_backoff(function: LibraryFunction, /, *args: object, **kwargs: object) -> object:
    module = backoff._common if function.name in _BACKOFF_LOGS else backoff
    return getattr(module, function.name)(*args, **function.options, **kwargs)


HOOKS = Hooks(
    wrapper_policy=_wrapper_policy, functions=dict.fromkeys((*_BACKOFF_FUNCTIONS, *_BACKOFF_LOGS), _call_backoff)
)
