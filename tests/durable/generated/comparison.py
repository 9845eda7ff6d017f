"""Executes programs in CPython and on a server, and compares their results, exceptions and calls of tasks."""

from __future__ import annotations

import asyncio
import enum
import importlib.util
import itertools
import re
import sys
import tempfile
import traceback
import warnings
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from types import ModuleType
from typing import Any

from littlehorse.client import AsyncClient, RunFailed
from littlehorse.config import LHConfig
from littlehorse.definitions.spec_extensions import class_name
from littlehorse.durable import CompileError
from littlehorse.durable.deployment import Deployment
from littlehorse.worker import Workers
from tests.durable.generated.concurrency import RACING
from tests.durable.generated.library import CALLS
from tests.durable.generated.programs import Program
from tests.durable.generated.tree import NUMBER

RUN_SECONDS_MAX = 60
"""Time after which a run counts as stuck."""
RUNS_AT_ONCE = 32

_IMPORTS = """\
import asyncio, json, math
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace
from littlehorse.durable import each, workflow
from tests.durable.generated.library import *

"""
_numbers = itertools.count()


class Verdict(enum.Enum):
    EQUAL = "equal"
    REFUSED = "refused"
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
        return self.verdict is Verdict.DIFFERENT or (self.verdict is Verdict.REFUSED and not self.program.is_doubtful)

    def __str__(self) -> str:
        return f"{str(self.program).rstrip()}\n# {self.verdict.value}: {self.details}"


@dataclass(frozen=True)
class Execution:
    """What can be observed of one execution."""

    ending: str
    calls: dict[str, list[tuple[int, str]]]
    """The calls of tasks in each lane whose progress does not depend on timing."""


async def compare(programs: Sequence[Program], config: LHConfig) -> list[Finding]:
    """Returns a finding for each program. All of them are one module, and run concurrently."""
    numbers = [next(_numbers) for _ in programs]
    sources = [
        str(program.tree).replace(NUMBER, str(number)) for program, number in zip(programs, numbers, strict=True)
    ]
    findings: dict[int, Finding] = {}
    functions: dict[str, Callable[..., Any]] = {}
    with imported("\n".join(sources)) as module:
        workflows = {index: getattr(module, f"main_{number}") for index, number in enumerate(numbers)}
        for index, workflow in workflows.items():
            if failure := _deploy(programs[index], workflow, config, functions):
                findings[index] = failure
        deployed = [index for index in workflows if index not in findings]
        slots = asyncio.Semaphore(RUNS_AT_ONCE)

        async def check(index: int) -> None:
            async with slots:
                findings[index] = await _compare(programs[index], workflows[index], vars(module), client)

        if deployed:
            async with Workers(functions, config), AsyncClient(config) as client:
                await asyncio.gather(*map(check, deployed))
    return [findings[index] for index in range(len(programs))]


@contextmanager
def imported(source: str) -> Iterator[ModuleType]:
    """Imports functions from a file, since the compiler reads their source."""
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder) / f"generated_{next(_numbers)}.py"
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


def _deploy(
    program: Program, workflow: Any, config: LHConfig, functions: dict[str, Callable[..., Any]]
) -> Finding | None:
    """Deploys a workflow and adds its task functions, or returns why that has failed."""
    try:
        deployment = Deployment([workflow])
        deployment.register(config)
        functions.update(deployment.task_functions())
    except CompileError as error:
        return Finding(program, Verdict.REFUSED, re.sub(r"`[^`]*`|\d+", "", error.reason), str(error))
    except Exception as error:
        place = traceback.extract_tb(error.__traceback__)[-1]
        details = "".join(traceback.format_exception(error, limit=-4))
        return Finding(program, Verdict.DIFFERENT, f"{type(error).__name__} in {place.name}", details)
    return None


async def _compare(program: Program, workflow: Any, names: dict[str, Any], client: AsyncClient) -> Finding:
    async def on_server(*arguments: Any) -> Any:
        return await (await client.start(workflow, *arguments)).result(timeout=RUN_SECONDS_MAX)

    for index, inputs in enumerate(program.inputs):
        # The part after the colon decides which tasks fail.
        lanes = [f"{next(_numbers)}:{program.seed}.{index}" for _ in range(2)]
        expected, found = await asyncio.gather(
            _observe(lanes[0], workflow(lanes[0], *eval(f"[{inputs}]", names))),
            _observe(lanes[1], on_server(lanes[1], *eval(f"[{inputs}]", names))),
        )
        if expected != found:
            return Finding(program, Verdict.DIFFERENT, *_difference(expected, found, inputs))
    return Finding(program, Verdict.EQUAL)


async def _observe(lane: str, call: Awaitable[Any]) -> Execution:
    try:
        result = await call
        ending = f"returns {sorted(result) if isinstance(result, set) else result!r}"
    except RunFailed as error:
        ending = _ending_of(error)
    except Exception as error:
        ending = f"raises {class_name(type(error))}: {str(error)!r}"
    lanes = [name for name in CALLS if name.partition("/")[0] == lane]
    calls = {name.removeprefix(lane): CALLS.pop(name) for name in lanes}
    return Execution(ending, {name: found for name, found in calls.items() if RACING not in name})


def _ending_of(error: RunFailed) -> str:
    return f"raises {error.classes[0]}: {error.text!r}" if error.classes else f"fails {error}"


def _difference(expected: Execution, found: Execution, inputs: str) -> tuple[str, str]:
    """Returns the kind and the description of the first difference."""
    endings = f"with ({inputs}) CPython {expected.ending}, the server {found.ending}"
    if found.ending.startswith("fails"):
        return "the run fails without a Python exception", endings
    for lane in sorted(expected.calls.keys() | found.calls.keys()):
        pairs = itertools.zip_longest(expected.calls.get(lane, ()), found.calls.get(lane, ()))
        for position, (one, other) in enumerate(pairs):
            if one != other:
                return "outcome", f"{endings}; call {position} in lane{lane} is {one} in CPython, {other} on the server"
    return "outcome", endings
