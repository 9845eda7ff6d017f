"""Counts the function calls that a worker makes for runs with 5 and with 50 approvals.

    python -m tests.agents.approval_cost LIBRARY [--hooks [--stateless]] [--warm | --alone] [--profile FILE]

Instead of a library, `loop` and `workflow` are the two forms of a hand-written agent. Without `--warm`, each task gets
a new agent, as on a worker that is replaced at each step. With `--alone`, the library runs without the engine, and
saves and loads its state at each approval.
"""

from __future__ import annotations

import argparse
import asyncio
import cProfile
import multiprocessing
import os
import time
from collections.abc import AsyncIterable
from concurrent.futures import ProcessPoolExecutor
from contextlib import nullcontext
from functools import partial, wraps
from typing import Any

from littlehorse.agents import DurableLoop
from littlehorse.agents.definition import AgentDefinition
from littlehorse.client import Client
from littlehorse.durable import deploy
from littlehorse.testing import Server
from littlehorse.worker import Workers
from tests.agents import hand_written
from tests.agents.libraries import LIBRARIES, PROMPT, Shop, with_openai_agents, with_pydantic_ai
from tests.agents.provider import Provider

POLL_SECONDS = 0.1
"""Pause of the approver between two looks at the run."""


def approve_all(approvals: int) -> None:
    """Starts a run, and answers its forms."""
    with Client() as client:
        run = client.start("support", inputs={"prompt": str(approvals)})
        for _ in range(approvals):
            while not (forms := [each for each in run.user_tasks() if each.is_open]):
                assert run.status() == "RUNNING", run.explain()
                time.sleep(POLL_SECONDS)
            forms[0].complete("ada", {"approved": True})
        run.result()


def creator_of(library: str, *, has_hooks: bool, is_stateless: bool) -> partial[AgentDefinition]:
    """Returns a function that creates the agent."""
    if library == "pydantic_ai":
        from pydantic_ai import UsageLimits
        from pydantic_ai.capabilities import Hooks

        hooks = [Hooks(before_model_request=lambda _, request: request)] if has_hooks else []
        create = with_pydantic_ai(Shop(), capabilities=hooks)[0]
        return partial(create, usage_limits=UsageLimits(request_limit=None), stateless_hooks=is_stateless)
    if library == "openai_agents":
        from agents import AgentHooks

        create = with_openai_agents(Shop(), hooks=AgentHooks() if has_hooks else None)[0]
        return partial(create, stateless_hooks=is_stateless)
    if library == "loop":
        return partial(DurableLoop, hand_written.answer, name="support")
    return partial(LIBRARIES[library](Shop())[0])


async def run_pydantic_ai(agent: Any) -> None:
    """Continues from the JSON of the conversation."""
    from pydantic_ai import DeferredToolRequests, UsageLimits
    from pydantic_ai.conversation import ConversationTypeAdapter

    async def read(_: object, events: AsyncIterable[object]) -> None:
        async for _ in events:
            pass

    options = {"output_type": [str, DeferredToolRequests], "usage_limits": UsageLimits(request_limit=None)}
    result = await agent.run(PROMPT, event_stream_handler=read, **options)
    while isinstance(result.output, DeferredToolRequests):
        saved = ConversationTypeAdapter.validate_json(ConversationTypeAdapter.dump_json(result.conversation))
        answers = result.output.build_results(approve_all=True)
        result = await agent.run(
            conversation=saved, deferred_tool_results=answers, event_stream_handler=read, **options
        )


async def run_openai_agents(agent: Any) -> None:
    """Continues from the text of the `RunState`."""
    from agents import Runner, RunState

    start: Any = PROMPT
    while True:
        result = Runner.run_streamed(agent, start, max_turns=None)
        async for _ in result.stream_events():
            pass
        if not result.interruptions:
            return
        start = await RunState.from_string(agent, result.to_state().to_string())
        start.approve(*start.get_interruptions())


async def run_langgraph(graph: Any) -> None:
    """Continues from the graph's `InMemorySaver`, which keeps serialized values."""
    from langgraph.types import Command

    start: object = {"messages": [("user", PROMPT)]}
    config, modes = {"configurable": {"thread_id": "1"}}, ["values", "messages", "updates"]
    while True:
        events = [each async for each in graph.astream(start, config, stream_mode=modes, durability="sync")]
        if not any(mode == "updates" and "__interrupt__" in content for mode, content in events):
            return
        start = Command(resume={"decisions": [{"type": "approve"}]})


ALONE = {"pydantic_ai": run_pydantic_ai, "openai_agents": run_openai_agents, "langgraph": run_langgraph}


async def profile_run(options: argparse.Namespace, approvals: int) -> cProfile.Profile:
    """Returns the calls during one run. A profile counts all threads, so the approver has a process of its own."""
    profile = cProfile.Profile()
    creator = partial(creator_of, options.library, has_hooks=options.hooks, is_stateless=options.stateless)
    if options.alone:
        (agent,) = creator().args
        with profile:
            await ALONE[options.library](agent)
        return profile
    if is_workflow := options.library == "workflow":
        await asyncio.to_thread(deploy, hand_written.support)
        workers = Workers([hand_written.support])
    else:
        create = creator()
        first = create()

        @wraps(first.tasks["support-agent"])
        async def attempt(*arguments: object) -> object:
            agent = first if options.warm else create()
            with profile:
                return await agent.tasks["support-agent"](*arguments)

        await asyncio.to_thread(first.register)
        workers = Workers({**first.tasks, "support-agent": attempt})
    async with workers:
        approver = ProcessPoolExecutor(1, multiprocessing.get_context("spawn"))
        with approver, profile if is_workflow else nullcontext():
            await asyncio.wrap_future(approver.submit(approve_all, approvals))
    return profile


def main() -> None:
    """Prints both counts and their ratio."""
    parser = argparse.ArgumentParser()
    parser.add_argument("library", choices=[*LIBRARIES, "loop", "workflow"])
    parser.add_argument("--hooks", action="store_true", help="for pydantic_ai and openai_agents")
    parser.add_argument("--stateless", action="store_true", help="declares the hooks as stateless")
    parser.add_argument("--warm", action="store_true")
    parser.add_argument("--alone", action="store_true", help="for the three libraries")
    parser.add_argument("--profile", help="the file for the profile of 50 approvals")
    options = parser.parse_args()
    calls = {}
    with Provider() as provider, Server() as server, server.redirect_clients():
        os.environ.update(OPENAI_BASE_URL=provider.url, OPENAI_API_BASE=provider.url, OPENAI_API_KEY="unused")
        os.environ.update(OPENAI_AGENTS_DISABLE_TRACING="1", LANGSMITH_TRACING="false")
        for approvals in (1, 5, 50):  # the first run pays for the imports
            provider.script = [[("send_mail", {"body": "hi", "to": str(number)})] for number in range(approvals)]
            profile = asyncio.run(profile_run(options, approvals))
            calls[approvals] = sum(entry.callcount for entry in profile.getstats())
    if options.profile:
        profile.dump_stats(options.profile)
    print(f"5 approvals: {calls[5]:,} calls; 50 approvals: {calls[50]:,} calls; ratio {calls[50] / calls[5]:.0f}")


if __name__ == "__main__":
    main()
