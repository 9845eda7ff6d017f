"""Runs a worker together with its fake server for the duration of a test."""

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

from littlehorse.model import (
    INT,
    STR,
    ReportTaskRun,
    TaskDef,
    TaskDefId,
    TypeDefinition,
    VariableDef,
    VariableValue,
)
from littlehorse.worker import LHTaskWorker
from tests.worker.fake_server import TIMEOUT_SECONDS, FakeServer, config_for, scheduled, serving


def task_def(*inputs: TypeDefinition) -> TaskDef:
    """Returns a TaskDef `greet` with inputs of these types."""
    variables = [VariableDef(name=f"v{index}", type_def=kind) for index, kind in enumerate(inputs)]
    return TaskDef(id=TaskDefId(name="greet"), input_vars=variables)


TEXT = TypeDefinition(primitive_type=STR)
NUMBER = TypeDefinition(primitive_type=INT)


async def greet(name: str) -> str:
    return f"hello {name}"


@asynccontextmanager
async def working(
    function: Callable[..., Any], definition: TaskDef, fake: FakeServer | None = None, **settings: Any
) -> AsyncIterator[tuple[FakeServer, LHTaskWorker]]:
    """Yields a server and its worker, and stops both at the end."""
    async with serving(fake or FakeServer(definition)) as server:
        config = config_for(server, **settings)
        worker = LHTaskWorker(function, "greet", config)
        running = asyncio.create_task(worker.start())
        try:
            yield server, worker
        finally:
            worker.stop()
            async with asyncio.timeout(TIMEOUT_SECONDS):
                await running
            await config.aclose()


def report_of(
    function: Callable[..., Any], definition: TaskDef, *values: VariableValue, **fields: Any
) -> ReportTaskRun:
    """Returns the report of a worker for one task with these inputs."""

    async def scenario() -> ReportTaskRun:
        async with working(function, definition) as (server, _):
            await server.until(lambda: bool(server.waiting))
            server.deliver(scheduled(1, *values, **fields))
            await server.until(lambda: bool(server.reports))
            return server.reports[0]

    return asyncio.run(scenario())


def has_reports(server: FakeServer, count: int) -> bool:
    """Returns whether the server has received this many reports."""
    return len(server.reports) == count


def text(value: str) -> VariableValue:
    return VariableValue(str=value)
