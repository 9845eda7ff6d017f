"""Runs workflows and their tasks on a server of the session."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Any

import pytest

from littlehorse import create_workflow_spec
from littlehorse.client import AsyncClient, AsyncRun
from littlehorse.config import LHConfig
from littlehorse.testing import Server
from littlehorse.worker import Workers
from littlehorse.workflow import Workflow, WorkflowThread

Body = Callable[[WorkflowThread], Any]
Execute = Callable[..., Any]


@pytest.fixture
def execute(lh_server: Server) -> Execute:
    """Returns a function that runs a workflow until it ends, and returns what `read` returns for the run."""

    async def run(body: Body, tasks: Mapping[str, Callable[..., Any]], inputs: Mapping[str, Any], read: Any) -> Any:
        async with Workers(tasks) as workers, AsyncClient() as client:
            await workers.ready()
            await asyncio.to_thread(create_workflow_spec, Workflow("example", body), LHConfig())
            started: AsyncRun = await client.start("example", inputs=inputs)
            await started.wait(30)
            return await read(started)

    def execute(
        body: Body,
        tasks: Mapping[str, Callable[..., Any]] | None = None,
        inputs: Mapping[str, Any] | None = None,
        read: Callable[[AsyncRun], Any] = AsyncRun.result,
    ) -> Any:
        return asyncio.run(run(body, tasks or {}, inputs or {}, read))

    return execute
