"""Turns the tests of the installed interpreter into workflows, and runs them with a reload after every step."""

from __future__ import annotations

import ast
import json
import re
import shutil
import subprocess
import sys
import unittest
from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

from littlehorse.durable.machine.futures import Task
from littlehorse.durable.machine.loop import Loop
from littlehorse.durable.machine.scope import scope
from littlehorse.durable.machine.tracking import touch
from littlehorse.durable.state.heap import Heap
from tests.durable.generated.comparison import imported
from tests.durable.simulated.runs import SimulatedRun
from tests.durable.simulated.workers import Mode

FILES = (
    *(f"test_asyncio/test_{it}" for it in ("taskgroups", "timeouts", "locks", "queues", "waitfor")),
    "test_contextlib_async",
)

_ASSERTIONS = unittest.TestCase()
_WORKFLOW = """
@workflow
async def main() -> None:
    case = Adapted()
    await case.asyncSetUp()
    {wait}case.{name}()
"""


class _Raises:
    def __init__(self, expected: Any, pattern: str) -> None:
        self.expected, self.pattern = expected, pattern

    def __enter__(self) -> _Raises:
        return self

    def __exit__(self, cls: Any, error: Any, traceback: Any) -> bool:
        self.exception = error
        assert error is not None, f"{self.expected} was not raised"
        assert not isinstance(error, self.expected) or re.search(self.pattern, str(error)), f"it says: {error}"
        return isinstance(error, self.expected)


class Case:
    """Stands for `unittest.TestCase`, whose context managers a run cannot store."""

    async def asyncSetUp(self) -> None: ...

    def __getattr__(self, name: str) -> Any:
        return getattr(_ASSERTIONS, name)

    def subTest(self, *_: Any, **__: Any) -> Any:
        return nullcontext()

    def assertRaises(self, expected: Any, *call: Any, **named: Any) -> Any:
        return self.assertRaisesRegex(expected, "", *call, **named)  # noqa: PT027

    def assertRaisesRegex(self, expected: Any, pattern: str, *call: Any, **named: Any) -> Any:
        if not call:
            return _Raises(expected, pattern)
        with _Raises(expected, pattern):
            return call[0](*call[1:], **named)


class Adapted(NamedTuple):
    """One test method: its source, and that of a module in which the workflow `main` calls it."""

    name: str
    method: str
    module: str


def folder() -> Path | None:
    """Returns the package `test` with these tests. Distributions omit them, but another build may have them."""
    same_version = shutil.which(f"python3.{sys.version_info.minor}")
    for python in filter(None, (sys.executable, same_version)):
        command = [python, "-c", "import sysconfig; print(sysconfig.get_path('stdlib'))"]
        path = Path(subprocess.run(command, capture_output=True, text=True).stdout.strip(), "test")
        if (path / f"{FILES[0]}.py").exists():
            return path
    return None


def _members(cls: ast.ClassDef, classes: dict[str, ast.ClassDef]) -> list[ast.stmt]:
    bases = [classes[name] for name in map(ast.unparse, cls.bases) if name in classes]
    return [*(member for base in bases for member in _members(base, classes)), *cls.body]


def _is_called(function: Any, test: str) -> bool:
    return bool(function.name in (f"{test} asyncSetUp make_tasks") and function.name != "setUp")


def adapted(path: Path) -> Iterator[Adapted]:
    """Yields the tests of a file. Each gets a class of its own, so that no other test is frozen with it."""
    tree = ast.parse(path.read_text(encoding="utf-8"))
    classes = {it.name: it for it in tree.body if isinstance(it, ast.ClassDef)}
    cases = [it for it in classes.values() if any("unittest." in ast.unparse(base) for base in it.bases)]
    shared = ast.unparse(ast.Module([it for it in tree.body if it not in cases], []))
    shared = re.sub(r"from test.test_asyncio.utils import await_without_task", "", shared)
    for case in cases:
        members = _members(case, classes)
        tests: list[Any] = [it for it in members if getattr(it, "name", "").startswith("test")]
        for test in tests:
            test.decorator_list = [it for it in test.decorator_list if ast.unparse(it) != "_async_test"]
            method, cls = ast.unparse(test), ast.parse("class Adapted(Case): pass").body[0]
            used = [it for it in members if it not in tests and not isinstance(it, ast.Expr)]
            needed = [
                it
                for it in used
                if not isinstance(it, ast.FunctionDef | ast.AsyncFunctionDef) or _is_called(it, method)
            ]
            vars(cls)["body"] = [*needed, test]
            main = _WORKFLOW.format(wait="await " * isinstance(test, ast.AsyncFunctionDef), name=test.name)
            module = f"from {__name__} import Case\n{shared}\n{ast.unparse(cls)}\n{main}"
            yield Adapted(f"{case.name}.{test.name}", "\n".join(map(ast.unparse, (*needed, test))), module)


def _reload(program: Any) -> None:
    """Replaces all objects of the current run by those that their rows give. Only the loop keeps its identity."""
    loop, name_of, entry = scope.loop, program.name_of, program.entry
    root = [{name: getattr(loop, name) for name in Loop.__slots__}, scope.ready, scope.moved]
    names = {
        "name_of": lambda it: "loop" if it is loop else name_of(it),
        "entry": lambda it: loop if it == "loop" else entry(it),
    }
    with mock.patch.dict(vars(program), names):
        rows = json.loads(json.dumps(Heap(program).write_all(root)))
        slots, scope.ready, scope.moved = Heap(program).load({int(at): row for at, row in rows.items()})
    scope.generators.clear()
    for name, value in slots.items():
        setattr(touch(loop), name, value)


def run(test: Adapted) -> None:
    """Raises CompileError, Failed or Stuck unless the test passes."""
    step = Task.__call__

    def step_and_reload(task: Task, future: Any = None) -> None:
        step(task, future)
        _reload(simulated.fleet.programs[0])

    with imported(test.module) as module, mock.patch.object(Task, "__call__", step_and_reload):
        simulated = SimulatedRun(module.main, Mode.RELOADED)
        simulated.run({})
