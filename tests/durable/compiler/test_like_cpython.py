"""A run has the result, the exception and the calls of tasks that CPython has for the same function."""

import asyncio
from collections.abc import Awaitable
from typing import Any

import pytest

from littlehorse._text.class_names import class_name
from littlehorse.client import AsyncClient, RunFailed
from littlehorse.config import LHConfig
from littlehorse.durable import WorkflowDefinition, deploy
from littlehorse.testing import Server
from littlehorse.worker import Workers
from tests.durable.compiler import control_flow, values
from tests.durable.compiler.shop import CALLS

WORKFLOWS = {
    name: found
    for module in (control_flow, values)
    for name, found in vars(module).items()
    if isinstance(found, WorkflowDefinition)
}


async def observe(lane: str, call: Awaitable[Any]) -> list[str]:
    try:
        ending = f"returns {await call!r}"
    except RunFailed as error:
        ending = f"raises {error.classes[0]}: {error.text}" if error.classes else f"fails: {error}"
    except Exception as error:
        ending = f"raises {class_name(type(error))}: {error}"
    return [*CALLS.pop(lane, ()), ending]


@pytest.fixture(scope="module")
def runs(lh_server_of_session: Server) -> dict[str, list[str]]:
    """Runs all workflows on the server at the same time."""

    async def run(client: AsyncClient, name: str) -> Any:
        return await (await client.start(WORKFLOWS[name], name)).result(timeout=120)

    async def run_all() -> list[list[str]]:
        config = LHConfig()
        config.load(lh_server_of_session.settings)
        deploy(*WORKFLOWS.values(), config=config)
        async with Workers(list(WORKFLOWS.values()), config), AsyncClient(config) as client:
            observed = await asyncio.gather(*(observe(name, run(client, name)) for name in WORKFLOWS))
        await config.aclose()
        return observed

    lh_server_of_session.forget_everything()
    return dict(zip(WORKFLOWS, asyncio.run(run_all()), strict=True))


@pytest.mark.parametrize("name", WORKFLOWS)
def test_a_run_does_what_cpython_does(name: str, runs: dict[str, list[str]]) -> None:
    assert runs[name] == asyncio.run(observe(name, WORKFLOWS[name](name)))
