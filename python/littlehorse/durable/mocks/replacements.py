"""Executes the mock that a test has put in the place of a task, as that task (09/E-2503).

    with mock.patch("shop.charge", return_value="receipt"): ...

The workflow's module now has a mock where the compiler expects a task. This module finds the replaced task through the
definitions and imports in the module's source. The workflow is then compiled with the real task's name, types and
options, and the worker calls the mock in place of the task's function. A *fake* is a plain function that a test has put
there instead of a mock.

`task_behind` finds the task for a mock or a fake. A mock is recognised by its class, but a fake looks like any other
function, so a test server must first have found it with `record_fakes`. The worker gets the task from `as_mocked` or
`with_replacement`, whose *switch* looks up the current replacement at each call.
"""

from __future__ import annotations

import ast
import asyncio
import inspect
import linecache
import sys
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from functools import cache, partial, update_wrapper
from importlib.util import resolve_name
from types import BuiltinMethodType, FunctionType, MethodType, ModuleType
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

from littlehorse.durable.analysis.objects import is_mock
from littlehorse.durable.declarations import declared
from littlehorse.durable.definitions import TaskDefinition
from littlehorse.durable.discovery import task_below
from littlehorse.worker.calling.traits import is_coroutine_function

AnyTask = TaskDefinition[..., Any]

_mocks_of_tasks: WeakKeyDictionary[AnyTask, tuple[dict[str, Any], str]] = WeakKeyDictionary()
"""For each task in whose place a mock was found: the variables of the module with the mock, and its name there."""


class _FakedName(NamedTuple):
    """A variable in which a fake has replaced a task."""

    variables: dict[str, Any]
    """The globals of its module."""
    name: str
    task: AnyTask


_fakes: dict[int, list[_FakedName]] = {}
"""By the id of each fake that a test server has found: the variables that hold it."""
_FAKE_CLASSES = (FunctionType, MethodType, BuiltinMethodType, partial)


def record_fakes(modules: Iterable[dict[str, Any]]) -> None:
    """Finds the functions that have replaced tasks among the variables of some modules. Only test servers call it."""
    _fakes.clear()
    task_names = {getattr(definition, "__name__", "") for definition in declared()}
    tasks = _declared_tasks()
    for variables in modules:
        for name, value in list(variables.items()):
            if type(value) not in _FAKE_CLASSES or is_mock(value):
                continue
            is_candidate = name in task_names or getattr(value, "__name__", "") != name
            if is_candidate and (task := _task_named(variables, name, tasks)) is not None:
                _fakes.setdefault(id(value), []).append(_FakedName(variables, name, task))


def task_behind_fake(value: object) -> AnyTask | None:
    """Returns the task that a recorded fake still replaces; None for any other value, or if it replaces several."""
    if id(value) not in _fakes:
        return None
    tasks = {task for variables, name, task in _fakes.get(id(value), ()) if variables.get(name) is value}
    return tasks.pop() if len(tasks) == 1 else None


def _may_be_fake(variables: dict[str, Any], name: str) -> bool:
    """Returns whether a variable holds a plain function that a test may have put in the place of a task.

    The module's source must bind that name only once, by an import or by `@task`.
    """
    value = variables.get(name)
    if type(value) not in _FAKE_CLASSES or task_below(value) is not None:
        return False
    return name in _unwrapped_names(_source_of(variables))


@cache  # each deployment asks for all modules in turn, so a smaller cache would never have a hit
def _unwrapped_names(source: str) -> set[str]:
    """Returns the names that a module binds only once, by an import or with `@task` as the first decorator."""
    counts = Counter[str]()
    names = set()
    pending: list[ast.AST] = [ast.parse(source)]
    for node in pending:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            counts[node.name] += 1
            decorator = ast.unparse(node.decorator_list[0]).partition("(")[0] if node.decorator_list else ""
            if decorator.rpartition(".")[2] == "task":
                names.add(node.name)
        elif isinstance(node, ast.alias):
            counts[node.asname or node.name] += 1
            names.add(node.asname or node.name)
        elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            counts[node.id] += 1
        else:
            pending += ast.iter_child_nodes(node)
    return {name for name in names if counts[name] == 1}


def _source_of(variables: dict[str, Any]) -> str:
    file = variables.get("__file__") or ""
    return "".join(linecache.getlines(file))


def task_behind(value: object) -> AnyTask | None:
    """Returns the task in whose place a module has this mock or fake; None for any other value."""
    if not is_mock(value):
        return task_behind_fake(value)
    for module in list(sys.modules.values()):
        variables = vars(module) if type(module) is ModuleType else {}
        for name in [name for name, bound in list(variables.items()) if bound is value]:
            if (task := _task_named(variables, name, _declared_tasks())) is not None:
                _mocks_of_tasks[task] = variables, name
                return task
    return None


def _declared_tasks() -> dict[tuple[str, str], AnyTask]:
    """Returns the latest task for each module and qualified name."""
    tasks = [definition for definition in declared() if isinstance(definition, TaskDefinition)]
    return {(task.__module__, getattr(task, "__qualname__", "")): task for task in tasks}


def _task_named(
    variables: dict[str, Any], name: str, tasks: dict[tuple[str, str], AnyTask], importers: tuple[int, ...] = ()
) -> AnyTask | None:
    """Returns the task that a module has defined or imported under a name, even if a test has replaced it since."""
    value = variables.get(name)
    if not (is_mock(value) or _may_be_fake(variables, name)):
        return value if isinstance(value, TaskDefinition) else None
    if (task := tasks.get((variables["__name__"], name))) is not None:
        return task
    importers = (*importers, id(variables))
    for module, original in _origins_of(variables, name):
        imported = getattr(sys.modules.get(module), "__dict__", variables)
        if id(imported) not in importers and (task := _task_named(imported, original, tasks, importers)) is not None:
            return task
    return None


def _origins_of(variables: dict[str, Any], name: str) -> Iterator[tuple[str, str]]:
    """Yields the module and the original name of each import in a module's source that may have bound a name."""
    for module, original, bound in _imported_names(_source_of(variables)):
        if bound in (name, "*"):
            if module.startswith(".") and not variables.get("__package__"):  # this import has failed
                continue
            yield resolve_name(module, variables["__package__"]), name if original == "*" else original


class _ImportedName(NamedTuple):
    """One name in a `from ... import`."""

    module: str
    original: str
    bound: str


@cache
def _imported_names(source: str) -> list[_ImportedName]:
    """Returns the names of each `from ... import`."""
    return [
        _ImportedName("." * statement.level + (statement.module or ""), alias.name, alias.asname or alias.name)
        for statement in ast.walk(ast.parse(source))
        if isinstance(statement, ast.ImportFrom)
        for alias in statement.names
    ]


def as_mocked(task: AnyTask) -> AnyTask:
    """Returns the task for a worker. If a workflow was compiled with a mock in its place, it executes that mock."""
    place = _mocks_of_tasks.get(task)
    if place is None:
        return task
    variables, name = place
    return with_replacement(task, lambda: variables[name] if is_mock(variables.get(name)) else None)


def with_replacement(task: AnyTask, find: Callable[[], Callable[..., Any] | None]) -> AnyTask:
    """Returns the task with its name, types and options. It executes what `find` returns, unless that is None."""
    return with_function(task, (_AsyncSwitch if is_coroutine_function(task.function) else _Switch)(task, find))


def with_function(task: AnyTask, wrapper: Callable[..., Any]) -> AnyTask:
    """Returns the task with a wrapper in place of its function."""
    variant = task._with({})
    vars(variant).pop("implementation", None)
    variant._inputs = task._inputs  # this wrapper is no decorator
    variant.function = wrapper
    return variant


class _UnlessReplaced:
    """The `__call__` of a switch. Without a replacement, it is the task's function, and adds no frame to tracebacks."""

    def __init__(self, method: Callable[..., Any]) -> None:
        self._method = method

    def __get__(self, switch: _Switch | None, owner: type | None = None) -> Callable[..., Any]:
        if switch is None:
            return self._method
        replacement = switch.find()
        return switch.task.function if replacement is None else partial(self._method, switch, replacement)


class _Switch:
    """A wrapper for a task without `async`, which calls the current replacement, or else the task's own function."""

    def __init__(self, task: AnyTask, find: Callable[[], Callable[..., Any] | None]) -> None:
        update_wrapper(self, task.function, updated=())
        self.task = task
        self.find = find

    @_UnlessReplaced
    def __call__(self, replacement: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        with _call_of(self.task, replacement, args, kwargs) as call:
            result = call()
            return _unless_mock(self.task, asyncio.run(_awaited(result)) if inspect.isawaitable(result) else result)


class _AsyncSwitch(_Switch):
    """The `_Switch` for a task with `async`."""

    @_UnlessReplaced
    async def __call__(self, replacement: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        with _call_of(self.task, replacement, args, kwargs) as call:
            result = await _awaited(call())
            return _unless_mock(self.task, result)


@contextmanager
def _call_of(task: AnyTask, replacement: Any, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Iterator[partial[Any]]:
    """Yields the call of a replacement with a task's arguments, and lets a mock compare it in any argument binding.

    A function gets the WorkerContext only if it has that parameter. A mock gets only what callers pass.
    """
    from littlehorse.durable.mocks import mock_calls  # only tests need `unittest.mock`

    if issubclass(type(replacement), TaskDefinition):
        replacement = replacement.function
    if task.call_rules.needs_binding and not _gives_only_inputs(task, args, kwargs):
        yield partial(replacement, *args, **kwargs)
        return
    wanted = {*task.signature.parameters, *(() if is_mock(replacement) else inspect.signature(replacement).parameters)}
    bound = task._inputs.signature.bind(*args, **kwargs)
    bound.apply_defaults()
    for name in bound.arguments.keys() - wanted:
        del bound.arguments[name]
    mock_calls.accept_any_binding(replacement, task.signature)  # a test may assert while a side effect waits
    args, kwargs = mock_calls.binding_for(replacement, bound)
    try:
        yield partial(replacement, *args, **kwargs)
    finally:
        mock_calls.accept_any_binding(replacement, task.signature)


def _gives_only_inputs(task: AnyTask, args: tuple[Any, ...], kwargs: dict[str, Any]) -> bool:
    try:
        task._inputs.signature.bind(*args, **kwargs)
    except TypeError:
        return False
    return True


def _unless_mock(task: AnyTask, result: object) -> object:
    """Returns None for the result of a mock without a `return_value`. Raises TypeError for a prepared mock."""
    from littlehorse.durable.mocks import mock_calls  # only tests need `unittest.mock`

    if not is_mock(result):
        return result
    if mock_calls.is_prepared(result) and task.signature.return_annotation not in (None, type(None)):
        raise TypeError(
            f"The mock of {task.name} has returned {result!r}, which a run cannot store: return a real value"
        )
    return None


async def _awaited(result: object) -> object:
    """Returns the final result. An `AsyncMock` that spies on a task returns the call of that task."""
    while inspect.isawaitable(result):
        result = await result
    return result
