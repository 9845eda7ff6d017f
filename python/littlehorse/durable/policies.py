"""Reads the *policy* of a library's decorator: the options that it was given, in a form that a run can store.

    @retry(stop=stop_after_attempt(3))      {"stop": stop_after_attempt(3), "reraise": False, ...}

A run cannot store the library's own wrapper, so `library/decorators` replaces it, and executes the policy. Stored
versions import this module by its path. What depends on a library's release is left to `_integrations/`, which is not
frozen and can therefore change without changing a digest. The keys of a policy are stored and keep their meaning.
"""

from __future__ import annotations

import contextlib
import functools
import inspect
import sys
from collections.abc import Callable, Collection, Generator, Mapping
from dataclasses import dataclass
from types import FunctionType
from typing import TYPE_CHECKING, Any, NotRequired, TypedDict, TypeGuard

from littlehorse._text.class_names import FROZEN_MODULE, cached_by_class
from littlehorse._values.libraries import LIBRARIES, RETRY_ENGINE
from littlehorse._values.registry.hooks import UnsupportedLibrary, blaming_version, load_library, version_problem

if TYPE_CHECKING:
    from loguru import Logger
    from opentelemetry.trace import Tracer
    from pydantic import ConfigDict

Policy = Mapping[str, object]
"""The policy of any library's decorator. For tenacity, its keys are the attributes of `AsyncRetrying` in
`library/decorators`."""

RETRY_FACTORIES = {
    package: library.retry_factories for package, library in LIBRARIES.items() if library.retry_factories
}
"""The functions that return decorators, by their packages."""


class BackoffPolicy(TypedDict):
    """The arguments of `on_exception` or `on_predicate`."""

    wait_gen: Callable[..., Generator[Any, object]]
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
        return _function_named(self.name)(self, *args, **kwargs)


def package_of(value: object) -> str:
    """Returns the package that defines a function, or the class of any other value.

    For a function it reads the globals, because `functools.wraps` gives a wrapper the `__module__` of another package.
    """
    module = value.__globals__.get("__name__") if type(value) is FunctionType else type(value).__module__
    return str(module).partition(".")[0]


def is_retry_factory(value: object) -> bool:
    """Returns whether a value is a function that returns a retrying decorator."""
    return type(value) is FunctionType and value.__qualname__ in RETRY_FACTORIES.get(package_of(value), ())


def is_retry_decorator(value: object) -> TypeGuard[FunctionType]:
    """Returns whether a value is a retrying decorator, as a function in `RETRY_FACTORIES` returns it."""
    if type(value) is not FunctionType or is_retry_factory(value):
        return False
    return value.__qualname__.partition(".")[0] in RETRY_FACTORIES.get(package_of(value), ())


def options_in(value: object) -> object:
    """Returns the policy of a decorated function, a decorator or a retry loop; None for an unrelated value.

    For a strategy of tenacity, such as `stop_after_attempt(3)`, or a dict of strategies, it returns that part of a
    policy.
    """
    if is_retry_decorator(value):
        return policy_of_decorator(value)
    if inspect.iscoroutinefunction(value):
        return policy_of_wrapper(value)
    if type(value) is dict and RETRY_ENGINE in map(package_of, value.values()):
        return tenacity_options(value)
    if package_of(value) != RETRY_ENGINE:
        return None
    return policy_of_loop(value) if type(value).__name__ == "AsyncRetrying" else _storable_option(value)


def policy_of_wrapper(wrapper: object) -> Policy | None:
    """Returns the policy of a decorated coroutine function; None if its decorator is not supported."""
    library = LIBRARIES.get(package_of(wrapper))
    if library is None or not library.has_decorators:
        return None
    if type(wrapper) is not FunctionType or not inspect.iscoroutinefunction(wrapper):
        return None
    package = package_of(wrapper)
    read = load_library(package).wrapper_policy
    with blaming_version(package):
        policy = None if read is None else read(closure_of(wrapper))
    if policy is None and library.retry_factories and (problem := version_problem(package)):
        raise UnsupportedLibrary(problem)
    return policy


def policy_of_decorator(decorator: Callable[..., object]) -> Policy:
    """Returns the policy that a decorator gives a coroutine function. Raises TypeError if it is not supported."""

    async def native() -> None:
        """A native coroutine function to decorate. Libraries would take a lowered function for a plain one."""

    policy = policy_of_wrapper(decorator(native))
    if policy is None:
        raise TypeError(f"A workflow cannot use this release of {package_of(decorator)}")
    return policy


def policy_of_loop(loop: object) -> Policy:
    """Returns the policy of tenacity's `AsyncRetrying` or of stamina's `retry_context`."""
    read = load_library(package_of(loop)).loop_policy or load_library(RETRY_ENGINE).loop_policy
    assert read is not None
    with blaming_version(package_of(loop)):
        return read(loop)


def renew_strategies(packages: Collection[str], loaded: Callable[[], Mapping[int, object]]) -> None:
    """Adapts the strategies and callbacks among objects loaded from rows to the installed release of tenacity.

    Another release may have stored them. `loaded` returns the objects. Raises TypeError.
    """
    if RETRY_ENGINE in sys.modules and not RETRY_FACTORIES.keys().isdisjoint(packages):
        for value in loaded().values():
            if type(value) is LibraryFunction or (callable(value) and _is_strategy_class(type(value))):
                renew = load_library(RETRY_ENGINE).renew_option
                assert renew is not None
                renew(value)


@cached_by_class
def _is_strategy_class(cls: type) -> bool:
    return any(base.__module__ in (f"{RETRY_ENGINE}.wait", f"{RETRY_ENGINE}.stop") for base in cls.__mro__)


def _storable_option(value: object) -> object:
    convert = load_library(RETRY_ENGINE).storable_option if package_of(value) == RETRY_ENGINE else None
    return value if convert is None else convert(value)


@functools.cache
def _function_named(name: str) -> Callable[..., object]:
    """Returns the function that an integration offers under a name. Raises KeyError.

    Only imported libraries are searched, because loading a version imports the libraries that it uses.
    """
    for package in RETRY_FACTORIES:
        with contextlib.suppress(UnsupportedLibrary):  # the workflow may use another library
            if package in sys.modules and name in (functions := load_library(package).functions):
                return functions[name]
    raise KeyError(f"this worker has no supported version of the library with {name}")


def closure_of(function: Any) -> dict[str, Any]:
    """Returns the variables that a function shares with the function around it."""
    cells = zip(function.__code__.co_freevars, function.__closure__ or (), strict=True)
    return {name: cell.cell_contents for name, cell in cells}


def source_name(function: Any) -> str:
    """Returns the name of a frozen function with the module in which it was written."""
    module = getattr(inspect.unwrap(function), "__globals__", {}).get(FROZEN_MODULE)
    name = getattr(function, "__qualname__", type(function).__name__)
    return f"{module}.{name}" if module else name


def tenacity_options(options: Mapping[str, object]) -> dict[str, object]:
    """Returns keyword arguments of tenacity as a part of a policy."""
    return {name: _storable_option(value) for name, value in options.items()}
