"""Counts the function calls that a worker's event loop makes for runs with 5 and with 50 approvals.

    python -m tests.agents.approval_cost LIBRARY [--warm] [--profile FILE]

Without `--warm`, each task gets a new agent, as on a worker that is replaced at each step.
"""

from __future__ import annotations

import argparse
import asyncio
import cProfile
import os
import time
from functools import partial, wraps

from pydantic_ai import UsageLimits

from littlehorse.client import Client
from littlehorse.testing import Server
from littlehorse.worker import Workers
from tests.agents.libraries import LIBRARIES, PROMPT, Shop
from tests.agents.provider import Provider

POLL_SECONDS = 0.1
"""Pause of the approver between two looks at the run."""


def approve_all(approvals: int) -> None:
    """Starts a run, and answers its forms."""
    with Client() as client:
        run = client.start("support", inputs={"prompt": PROMPT})
        for _ in range(approvals):
            while not (forms := [each for each in run.user_tasks() if each.is_open]):
                assert run.status() == "RUNNING", run.explain()
                time.sleep(POLL_SECONDS)
            forms[0].complete("ada", {"approved": True})
        run.result()


async def profile_run(library: str, approvals: int, provider: Provider, *, is_warm: bool) -> cProfile.Profile:
    """Returns the calls during the tasks of one run."""
    provider.script = [[("send_mail", {"body": "hi", "to": str(number)})] for number in range(approvals)]
    shop, profile = Shop(), cProfile.Profile()
    create, _ = LIBRARIES[library](shop)
    if library == "pydantic_ai":
        create = partial(create, usage_limits=UsageLimits(request_limit=None))
    first = create()

    @wraps(first.tasks["support-agent"])
    async def attempt(*arguments: object) -> object:
        agent = first if is_warm else create()
        with profile:
            return await agent.tasks["support-agent"](*arguments)

    await asyncio.to_thread(first.register)
    async with Workers({**first.tasks, "support-agent": attempt}):
        await asyncio.to_thread(approve_all, approvals)
    assert len(shop.effects) == approvals
    return profile


def main() -> None:
    """Prints both counts and their ratio."""
    parser = argparse.ArgumentParser()
    parser.add_argument("library", choices=LIBRARIES)
    parser.add_argument("--warm", action="store_true")
    parser.add_argument("--profile", help="the file for the profile of 50 approvals")
    options = parser.parse_args()
    calls = {}
    with Provider() as provider, Server() as server, server.redirect_clients():
        os.environ.update(OPENAI_BASE_URL=provider.url, OPENAI_API_BASE=provider.url, OPENAI_API_KEY="unused")
        os.environ.update(OPENAI_AGENTS_DISABLE_TRACING="1", LANGSMITH_TRACING="false")
        for approvals in (1, 5, 50):  # the first run pays for the imports
            profile = asyncio.run(profile_run(options.library, approvals, provider, is_warm=options.warm))
            calls[approvals] = sum(entry.callcount for entry in profile.getstats())
    if options.profile:
        profile.dump_stats(options.profile)
    print(f"5 approvals: {calls[5]:,} calls; 50 approvals: {calls[50]:,} calls; ratio {calls[50] / calls[5]:.0f}")


if __name__ == "__main__":
    main()
