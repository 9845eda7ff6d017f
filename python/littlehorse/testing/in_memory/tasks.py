"""Decides which function executes a task in a test, and records its effects."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cached_property, partial
from types import ModuleType
from typing import Any

from littlehorse.durable.declarations import call_in_world
from littlehorse.durable.definitions import AnyTask, TaskDefinition, TaskMethod, WorkflowDefinition
from littlehorse.durable.discovery import task_below
from littlehorse.durable.mocks.replacements import with_replacement
from littlehorse.testing.in_memory.catalog import Catalog
from littlehorse.testing.in_memory.execution import Execution
from littlehorse.worker.context import WorkerContext
from littlehorse.worker.task_definition import task_methods


class TaskNotAllowed(RuntimeError):
    """A workflow or a task has called a task that the test has neither replaced nor allowed."""


class Effect:
    """An attempt whose function has returned, whether or not the workflow has learnt of it.

    Attributes:
        task: The name of the task.
        result: What the function has returned.
        key: Its `unique_idempotency_key`, which is the same for all attempts of a call.
    """

    def __init__(self, task: AnyTask, key: str, execution: Execution) -> None:
        self.task = task.name
        self.result: Any = execution.result
        self.key = key
        self._definition = task
        self._execution = execution

    def __repr__(self) -> str:
        arguments = ", ".join(f"{name}={value!r}" for name, value in self.arguments.items())
        return f"{self._definition.__name__}({arguments})"

    @cached_property
    def arguments(self) -> dict[str, Any]:
        """The arguments by the names of their parameters, without a WorkerContext."""
        try:
            bound = self._definition.__signature__.bind_partial(*self._execution.args, **self._execution.kwargs)
        except TypeError:  # its decorator has other parameters
            return {"args": self._execution.args, **self._execution.kwargs}
        bound.apply_defaults()
        return {name: value for name, value in bound.arguments.items() if not isinstance(value, WorkerContext)}


class TaskFunctions:
    """The tasks that a test has allowed or replaced."""

    def __init__(self, catalog: Catalog) -> None:
        self._catalog = catalog
        self._allowed: dict[str, AnyTask] = {}
        self._fakes: dict[str, Callable[..., Any]] = {}

    def adopt(self, other: TaskFunctions) -> None:
        """Copies the allowed and the replaced tasks of another world."""
        self._allowed |= other._allowed
        self._fakes |= other._fakes

    def allow(self, value: object) -> None:
        """Allows a task, an agent, the tasks that a module defines, or those among the methods of an object."""
        if isinstance(value, ModuleType):
            members = (task_below(member) or member for member in vars(value).values())
            found = [member for member in members if issubclass(type(member), TaskDefinition)]
            tasks = [task for task in found if task.__module__ == value.__name__]
        elif isinstance(value, WorkflowDefinition) and value.in_python is not value:
            tasks = list(self._catalog.version(value).tasks.values())
        elif not isinstance(value, TaskDefinition) and (methods := task_methods(value)):
            tasks = methods
        else:
            tasks = [self._catalog.task_of(value)]
        self._allowed |= {task.name: task for task in tasks}

    def replace(self, task: object, fake: Callable[..., Any]) -> None:
        """Makes attempts of a task call `fake` instead of the task's function."""
        self._fakes[self._catalog.task_of(task).name] = fake

    def function_of(self, task: AnyTask) -> Callable[..., Any]:
        """Returns the function for an attempt: a fake, a patch, or the allowed task. Raises TaskNotAllowed."""
        fake = self._fakes.get(task.name) or self._catalog.patches.replacement_of(task)
        if fake is not None:
            return with_replacement(task, lambda: fake).function
        allowed = self._allowed.get(task.name)
        if allowed is None or allowed.is_external:
            raise _refusal("The workflow", task)
        if isinstance(allowed, TaskMethod):
            raise TaskNotAllowed(f"{task.__qualname__} is a method: give its object to world.allow()")
        # An allowed task with the same name replaces the workflow's task. But if the workflow's task is only the
        # allowed task with decorators above `@task`, these decorators must run.
        is_decorated = allowed is not task and task_below(getattr(task, "wrapper", None)) is allowed
        return task.function if is_decorated else allowed.function

    def direct_function_of(self, task: AnyTask) -> Callable[..., Any]:
        """Returns the function for a task that another task calls directly. Raises TaskNotAllowed.

        Patches and outer decorators are not looked up, because the direct call has already gone through them.
        """
        if (fake := self._fakes.get(task.name)) is not None:
            return with_replacement(task, lambda: fake).function
        if task.name not in self._allowed:
            raise _refusal("Another task", task)
        return task.function


@dataclass
class DirectCalls:
    """Applies `allow` and `replace` to the tasks that an attempt calls directly, and records their effects."""

    functions: TaskFunctions
    effects: list[Effect]
    key: str
    callers: tuple[str, ...]
    """The names of the tasks that are being executed.

    A call of such a task comes from its own spy or decorator, and must reach the real function.
    """

    async def __call__(self, task: AnyTask, /, *args: object, **kwargs: object) -> object:
        """Executes a call, and records its effect."""
        if task.name in self.callers:
            return await task._call(partial(task.function, *args, **kwargs))
        execution = Execution(self.functions.direct_function_of(task), args=args, kwargs=kwargs)
        token = call_in_world.set(replace(self, callers=(*self.callers, task.name)))
        try:
            execution.result = await task._call(partial(execution.function, *args, **kwargs))
        finally:
            call_in_world.reset(token)
        self.effects.append(Effect(task, self.key, execution))
        return execution.result


def _refusal(caller: str, task: AnyTask) -> TaskNotAllowed:
    if task.__module__.startswith("littlehorse.agents"):
        return TaskNotAllowed("An agent calls its real model and tools: give it to world.allow(), or use mock.patch")
    name = task.__name__
    advice = f"write world.replace({name}, ...) or use mock.patch"
    if not task.is_external:
        advice += f", or world.allow({name}) if its function may really be executed"
    return TaskNotAllowed(f"{caller} calls the task {name}, which this test has not named: {advice}")
