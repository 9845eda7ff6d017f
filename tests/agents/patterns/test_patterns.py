"""Each pattern has the results, the effects and the requests of its library alone, whatever disturbs it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from functools import partial, wraps
from typing import Any

import pytest

from littlehorse.agents.definition import AgentDefinition
from littlehorse.client import AsyncClient, AsyncRun
from littlehorse.durable import deploy
from littlehorse.worker import Workers
from tests.agents.patterns import with_langgraph, with_openai_agents, with_pydantic_ai  # noqa: F401  # fill PATTERNS
from tests.agents.patterns.pattern import PATTERNS, Actors, Ledger, Pattern, approves
from tests.agents.runs import PATIENT, Crashes, in_event_loop
from tests.support.variants import variants

pytestmark = pytest.mark.usefixtures("lh_server")

DISTURBANCES = ("none", "429", "redeployment", "crashes")
QUICK = (
    "openai_agents-customer_service none",
    "openai_agents-approvals_inside_agents_as_tools none",
    "openai_agents-inner_agent_with_its_own_context crashes",
    "openai_agents-runner_inside_a_tool 429",
    "openai_agents-tool_guardrails crashes",
    "langgraph-interrupts_in_parallel_tools none",
    "langgraph-agent_with_its_own_memory_in_a_tool none",
    "langgraph-supervisor 429",
    "langgraph-plain_middleware crashes",
    "langgraph-guardrail_that_replaces_the_answer crashes",
    "langgraph-chat_with_memory none",
    "pydantic_ai-delegation crashes",
)


def durable(pattern: Pattern, ledger: Ledger, timeout_seconds: int = 300) -> AgentDefinition:
    """Returns a new agent, as in a new process. Only the tools that a crash may interrupt have retries."""
    tools = dict.fromkeys(pattern.delegating_tools, replace(PATIENT, retries=25))
    return pattern.build(ledger).durable(model=replace(PATIENT, timeout_seconds=timeout_seconds), tools=tools)


async def answer_forms(run: AsyncRun) -> None:
    """Answers like the person of the library alone, until it is cancelled."""
    while True:
        for task in [each async for each in run.user_tasks() if each.is_open]:
            is_approved = approves(task.notes)
            if "?" in task.notes:
                await task.complete("ada", {"answer": str(is_approved).lower()})
            else:
                await task.complete("ada", {"approved": is_approved, "reason": "too much"})
        await asyncio.sleep(0.05)


async def converse(pattern: Pattern) -> list[object] | str:
    """Returns the result of each turn, or why one has failed. Only the first turn gets the dependencies."""
    inputs: dict[str, object] = {"deps": pattern.deps} if pattern.deps else {}
    results = []
    async with AsyncClient() as client:
        for prompt in pattern.prompts:
            run = await client.start("pattern", inputs={"prompt": prompt, **inputs})
            async with asyncio.TaskGroup() as group:
                person = group.create_task(answer_forms(run))
                status = await run.wait(timeout=90)
                person.cancel()
            if status != "COMPLETED":
                return await run.explain()
            results.append(await run.result())
            inputs = {"conversation": await run.variable("conversation")}
    return results


@asynccontextmanager
async def serving(create: Callable[..., AgentDefinition], crashes: Crashes | None = None) -> AsyncIterator[None]:
    """Deploys an agent and serves it. With `crashes`, each attempt has a new agent."""
    first = create()
    tasks = first.tasks

    @wraps(tasks["pattern-agent"])
    async def in_new_process(*arguments: Any) -> object:
        assert crashes is not None
        crashes.attach(arguments[-1])
        return await create().tasks["pattern-agent"](*arguments)

    await asyncio.to_thread(deploy, first)
    async with Workers(tasks | {"pattern-agent": in_new_process} if crashes else tasks):
        yield


async def converse_during_a_redeployment(
    pattern: Pattern, create: Callable[..., AgentDefinition], actors: Actors
) -> list[object] | str:
    """Deploys a new version during the first request, and replaces the worker."""
    actors.has_request.clear()
    actors.may_answer.clear()
    async with AsyncExitStack() as later:
        async with serving(create):
            conversation = asyncio.create_task(converse(pattern))
            assert await asyncio.to_thread(actors.has_request.wait, 90)
            await later.enter_async_context(serving(partial(create, timeout_seconds=400)))
            asyncio.get_running_loop().call_later(0.1, actors.may_answer.set)  # the first worker is draining by then
        return await conversation


def test_twenty_patterns_name_an_official_example() -> None:
    assert len({pattern.example for pattern in PATTERNS.values()} - {""}) >= 20


@pytest.mark.parametrize("case", variants([f"{name} {it}" for name in PATTERNS for it in DISTURBANCES], quick=QUICK))
@in_event_loop
async def test_a_pattern_equals_its_library_alone(case: str, actors: Actors) -> None:
    """11/E-6600, 11/E-6601, 11/E-6602, 11/E-6605, 11/E-6606, 11/E-6607, 11/E-6604."""
    name, disturbance = case.split()
    pattern, plain, ledger = PATTERNS[name], Ledger(), Ledger()
    actors.plans = pattern.plans
    if pattern.fails_with:
        with pytest.raises(Exception, match=r"tripwire|unsafe") as raised:
            await pattern.build(plain).alone(pattern.prompts)
        assert raised.typename == pattern.fails_with
    else:
        expected = await pattern.build(plain).alone(pattern.prompts)
    requests, actors.requests = actors.requests, []
    if pattern.is_repeated_alone:
        plain.effects, requests = list(set(plain.effects)), list(set(requests))
    assert sorted(plain.effects) == sorted(pattern.effects)

    create = partial(durable, pattern, ledger)
    crashes = Crashes(within=pattern.delegating_tools) if disturbance == "crashes" else None
    actors.fault = "429" if disturbance == "429" else ""
    if disturbance == "redeployment":
        found = await converse_during_a_redeployment(pattern, create, actors)
    else:
        async with serving(create, crashes):
            found = await converse(pattern)

    if pattern.fails_with:
        assert pattern.fails_with in found
    else:
        assert found == expected
    assert sorted(ledger.effects) == sorted(plain.effects)
    assert len(set(ledger.keys)) == len(ledger.keys)
    compare = set if pattern.has_parallel_requests and crashes else sorted
    assert compare(actors.requests) == compare(requests)
    assert actors.refused == (set(requests) if actors.fault else set())
    assert crashes is None or crashes.count >= len(set(requests)) / 2
