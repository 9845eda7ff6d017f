"""Compares programs with CPython on a real server. Their effects must not depend on the order of outcomes.

As a program, it executes the activations of the workflows in a file: `python -m ...on_server FILE`.
"""

from __future__ import annotations

import asyncio
import importlib
import os
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager, nullcontext, suppress
from functools import cache
from pathlib import Path
from types import ModuleType
from typing import Any
from unittest import mock

from littlehorse._text.class_names import class_name
from littlehorse.client import AsyncClient, RunFailed, Unreachable
from littlehorse.config import LHConfig
from littlehorse.durable.compiler import shortcuts
from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.durable.deploying.task_schemas import put_with_schemas
from littlehorse.durable.state.heap import Heap
from littlehorse.worker import Workers
from tests.durable.generated import comparison
from tests.durable.generated.comparison import Calls, Finding, Verdict
from tests.durable.generated.concurrency import RACING
from tests.durable.generated.library import CALLS
from tests.durable.generated.programs import Program
from tests.durable.generated.tree import NUMBER
from tests.support.driver import ServerProcess

RUN_SECONDS_MAX = 240
"""Time without any call of a task after which a run is stuck. The activation of a killed worker must time out."""
RUNS_AT_ONCE = 32
_PUT_TASK = "littlehorse.durable.deploying.deployment.put_with_schemas"

Check = Callable[[Program, Any, dict[str, Any], AsyncClient], Awaitable[Finding]]


def deployment_of(workflow: Any) -> Deployment:
    """Compiles a workflow. One with an odd number gets no shortcuts."""
    with mock.patch.object(shortcuts, "IS_ENABLED", int(workflow.__name__.removeprefix("main_")) % 2 == 0):
        return Deployment([workflow])


@contextmanager
def _without_shortcuts_of_worker() -> Iterator[None]:
    """Has garbage stored, rows written without the extension, and models written by the converter."""
    with (
        mock.patch("littlehorse.durable.state.heap.SHORT_LIVED", ()),
        mock.patch("littlehorse.durable.activation.run_state.new_heap", Heap),
        mock.patch("littlehorse._values.compiled.converters.compile_writer", return_value=lambda general: general),
    ):
        yield


async def compare(
    programs: Sequence[Program],
    config: LHConfig,
    disturbed: ServerProcess | None = None,
    check_one: Check | None = None,
) -> list[Finding]:
    """Returns a finding for each program. With `disturbed`, that server restarts, and a worker is killed.

    Half of the seeds get early activations. `check_one` replaces the comparison of a deployed program.
    """
    numbers = [2 * next(comparison.numbers) + program.seed % 2 for program in programs]
    source = "\n".join(str(it.tree).replace(NUMBER, str(number)) for it, number in zip(programs, numbers, strict=True))
    findings: dict[int, Finding] = {}
    functions: dict[str, Callable[..., Any]] = {}
    slots = asyncio.Semaphore(RUNS_AT_ONCE)

    async def check(index: int) -> None:
        async with slots:
            findings[index] = await (check_one or _compare)(programs[index], workflows[index], vars(module), client)

    # All programs use the same tasks.
    with comparison.imported(source) as module, mock.patch(_PUT_TASK, cache(put_with_schemas)):
        workflows = [getattr(module, f"main_{number}") for number in numbers]
        for index, workflow in enumerate(workflows):
            try:
                (deployment := deployment_of(workflow)).register(config)
                functions.update(deployment.task_functions())
            except Exception as error:
                findings[index] = comparison.finding_of(programs[index], error)
        served = {name: it for name, it in functions.items() if not (disturbed and _is_activation(name))}
        async with Workers(served, config), AsyncClient(config) as client, asyncio.TaskGroup() as group:
            if disturbed is not None:
                group.create_task(_disturb(disturbed, module, lambda: len(findings) / len(programs)))
            for kind in range(4):
                chosen = [at for at, it in enumerate(programs) if at not in findings and it.seed % 4 == kind]
                shortcuts_of_worker = _without_shortcuts_of_worker() if kind % 2 else nullcontext()
                with mock.patch("littlehorse.worker.USE_EARLY_ACTIVATIONS", kind < 2), shortcuts_of_worker:
                    await asyncio.gather(*map(check, chosen))
    return [findings[index] for index in range(len(programs))]


def _is_activation(task_def: str) -> bool:
    return task_def.endswith("-python-step")


async def _disturb(server: ServerProcess, module: ModuleType, progress: Callable[[], float]) -> None:
    """Has another process execute the activations, and kills it once. Then restarts the server."""

    async def reach(share: float) -> None:
        while progress() < share:  # noqa: ASYNC110
            await asyncio.sleep(0.02)

    host, _, port = server.address.rpartition(":")
    command = [sys.executable, "-m", __name__, str(module.__file__)]
    environment = os.environ | {"LHC_API_HOST": host, "LHC_API_PORT": port}
    for share in (0.25, 1):
        with subprocess.Popen(command, env=environment) as worker:  # noqa: ASYNC220
            try:
                if share == 1:
                    await reach(0.5)
                    await asyncio.to_thread(lambda: (server.terminate(), server.start()))
                await reach(share)
            finally:
                worker.kill()


async def _compare(program: Program, workflow: Any, names: dict[str, Any], client: AsyncClient) -> Finding:
    async def on_server(lane: str, *arguments: Any) -> Any:
        deadline = time.monotonic() + 10 * RUN_SECONDS_MAX
        while time.monotonic() < deadline:
            calls = len(CALLS.ordered)
            try:
                async with asyncio.timeout(RUN_SECONDS_MAX) as limit:
                    return await (await client.start(workflow, lane, *arguments, key=lane)).result()
            except Unreachable:  # a restart may take longer than the client retries
                await asyncio.sleep(0.2)
            except TimeoutError:
                if not limit.expired() or len(CALLS.ordered) == calls:  # otherwise the machine may only be slow
                    raise
        raise TimeoutError("the run does not end")

    for index, inputs in enumerate(program.inputs):
        # The part after the colon decides which tasks fail.
        lanes = [f"{next(comparison.numbers)}:{program.seed}.{index}" for _ in range(2)]
        expected, found = await asyncio.gather(
            observe(lanes[0], workflow(lanes[0], *eval(f"[{inputs}]", names))),
            observe(lanes[1], on_server(lanes[1], *eval(f"[{inputs}]", names))),
        )
        if expected != found:
            kind, details = comparison.difference(expected, found)
            return Finding(program, Verdict.DIFFERENT, kind, f"with ({inputs}): {details}")
    return Finding(program, Verdict.EQUAL)


async def observe(lane: str, call: Awaitable[Any]) -> tuple[str, Calls]:
    """Returns the ending, and the calls lane by lane."""
    try:
        ending = comparison.returning(await call)
    except RunFailed as error:
        ending = comparison.failing(error.classes, error.text if error.classes else str(error))
    except Exception as error:
        ending = comparison.failing([class_name(type(error))], str(error))
    lanes = sorted(name for name in CALLS.by_lane if name.partition("/")[0] == lane and RACING not in name)
    return ending, [(name.removeprefix(lane), *each) for name in lanes for each in CALLS.by_lane.pop(name)]


async def _serve(file: Path) -> None:
    sys.path.append(str(file.parent))
    functions: dict[str, Callable[..., Any]] = {}
    for name, workflow in vars(importlib.import_module(file.stem)).items():
        with suppress(Exception):  # the parent reports a program that cannot be compiled
            functions.update(deployment_of(workflow).task_functions() if name.startswith("main_") else {})
    async with Workers({name: it for name, it in functions.items() if _is_activation(name)}, LHConfig()):
        await asyncio.Future()


if __name__ == "__main__":
    asyncio.run(_serve(Path(sys.argv[1])))
