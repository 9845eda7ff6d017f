"""Reads the *policy* of a library's decorator: the options that it was given, in a form that a run can store.

    @retry(stop=stop_after_attempt(3))      {"stop": stop_after_attempt(3), "reraise": False, ...}

`library/decorators` executes policies. Only this module knows the private parts of the libraries. It is not frozen, so
it can follow their releases without changing a digest, but the keys of a policy are stored and keep their meaning.
"""

from __future__ import annotations

import contextlib
import copy
import functools
import importlib
import inspect
import operator
from collections.abc import Callable, Generator, Mapping
from dataclasses import dataclass
from types import FunctionType, SimpleNamespace
from typing import TYPE_CHECKING, Any, NotRequired, TypedDict, TypeGuard

from littlehorse.definitions.spec_extensions import FROZEN_MODULE

if TYPE_CHECKING:
    from loguru import Logger
    from opentelemetry.trace import Tracer
    from pydantic import ConfigDict

Policy = Mapping[str, object]
"""That of any library. The keys of tenacity's are the attributes of `AsyncRetrying` in `library/decorators`."""

RETRY_FACTORIES = {"tenacity": ("retry",), "stamina": ("retry",), "backoff": ("on_exception", "on_predicate")}
"""The functions that return decorators, by their packages."""

_TENACITY_OPTIONS = (
    "sleep", "stop", "wait", "retry", "before", "after", "before_sleep", "reraise", "retry_error_cls",
    "retry_error_callback",
)  # fmt: skip
_TENACITY_DEFAULTS = ("_portable_async_sleep", "before_nothing", "after_nothing", "before_sleep_nothing")
_TYPE_CONDITIONS = ("retry_if_exception_type", "retry_if_not_exception_type", "retry_unless_exception_type")
_MESSAGE_CONDITIONS = ("retry_if_exception_message", "retry_if_not_exception_message")
_TENACITY_LOGS = ("before_log", "after_log", "before_sleep_log")
_BACKOFF_FUNCTIONS = ("constant", "expo", "fibo", "runtime", "full_jitter", "random_jitter")
_BACKOFF_LOGS = ("_log_backoff", "_log_giveup")
_STAMINA_WAITS = ("wait_initial", "wait_max", "wait_jitter", "wait_exp_base")
_LOGURU_OPTIONS = ("exception", "level", "reraise", "onerror", "exclude", "message")


class BackoffPolicy(TypedDict):
    """The arguments of `on_exception` or `on_predicate`."""

    wait_gen: Callable[..., Generator[Any, object, None]]
    wait_gen_kwargs: Mapping[str, object]
    max_tries: int | Callable[[], int] | None
    max_time: float | Callable[[], float] | None
    jitter: Callable[[float], float] | None
    on_success: list[Callable[..., object]]
    on_backoff: list[Callable[..., object]]
    on_giveup: list[Callable[..., object]]
    exception: NotRequired[type[Exception] | tuple[type[Exception], ...]]
    giveup: NotRequired[Callable[[Exception], object] | None]
    raise_on_giveup: NotRequired[bool]
    predicate: NotRequired[Callable[[object], object] | None]


class CatchPolicy(TypedDict):
    """The logger and the arguments of loguru's `catch`."""

    logger: Logger
    options: Mapping[str, Any]
    default: object


class SpanPolicy(TypedDict):
    """The tracer and the arguments of `start_as_current_span`."""

    tracer: Tracer
    args: tuple[Any, ...]
    kwargs: Mapping[str, Any]


class ValidationPolicy(TypedDict):
    """The arguments of `validate_call`."""

    config: ConfigDict
    validate_return: bool


@dataclass
class LibraryFunction:
    """A function or closure of a library, which a run cannot store. It is looked up in a fixed table at each call."""

    name: str
    options: Mapping[str, Any]

    def __call__(self, /, *args: object, **kwargs: object) -> Any:
        """Calls the library."""
        return _FUNCTIONS[self.name](self, *args, **kwargs)


def package_of(value: object) -> str:
    """Returns the package that has the code of a function, even of a wrapper, or else the class of a value."""
    module = value.__globals__.get("__name__") if type(value) is FunctionType else type(value).__module__
    return str(module).partition(".")[0]


def is_retry_factory(value: object) -> bool:
    """Returns whether a value is a function that returns a retrying decorator."""
    return type(value) is FunctionType and value.__qualname__ in RETRY_FACTORIES.get(package_of(value), ())


def is_retry_decorator(value: object) -> TypeGuard[FunctionType]:
    """Returns whether a value is the result of such a function."""
    if type(value) is not FunctionType or is_retry_factory(value):
        return False
    return value.__qualname__.partition(".")[0] in RETRY_FACTORIES.get(package_of(value), ())


def options_in(value: object) -> object:
    """Returns the policy of a wrapper, a decorator or a loop, or the part that strategies stand for; otherwise None."""
    if is_retry_decorator(value):
        return policy_of_decorator(value)
    if inspect.iscoroutinefunction(value):
        return policy_of_wrapper(value)
    if type(value) is dict and "tenacity" in map(package_of, value.values()):
        return tenacity_options(value)
    if package_of(value) != "tenacity":
        return None
    return policy_of_loop(value) if type(value).__name__ == "AsyncRetrying" else _tenacity_option(value)


def policy_of_wrapper(wrapper: object) -> Policy | None:
    """Returns the policy of a decorated coroutine function; None if its decorator is not supported."""
    read = _READERS.get(package_of(wrapper))
    if read is None or type(wrapper) is not FunctionType or not inspect.iscoroutinefunction(wrapper):
        return None
    return read(_closure(wrapper))


def policy_of_decorator(decorator: Callable[..., object]) -> Policy:
    """Returns the policy that a decorator gives a coroutine function. Raises TypeError if it is not supported."""

    async def native() -> None:
        """Stands for the function, because libraries take a lowered one for a plain function."""

    policy = policy_of_wrapper(decorator(native))
    if policy is None:
        raise TypeError(f"A workflow cannot use this release of {package_of(decorator)}")
    return policy


def policy_of_loop(loop: Any) -> Policy:
    """Returns the policy of tenacity's `AsyncRetrying` or of stamina's `retry_context`."""
    if package_of(loop) == "stamina":
        return _stamina_loop(loop)
    options = {name: getattr(loop, name) for name in _TENACITY_OPTIONS}
    options["name"] = getattr(loop, "_name", None)
    options["enabled"] = getattr(loop, "enabled", True)
    return tenacity_options(options)


def _closure(function: Any) -> dict[str, Any]:
    cells = zip(function.__code__.co_freevars, function.__closure__ or (), strict=True)
    return {name: cell.cell_contents for name, cell in cells}


def _library(module: str, name: str) -> Any:
    return getattr(importlib.import_module(module), name)


def _source_name(function: Any) -> str:
    """Returns the name of a frozen function with the module in which it was written."""
    module = getattr(inspect.unwrap(function), "__globals__", {}).get(FROZEN_MODULE)
    name = getattr(function, "__qualname__", type(function).__name__)
    return f"{module}.{name}" if module else name


def tenacity_options(options: Mapping[str, object]) -> dict[str, object]:
    """Returns keyword arguments of tenacity as a part of a policy."""
    return {name: _tenacity_option(value) for name, value in options.items()}


def _tenacity_option(value: Any) -> object:
    """Replaces what has a closure of tenacity. Its other strategies are plain instances."""
    if package_of(value) != "tenacity":
        return value
    name = value.__qualname__.partition(".")[0] if type(value) is FunctionType else type(value).__name__
    if name in _TENACITY_DEFAULTS:
        return None
    if name in _TENACITY_LOGS:
        return LibraryFunction(name, _closure(value))
    if name in _TYPE_CONDITIONS:
        return LibraryFunction(name, {"exception_types": value.exception_types})
    if name in _MESSAGE_CONDITIONS:
        return LibraryFunction(name, _message_options(value))
    if name in ("retry_any", "retry_all"):
        return type(value)(*map(_tenacity_option, value.retries))
    return value


def _message_options(condition: Any) -> dict[str, object]:
    if hasattr(condition, "match"):
        return {"message": condition.message, "match": condition.match}
    closure = _closure(condition.predicate)  # tenacity 9.1 and earlier
    if "if_predicate" in closure:
        closure = _closure(closure["if_predicate"])
    return {"message": closure.get("message"), "match": closure.get("prog")}


def _tenacity(closure: Mapping[str, Any]) -> Policy | None:
    retrying = closure.get("self")
    return policy_of_loop(retrying) if type(retrying) is _library("tenacity", "AsyncRetrying") else None


def _call_tenacity(function: LibraryFunction, state: object) -> object:
    return _library("tenacity", function.name)(**function.options)(state)


def _log_with_tenacity(function: LibraryFunction, state: Any) -> None:
    shown = copy.copy(state)
    if state.fn is not None:
        shown.fn = SimpleNamespace(__qualname__=_source_name(state.fn), __module__=None)
    _call_tenacity(function, shown)


def _stamina(closure: Mapping[str, Any]) -> Policy | None:
    return _stamina_loop(closure["retry_ctx"]) if "retry_ctx" in closure else None


def _stamina_loop(loop: Any) -> Policy:
    """Returns a policy of tenacity, on which stamina is built."""
    return {
        "retry": _tenacity_option(loop._t_kw["retry"]),
        "stop": LibraryFunction("stamina_stop", {"stop": loop._t_kw["stop"], "attempts": loop._attempts}),
        "wait": LibraryFunction("stamina_wait", {name: getattr(loop, f"_{name}") for name in _STAMINA_WAITS}),
        "before_sleep": LibraryFunction("stamina_hooks", {"name": loop._name}),
        "retry_error_callback": LibraryFunction("stamina_error", {}),
    }


def _stamina_stop(function: LibraryFunction, state: Any) -> object:
    """Applies the worker's `set_active` and `set_testing`."""
    config = _library("stamina._config", "CONFIG")
    if not config.is_active:
        return True
    if config.testing is not None:
        return state.attempt_number >= config.testing.get_attempts(function.options["attempts"])
    return function.options["stop"](state)


def _stamina_wait(function: LibraryFunction, state: object) -> object:
    loop = _library("stamina", "retry_context")(Exception, **function.options)
    return loop._t_kw["wait"](state)


def _stamina_hooks(function: LibraryFunction, state: Any) -> None:
    """Calls the worker's hooks. A context manager that one returns is left at once, since it cannot be stored."""
    config = _library("stamina._config", "CONFIG")
    details = _library("stamina.instrumentation", "RetryDetails")(
        name=function.options["name"] if state.fn is None else _source_name(state.fn),
        args=state.args,
        kwargs=state.kwargs,
        retry_num=state.attempt_number,
        wait_for=state.upcoming_sleep,
        waited_so_far=state.idle_for - state.upcoming_sleep,
        caused_by=state.outcome.exception(),
    )
    if process := getattr(config, "process_details", None):
        details = process(details)
    with contextlib.ExitStack() as stack:
        for hook in config.on_retry:
            result = hook(details)
            if isinstance(result, contextlib.AbstractContextManager):
                stack.enter_context(result)


def _stamina_error(function: LibraryFunction, state: Any) -> None:
    """Raises the last exception, or the cause of stamina's `TryAgain`."""
    error = state.outcome.exception()
    raise (error.__cause__ or error) if package_of(error) == "stamina" else error


def _backoff(closure: Mapping[str, Any]) -> Policy | None:
    if "wait_gen" not in closure:
        return None
    policy = {name: _backoff_option(value) for name, value in closure.items() if name != "target"}
    for event in ("on_success", "on_backoff", "on_giveup"):
        handlers = list(map(_backoff_option, closure[event]))
        # A decorator adds its log handler again whenever it is applied, also by `policy_of_decorator`.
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
    module = "backoff._common" if function.name in _BACKOFF_LOGS else "backoff"
    return _library(module, function.name)(*args, **function.options, **kwargs)


def _opentelemetry(closure: Mapping[str, Any]) -> SpanPolicy | None:
    manager: Any = closure.get("self")
    if getattr(getattr(manager, "func", None), "__name__", "") != "start_as_current_span":
        return None
    return {"tracer": manager.args[0], "args": manager.args[1:], "kwargs": manager.kwds}


def _loguru(closure: Mapping[str, Any]) -> CatchPolicy | None:
    if "catcher" not in closure:
        return None
    given = _closure(type(closure["catcher"]).__exit__)
    options = {name: given[name] for name in _LOGURU_OPTIONS}
    return {"logger": given["logger"], "options": options, "default": closure["default"]}


def _pydantic(closure: Mapping[str, Any]) -> ValidationPolicy | None:
    validator: Any = getattr(closure.get("wrapper"), "__self__", None)
    if not hasattr(validator, "validate_return"):
        return None
    return {"config": validator.config_wrapper.config_dict.copy(), "validate_return": validator.validate_return}


_READERS: dict[str, Callable[[Mapping[str, Any]], Policy | None]] = {
    "backoff": _backoff,
    "loguru": _loguru,
    "opentelemetry": _opentelemetry,
    "pydantic": _pydantic,
    "stamina": _stamina,
    "tenacity": _tenacity,
}
"""Each gets the closure of a wrapper from its package."""

_FUNCTIONS: dict[str, Callable[..., object]] = {
    **dict.fromkeys((*_TYPE_CONDITIONS, *_MESSAGE_CONDITIONS), _call_tenacity),
    **dict.fromkeys(_TENACITY_LOGS, _log_with_tenacity),
    **dict.fromkeys((*_BACKOFF_FUNCTIONS, *_BACKOFF_LOGS), _call_backoff),
    "stamina_stop": _stamina_stop,
    "stamina_wait": _stamina_wait,
    "stamina_hooks": _stamina_hooks,
    "stamina_error": _stamina_error,
}
"""All that a stored `LibraryFunction` can call."""
