"""Records the declared tasks and workflows, and lets them work with `inspect`, other decorators and mocks."""

from __future__ import annotations

import inspect
import itertools
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextvars import ContextVar
from functools import cached_property, wraps
from inspect import Signature
from types import FrameType, FunctionType
from typing import TYPE_CHECKING, Any, NoReturn
from weakref import WeakKeyDictionary, WeakValueDictionary

from littlehorse._values.classes import claim_package
from littlehorse.worker.plain_calls import is_recording, recorded

_declared: WeakValueDictionary[int, Any] = WeakValueDictionary()
_numbers = itertools.count()

called_as_function: ContextVar[Any] = ContextVar("called_as_function", default=None)
"""The task whose plain function a worker is calling through further decorators, which are written above `@task`."""

call_in_world: ContextVar[Callable[..., Awaitable[Any]] | None] = ContextVar("call_in_world", default=None)
"""The function that executes direct calls of tasks during an attempt in a test world. It gets the task first."""

stray_handlers: WeakKeyDictionary[FunctionType, str] = WeakKeyDictionary()
"""The methods and functions that have `@on` or `@on_request` outside a workflow, each with that decorator's call."""

TASK_START = (
    "{name} is a task, and only a workflow has start(). To run it beside the workflow, write "
    "asyncio.create_task({name}(...)); to let it outlive the run, start a workflow that awaits it"
)


def declare(definition: object) -> None:
    """Records a task or a workflow for as long as it exists."""
    _declared[next(_numbers)] = definition
    package = str(definition.__module__).partition(".")[0]
    # A package counts as part of the program only if its own code declares the task. So
    # `task(requests.get, name=...)` does not claim that library.
    if any(str(frame.f_globals.get("__name__")).partition(".")[0] == package for frame in _callers()):
        claim_package(package)


def claim_calling_package() -> None:
    """Counts the package that is calling the SDK as the program's own. An agent has no function that would name it."""
    modules = (str(frame.f_globals.get("__name__")) for frame in _callers())
    if module := next((each for each in modules if each.partition(".")[0] != "littlehorse"), None):
        claim_package(module)


def running_module() -> str:
    """Returns the name of the module whose top level is being executed; empty if there is none."""
    names = (frame.f_globals.get("__name__", "") for frame in _callers() if frame.f_code.co_name == "<module>")
    return str(next(names, ""))


def _callers() -> Iterator[FrameType]:
    frame: FrameType | None = sys._getframe(1)
    while frame is not None:
        yield frame
        frame = frame.f_back


def declared() -> list[Any]:
    """Returns the tasks and workflows in the order of their definition."""
    return [definition for reference in _declared.valuerefs() if (definition := reference()) is not None]


class InstanceSignature(cached_property[Signature]):
    """A `__signature__` that is None on the class, so that `inspect` and `help` still show its constructor."""

    def __get__(self, instance: Any, owner: type[Any] | None = None) -> Any:
        return None if instance is None else super().__get__(instance, owner)


def _celery_method(method: str) -> cached_property[NoReturn]:
    """Returns a stand-in for a method of Celery's tasks, whose AttributeError shows what to write (09/E-3250)."""

    def refuse(definition: object) -> NoReturn:
        name = getattr(definition, "__name__", "function")
        is_task = hasattr(definition, "declared_options")
        plain, with_options = ("run_task", "task") if is_task else ("start", "workflow")
        raise AttributeError(
            f"{name} has no method {method}. Write client.{plain}({name}, ...), or with options "
            f"client.{with_options}({name}, delay=60)(...). In a transaction, use the outbox instead of a client"
        )

    return cached_property(refuse)  # unlike a property, it lets a program assign a method of its own


def _refuse_start(task: object) -> NoReturn:
    raise AttributeError(TASK_START.format(name=getattr(task, "__name__", "function")))


class NeedsCall:
    """A base class that makes `mock.patch` replace a task or a workflow with an AsyncMock.

    `mock.patch` does that for any awaitable, so the class has an `__await__`, which only raises an error. Other
    decorators still see an ordinary callable.
    """

    if not TYPE_CHECKING:
        delay = _celery_method("delay")
        apply_async = _celery_method("apply_async")
        start = cached_property(_refuse_start)  # a workflow overrides it

        def __dir__(self) -> list[str]:
            """Leaves out the missing methods, so that a mock with this spec lacks them too."""
            missing = {name for name in ("delay", "apply_async", "start") if not hasattr(self, name)}
            return [name for name in super().__dir__() if name not in missing]

        def __await__(self) -> NoReturn:
            raise TypeError(f"{self.__name__} must be called before it is awaited: write `await {self.__name__}(...)`")


class CallOfTask:
    """The descriptor for the `__call__` method of a task.

    While the task is `called_as_function`, it returns the plain function, whose result need not be a coroutine.
    Otherwise it checks for a forgotten `await`, and returns the `async` method. A wrapper function could do the same,
    but frameworks would no longer recognise a coroutine function. Only inside an attempt is the method wrapped, so that
    the attempt learns of its calls.
    """

    def __init__(self, method: Callable[..., Any], check: Callable[[Any, FrameType], None]) -> None:
        self._method = method
        self._check = check

    def __get__(self, task: Any, owner: type | None = None) -> Any:
        if task is not None and task is called_as_function.get():
            return task.function
        if task is None:
            return self._method
        self._check(task, sys._getframe(1))
        method = self._method.__get__(task, owner)
        if not is_recording():
            return method
        return inspect.markcoroutinefunction(
            wraps(method)(lambda *args, **kwargs: recorded(method(*args, **kwargs), task.__name__))
        )
