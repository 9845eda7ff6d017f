"""Executes programs in CPython and as simulated runs, and compares their results, exceptions and calls of tasks."""

from __future__ import annotations

import asyncio
import enum
import gc
import importlib.util
import itertools
import math
import re
import sys
import tempfile
import traceback
import warnings
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from types import ModuleType
from typing import Any
from unittest import mock

from littlehorse._text.class_names import class_name
from littlehorse.durable import CompileError
from tests.durable.generated.concurrency import RACING
from tests.durable.generated.library import CALLS
from tests.durable.generated.programs import Program
from tests.durable.generated.tree import NUMBER
from tests.durable.simulated import reference
from tests.durable.simulated.deferral import deferring_groups
from tests.durable.simulated.reference import in_cpython
from tests.durable.simulated.runs import Failed, compiled, simulate
from tests.durable.simulated.schedule import Stuck
from tests.durable.simulated.workers import Mode

_IMPORTS = """\
import asyncio, itertools, json, math
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, aclosing, suppress
from dataclasses import replace
from littlehorse.durable import each, workflow
from tests.durable.generated.library import *

"""
_CHANGED_CONSTANT = "which all runs share: change a copy"
_MODES = ((Mode.TRACKED, Mode.RELOADED), (Mode.ALTERNATING, Mode.TRACKED), (Mode.RELOADED, Mode.CACHED))
"""The modes of the executions of a program, by its seed."""

numbers = itertools.count()

Calls = list[tuple[str, int, str]]


class Verdict(enum.Enum):
    EQUAL = "equal"
    SPARED = "spared"
    """Equal only if CPython too spares the cleanup after a TaskGroup that was cancelled while its tasks failed."""
    UNREAD = "unread"
    """CPython reports an exception that was never retrieved. Apart from failing for that, the run is equal."""
    REFUSED = "refused"
    HANDLED = "handled"
    """Of a repair: the program has handled the failure, or its rescue was rightly refused."""
    DIFFERENT = "different"
    """Also a crash of the compiler, a WfSpec that the server rejects, and a run that does not end."""


@dataclass(frozen=True)
class Finding:
    """The outcome of comparing one program."""

    program: Program
    verdict: Verdict
    kind: str = ""
    """A short description that programs with the same fault tend to share."""
    details: str = ""

    @property
    def is_fault(self) -> bool:
        return self.verdict not in (Verdict.EQUAL, Verdict.SPARED, Verdict.UNREAD, Verdict.HANDLED)

    def __str__(self) -> str:
        return f"{str(self.program).rstrip()}\n# {self.verdict.value}: {self.details}"


def compare(programs: Sequence[Program]) -> list[Finding]:
    """Returns a finding for each program."""
    return list(map(_compare, programs))


@contextmanager
def imported(source: str) -> Iterator[ModuleType]:
    """Imports functions from a file, since the compiler reads their source."""
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / f"generated_{next(numbers)}.py"
        path.write_text(_IMPORTS + source, encoding="utf-8")
        spec = importlib.util.spec_from_file_location(path.stem, path)
        assert spec is not None
        module = sys.modules[path.stem] = importlib.util.module_from_spec(spec)
        try:
            exec(compile_quietly(_IMPORTS + source, str(path)), vars(module))
            yield module
        finally:
            del sys.modules[path.stem]


def compile_quietly(source: str, file: str) -> Any:
    """Compiles source without warnings about its style, such as `is` with a literal. Raises SyntaxError."""
    with warnings.catch_warnings(action="ignore", category=SyntaxWarning):
        return compile(source, file, "exec", dont_inherit=True)


def finding_of(program: Program, error: Exception) -> Finding:
    """Returns the finding for a refusal or a crash."""
    if isinstance(error, CompileError):
        return Finding(program, Verdict.REFUSED, re.sub(r"`[^`]*`|\d+", "", error.reason), str(error))
    kind = f"{type(error).__name__} in {traceback.extract_tb(error.__traceback__)[-1].name}"
    return Finding(program, Verdict.DIFFERENT, kind, "".join(traceback.format_exception(error, limit=-4)))


def _compare(program: Program) -> Finding:
    finding = _compare_once(program)
    if finding.verdict is Verdict.DIFFERENT and "TaskGroup" in str(program):
        with deferring_groups():
            if _compare_once(program).verdict is Verdict.EQUAL:
                return replace(finding, verdict=Verdict.SPARED)
    if finding.verdict is Verdict.DIFFERENT and _differs_only_by_unread_failure(program):
        return replace(finding, verdict=Verdict.UNREAD)
    return finding


def _differs_only_by_unread_failure(program: Program) -> bool:
    gc.collect()  # CPython reports such a failure when it frees the task
    with (
        mock.patch("littlehorse.durable.activation.host.LOSSES_ARE_ERRORS", math.inf),
        mock.patch.object(reference._Loop, "call_exception_handler") as handler,
    ):
        is_equal = _compare_once(program).verdict is Verdict.EQUAL
        gc.collect()
    return is_equal and any("never retrieved" in call.args[0]["message"] for call in handler.call_args_list)


async def _wait_for(awaitable: Any, timeout: float) -> Any:
    async with asyncio.timeout(timeout):
        return await awaitable


def _in_recent_cpython(*arguments: Any, **options: Any) -> Any:
    """Before 3.12, `wait_for` starts a task, so its work begins later, and a cancellation finds it elsewhere."""
    with mock.patch("asyncio.wait_for", _wait_for if sys.version_info < (3, 12) else asyncio.wait_for):
        return in_cpython(*arguments, **options)


def _compare_once(program: Program) -> Finding:
    with imported(str(program.tree).replace(NUMBER, "0")) as module, warnings.catch_warnings(action="ignore"):
        try:
            compiled(module.main_0)
            for index, (inputs, mode) in enumerate(zip(program.inputs, itertools.cycle(_MODES[program.seed % 3]))):
                lane, seed, left = f":{program.seed}.{index}", 2 * program.seed + index, list[Any]()
                arguments = partial(eval, f"[{lane!r}, {inputs}]", vars(module))
                expected = _observe(partial(_in_recent_cpython, module.main_0, *arguments(), seed=seed, left=left))
                found = _observe(partial(simulate, module.main_0, *arguments(), seed=seed, mode=mode))
                if left:  # the run lets these asyncio tasks clean up
                    del found[1][len(expected[1]) :]
                if found[0].endswith(_CHANGED_CONSTANT):
                    return Finding(program, Verdict.REFUSED, "a constant is changed", found[0])
                if expected != found:
                    kind, details = difference(expected, found)
                    return Finding(program, Verdict.DIFFERENT, kind, f"with ({inputs}), {mode.value}: {details}")
        except Exception as error:
            return finding_of(program, error)
    return Finding(program, Verdict.EQUAL)


def _observe(execute: Callable[[], Any]) -> tuple[str, Calls]:
    CALLS.clear()
    try:
        ending = returning(execute())
    except Failed as error:
        ending = failing(error.failure["classes"], error.failure["text"])
    except Stuck:
        ending = "is stuck"
    except (Exception, BaseExceptionGroup, asyncio.CancelledError) as error:
        if execute.func is simulate:  # type: ignore[attr-defined]
            raise
        ending = failing([class_name(type(error))], str(error))
    return ending, [call for call in CALLS.ordered if RACING not in call[0]]


def returning(result: Any) -> str:
    return f"returns {sorted(result) if isinstance(result, set) else result!r}"


def failing(classes: Sequence[str], text: str) -> str:
    return f"raises {classes[0]}: {text!r}" if classes else f"fails: {text}"


def difference(expected: tuple[str, Calls], found: tuple[str, Calls]) -> tuple[str, str]:
    """Returns the kind and the description of the first difference."""
    endings = f"CPython {expected[0]}, the run {found[0]}"
    if found[0].startswith("fails"):
        return re.sub(r"\d+", "", found[0])[:70], endings
    for position, (one, other) in enumerate(itertools.zip_longest(expected[1], found[1])):
        if one != other:
            return "outcome", f"{endings}; call {position} is {one} in CPython, {other} in the run"
    return "outcome", endings
