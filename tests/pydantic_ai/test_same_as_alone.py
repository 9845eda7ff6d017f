"""A durable agent does what Pydantic AI alone does with the same agent, also if its worker crashes after each step."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterable
from functools import wraps
from typing import Any

import pytest
from pydantic import TypeAdapter
from pydantic_ai import DeferredToolRequests, RunContext
from pydantic_ai.capabilities import HandleDeferredToolCalls
from pydantic_ai.conversation import ConversationTypeAdapter

from littlehorse.client import AsyncClient, AsyncRun
from littlehorse.model import ExponentialBackoffRetryPolicy
from littlehorse.pydantic_ai import DurableAgent, StepOptions
from littlehorse.pydantic_ai.approvals import call_text
from littlehorse.worker import WorkerContext, Workers
from tests.pydantic_ai import newer_features, run_features, tool_features  # noqa: F401  # they fill FEATURES
from tests.pydantic_ai.features import FEATURES, Feature, World, comparable
from tests.support.variants import variants

pytestmark = pytest.mark.usefixtures("lh_server")
ONCE = StepOptions(
    exponential_backoff=ExponentialBackoffRetryPolicy(base_interval_ms=1, multiplier=1.0, max_delay_ms=1)
)


class Crash:
    """A client of the server whose process ends right after the checkpoint of a step, unless a tool is running."""

    def __init__(self, client: Any) -> None:
        self._client = client
        self._running: set[str] = set()
        self.has_happened = False

    def __getattr__(self, name: str) -> Any:
        """Passes on all other calls."""
        return getattr(self._client, name)

    async def PutCheckpoint(self, request: Any, **options: Any) -> Any:
        """Stores a checkpoint, but the worker does not get the response."""
        if not self.has_happened:
            response = await self._client.PutCheckpoint(request, **options)
            entries = json.loads(request.value.str)
            self._running |= {entry["begin"] for entry in entries if "begin" in entry}
            self._running -= {entry["end"] for entry in entries if "end" in entry}
            self.has_happened = not self._running
        if self.has_happened:
            raise ConnectionAbortedError("the process has ended")
        return response


async def alone(feature: Feature, world: World, streams: bool) -> dict[str, Any]:
    """Returns the outcome of the agent without the engine."""

    def approve(_: RunContext[Any], requests: DeferredToolRequests) -> Any:
        decisions: Any = {call.tool_call_id: feature.approvals[call_text(call)] for call in requests.approvals}
        return requests.build_results(approvals=decisions, metadata=requests.metadata)

    async def drain(_: RunContext[Any], events: AsyncIterable[Any]) -> None:
        async for _event in events:
            pass

    agent = feature.create(world)
    try:
        result = await agent.run(
            "hi",
            deps=None if feature.deps is None else TypeAdapter(agent.deps_type).validate_python(feature.deps),
            usage_limits=feature.limits,
            capabilities=[HandleDeferredToolCalls(approve)] if feature.approvals else [],
            event_stream_handler=drain if streams else None,
        )
    except Exception as error:
        if feature.fails not in [kind.__name__ for kind in type(error).__mro__]:
            raise
        return {"error": f"{type(error).__name__}: {error}".partition("\n")[0]}
    conversation = ConversationTypeAdapter.dump_python(result.conversation, mode="json")
    return {"output": comparable(result.output), "conversation": comparable(conversation)}


async def durably(feature: Feature, world: World, crashes: bool) -> dict[str, Any]:
    """Returns the outcome of the durable agent. Each attempt of its task has a new agent, like a new process."""
    happened = []

    def create() -> DurableAgent:
        return DurableAgent(feature.create(world), name="a", model=ONCE, usage_limits=feature.limits, streams=crashes)

    durable = create()

    @wraps(durable.tasks["a-agent"])
    async def in_new_process(*arguments: Any) -> Any:
        context: WorkerContext = arguments[-1]
        if crashes:
            context._client = crash = Crash(context._client)  # type: ignore[assignment]
            happened.append(crash)
        return await create().tasks["a-agent"](*arguments)

    await asyncio.to_thread(durable.register)
    tasks = {"a-agent": in_new_process, "a-failure": durable.tasks["a-failure"]}
    async with Workers(tasks), AsyncClient() as client:
        run = await client.start(
            "a", inputs={"prompt": "hi"} | ({} if feature.deps is None else {"deps": feature.deps})
        )
        async with asyncio.timeout(60), asyncio.TaskGroup() as group:
            approver = group.create_task(approve_all(run, feature.approvals))
            status = await run.wait()
            approver.cancel()
        assert any(crash.has_happened for crash in happened) == crashes
        if status == "ERROR":
            return {"error": await run.explain()}
        return {
            "output": comparable(await run.result()),
            "conversation": comparable(await run.variable("conversation")),
        }


async def approve_all(run: AsyncRun, answers: dict[str, bool]) -> None:
    """Completes the user tasks of a run."""
    while answers:
        async for task in run.user_tasks():
            if task.is_open:
                await task.complete("ada", {"approved": answers[task.notes]})
        await asyncio.sleep(0.01)


QUICK_FEATURES = (
    "parallel_and_sequential_tools",
    "results_of_all_kinds",
    "too_many_retries",
    "delegation_to_other_agents",
    "approvals",
    "composed_toolsets",
    "tools_change_dependencies",
    "capabilities_on_demand",
    "graceful_end",
    "output_validator",
    "all_hooks",
    "history_prompts_and_settings",
    "stream_of_events",
    "fallback_model",
    "limit_of_tokens",
)


@pytest.mark.parametrize("name", variants(FEATURES, quick=QUICK_FEATURES))
def test_messages_output_usage_and_effects_are_equal(name: str) -> None:
    """First without streaming and crashes, then with both."""
    feature = FEATURES[name]

    async def compare(crashes: bool) -> None:
        plain, durable = World(), World()
        expected, found = await alone(feature, plain, streams=crashes), await durably(feature, durable, crashes)
        assert ("error" in expected) == bool(feature.fails)
        if feature.fails:
            assert expected["error"][:80] in found.get("error", "")
        else:
            assert found == expected
        assert durable.effects == plain.effects
        assert crashes or durable.hooks == plain.hooks

    asyncio.run(compare(crashes=False))
    asyncio.run(compare(crashes=True))
