"""A real worker is killed while an inner agent waits for its model."""

from __future__ import annotations

import asyncio
import sys
import threading
from pathlib import Path
from typing import Any

import pytest

from littlehorse.durable import deploy
from tests.agents.patterns.pattern import PATTERNS, Actors, Ledger
from tests.agents.patterns.test_patterns import converse, durable
from tests.agents.provider import Provider, Reply
from tests.agents.runs import in_event_loop

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900), pytest.mark.usefixtures("lh_server")]

WORKER = """
import asyncio, sys
from littlehorse.worker import Workers
from tests.agents.patterns.pattern import Ledger
from tests.agents.patterns.test_patterns import PATTERNS, durable

class FileLedger(Ledger):
    def note(self, effect):
        with open(sys.argv[2], "a") as file:
            file.write(effect + "\\n")
        return effect

async def main():
    async with Workers(durable(PATTERNS[sys.argv[1]], FileLedger()).tasks):
        await asyncio.Event().wait()

asyncio.run(main())
"""


@pytest.mark.parametrize(
    "name", ["openai_agents-runner_inside_a_tool", "langgraph-supervisor", "pydantic_ai-delegation"]
)
@in_event_loop
async def test_a_worker_is_killed_after_the_inner_payments(
    name: str, actors: Actors, provider: Provider, tmp_path: Path, repository: Path
) -> None:
    """11/E-6600: another process sends only the unanswered request again."""
    pattern, has_paid, is_killed = PATTERNS[name], threading.Event(), threading.Event()
    actors.plans = pattern.plans
    expected = await pattern.build(Ledger()).alone(pattern.prompts)
    requests, actors.requests = actors.requests, []

    def reply(body: Any) -> Reply:
        if "paid 2" in str(body) and not has_paid.is_set():
            has_paid.set()
            is_killed.wait(300)
            return Reply("", [], "500")
        return actors.reply(body)

    provider.reply = reply
    await asyncio.to_thread(deploy, durable(pattern, Ledger()))
    command = sys.executable, "-c", WORKER, name, tmp_path / "effects"
    worker = await asyncio.create_subprocess_exec(*command, cwd=repository)
    try:
        conversation = asyncio.create_task(converse(pattern))
        assert await asyncio.to_thread(has_paid.wait, 300)
        worker.kill()
        await worker.wait()
        is_killed.set()
        worker = await asyncio.create_subprocess_exec(*command, cwd=repository)
        assert await conversation == expected
    finally:
        if worker.returncode is None:
            worker.kill()
        await worker.wait()
    assert (sorted((tmp_path / "effects").read_text().splitlines()), actors.requests) == (pattern.effects, requests)
