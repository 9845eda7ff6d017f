"""Runs durable agents on a server, answers their forms, and cuts their workers off at checkpoints."""

from __future__ import annotations

import asyncio
import io
import json
from collections.abc import AsyncIterator, Callable, Collection, Coroutine, Mapping
from contextlib import asynccontextmanager, redirect_stdout
from functools import partial, wraps
from types import SimpleNamespace
from typing import Any

import pytest

from littlehorse import create_task_def
from littlehorse._cli.main import main
from littlehorse._definitions.spec_extensions import INPUT_SCHEMAS
from littlehorse.agents import StepOptions
from littlehorse.agents.definition import AgentDefinition
from littlehorse.client import AsyncClient, AsyncRun, AsyncUserTask, Progress
from littlehorse.config import LHConfig
from littlehorse.model import ExponentialBackoffRetryPolicy
from littlehorse.testing import async_until
from littlehorse.worker import Workers
from tests.agents.libraries import PROMPT

AT_ONCE = ExponentialBackoffRetryPolicy(base_interval_ms=1, multiplier=1.0, max_delay_ms=1)
PATIENT = StepOptions(retries=5, exponential_backoff=AT_ONCE)

with_both_rules = pytest.mark.parametrize("is_old", [False, True], ids=["new agent", "agent of 0.4.0"])


def in_event_loop(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    """Makes a test of a coroutine function."""

    @wraps(test)
    def run(**fixtures: object) -> None:
        asyncio.run(test(**fixtures))

    return run


class Crashes:
    """Cuts each attempt off from the server after one checkpoint, apart from those that announce a tool call.

    With `loses_results`, the first result of each tool call does not arrive, as after a kill during the tool. The
    tools in `within` are also cut off between their inner steps.
    """

    def __init__(self, loses_results: bool = False, within: Collection[str] = ()) -> None:
        self._within = within
        self.count = 0
        self._loses_results = loses_results
        self._lost: set[str] = set()

    def attach(self, context: Any) -> None:
        """Replaces the client of an attempt."""
        client, running, is_cut = context._client, set[str](), False

        async def put(request: Any, **options: object) -> object:
            nonlocal is_cut
            entries = json.loads(request.value.str)
            ended = running & {entry.get("end") for entry in entries}
            if not is_cut and self._loses_results and ended - self._lost:
                self._lost |= ended
                is_cut = True
            if not is_cut:
                response = await client.PutCheckpoint(request, **options)
                begun = [entry["begin"] for entry in entries if "begin" in entry]
                running.update(key for key in begun if key.split("/")[2] not in self._within)
                running.difference_update(ended, (entry.get("forget") for entry in entries))
                if running or begun or "forget" in entries[-1]:
                    return response
                self.count += 1
                is_cut = True
            raise ConnectionAbortedError("the process has ended")

        context._client = SimpleNamespace(PutCheckpoint=put, GetCheckpoint=client.GetCheckpoint)


def deploy_as_before(agent: AgentDefinition) -> None:
    """Registers an agent as 0.4.0 did, whose WfSpec had neither settings nor schemas."""
    request = agent.workflow.compile()
    request.thread_specs.pop(INPUT_SCHEMAS, None)
    variables = {each.var_def.name: each.var_def for each in request.thread_specs["entrypoint"].variable_defs}
    variables["_deps"].default_value.json_obj = "{}"
    with LHConfig() as config:
        for name, function in agent.tasks.items():
            create_task_def(function, name, config)
        for form in agent._forms:
            config.stub().PutUserTaskDef(form)
        config.stub().PutWfSpec(request)


@asynccontextmanager
async def started(
    create: Callable[[], AgentDefinition], crashes: Crashes | None = None, is_old: bool = False, **inputs: object
) -> AsyncIterator[AsyncRun]:
    """Starts a run. Each attempt of its task has a new agent, like a new process.

    If the agent `is_old`, the run is one of a version that 0.4.0 has deployed.
    """
    first = create()
    name = f"{first.name}-agent"

    @wraps(first.tasks[name])
    async def attempt(*arguments: Any) -> object:
        if crashes is not None:
            crashes.attach(arguments[-1])
        return await create().tasks[name](*arguments)

    await asyncio.to_thread(partial(deploy_as_before, first) if is_old else first.register)
    async with Workers({**first.tasks, name: attempt}), AsyncClient() as client:
        yield await client.start(first.name, inputs={"prompt": PROMPT, **inputs})


async def open_form(run: AsyncRun) -> AsyncUserTask:
    """Waits for a user task of a run."""

    async def find() -> list[AsyncUserTask]:
        assert await run.status() == "RUNNING", await run.explain()
        return [task async for task in run.user_tasks() if task.is_open]

    return (await async_until(find, "a form", 90))[0]


async def answer(run: AsyncRun, answers: Mapping[str, object]) -> str:
    """Completes the next user task, and returns its notes."""
    task = await open_form(run)
    await task.complete("ada", dict(answers))
    return task.notes


async def failure(run: AsyncRun) -> str:
    """Returns why a run has failed."""
    assert await run.wait(timeout=90) == "ERROR"
    return await run.explain()


async def log_of(run: AsyncRun) -> str:
    """Returns what `lh runs logs` shows an operator."""
    with redirect_stdout(io.StringIO()) as output:
        assert await asyncio.to_thread(main, ["runs", "logs", str(run.id)]) == 0
    return " ".join(output.getvalue().split())


async def report_of_loss(run: AsyncRun, *, goes_on: bool) -> str:
    """Returns the log of a run that must complete, or else the error of one that must fail."""
    if not goes_on:
        return " ".join((await failure(run)).split())
    await run.result()
    return await log_of(run)


async def progress_of(run: AsyncRun) -> list[Progress]:
    """Follows a run to its end."""
    return [news async for news in run.follow() if isinstance(news, Progress)]


def text_on_page(reports: list[Progress]) -> str:
    """Returns what remains on the page of `examples/agent`, which discards the text of earlier attempts."""
    latest = [(each.position, each.attempt) for each in reports[-1:]]
    return "".join(each.value for each in reports if (each.position, each.attempt) in latest)
