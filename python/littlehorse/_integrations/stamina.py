"""Reads the policies of stamina, and applies the worker's configuration and hooks to them.

A *policy* is the options of a decorator or a retry loop as data that a run can store (`durable/policies.py`).
"""

from __future__ import annotations

import contextlib
from collections.abc import Mapping
from typing import Any

from stamina import retry_context
from stamina._config import CONFIG
from stamina.instrumentation import RetryDetails

from littlehorse._integrations.tenacity import storable_option
from littlehorse._values.registry.hooks import Hooks
from littlehorse.durable.policies import (
    LibraryFunction,
    Policy,
    package_of,
    source_name,
)

_STAMINA_WAITS = ("wait_initial", "wait_max", "wait_jitter", "wait_exp_base")


def _wrapper_policy(closure: Mapping[str, Any]) -> Policy | None:
    return _stamina_loop(closure["retry_ctx"]) if "retry_ctx" in closure else None


def _stamina_loop(loop: Any) -> Policy:
    """Returns a policy of tenacity, on which stamina is built."""
    return {
        "retry": storable_option(loop._t_kw["retry"]),
        "stop": LibraryFunction("stamina_stop", {"stop": loop._t_kw["stop"], "attempts": loop._attempts}),
        "wait": LibraryFunction("stamina_wait", {name: getattr(loop, f"_{name}") for name in _STAMINA_WAITS}),
        "before_sleep": LibraryFunction("stamina_hooks", {"name": loop._name}),
        "retry_error_callback": LibraryFunction("stamina_error", {}),
    }


def _stamina_stop(function: LibraryFunction, state: Any) -> object:
    """Applies the worker's `set_active` and `set_testing`."""
    if not CONFIG.is_active:
        return True
    if CONFIG.testing is not None:
        return state.attempt_number >= CONFIG.testing.get_attempts(function.options["attempts"])
    return function.options["stop"](state)


def _stamina_wait(function: LibraryFunction, state: object) -> object:
    loop: Any = retry_context(Exception, **function.options)
    return loop._t_kw["wait"](state)


def _stamina_hooks(function: LibraryFunction, state: Any) -> None:
    """Calls the worker's hooks. A context manager from a hook is left at once, since no run can store it."""
    details = RetryDetails(
        name=function.options["name"] if state.fn is None else source_name(state.fn),
        args=state.args,
        kwargs=state.kwargs,
        retry_num=state.attempt_number,
        wait_for=state.upcoming_sleep,
        waited_so_far=state.idle_for - state.upcoming_sleep,
        caused_by=state.outcome.exception(),
    )
    if process := getattr(CONFIG, "process_details", None):
        details = process(details)
    with contextlib.ExitStack() as stack:
        for hook in CONFIG.on_retry:
            result = hook(details)
            if isinstance(result, contextlib.AbstractContextManager):
                stack.enter_context(result)


def _stamina_error(function: LibraryFunction, state: Any) -> None:
    """Raises the last exception, or the cause of stamina's `TryAgain`."""
    error = state.outcome.exception()
    raise (error.__cause__ or error) if package_of(error) == "stamina" else error


HOOKS = Hooks(
    wrapper_policy=_wrapper_policy,
    loop_policy=_stamina_loop,
    functions={
        "stamina_stop": _stamina_stop,
        "stamina_wait": _stamina_wait,
        "stamina_hooks": _stamina_hooks,
        "stamina_error": _stamina_error,
    },
)
