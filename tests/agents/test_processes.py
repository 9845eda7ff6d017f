"""Agents with a server and workers of their own: real kills, and the size on disk."""

from __future__ import annotations

import asyncio
import sys
from functools import partial
from pathlib import Path

import pytest

from littlehorse.client import AsyncClient
from tests.agents.libraries import LIBRARIES, PROMPT, Shop
from tests.agents.provider import Provider
from tests.agents.runs import answer, in_event_loop, started
from tests.agents.test_scenes import EDIT, alone
from tests.server.storage.test_growing_values import MESSAGE_BYTES, connect, stored_bytes, text_of
from tests.support.driver import ServerProcess

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900), pytest.mark.parametrize("name", LIBRARIES)]

WORKER = """
import asyncio, os, signal, sys
from pathlib import Path
from littlehorse.worker import Workers
from tests.agents.libraries import LIBRARIES, Shop
from tests.agents.runs import PATIENT

class DyingShop(Shop):
    def note(self, effect):
        super().note(effect)
        is_first = effect not in Path(sys.argv[2]).read_text()
        with open(sys.argv[2], "a") as file:
            print(effect, dict(self.keys)[effect], file=file)
        if is_first and effect.startswith("sent"):
            os.kill(os.getpid(), signal.SIGKILL)
        return effect

async def main():
    async with Workers(LIBRARIES[sys.argv[1]](DyingShop())[0](tool=PATIENT).tasks):
        await asyncio.Event().wait()

asyncio.run(main())
"""


@pytest.mark.usefixtures("lh_server")
@in_event_loop
async def test_a_worker_is_killed_in_a_tool(name: str, provider: Provider, tmp_path: Path, repository: Path) -> None:
    """11/E-5601: another process repeats only that call, with its edit and its key."""
    result, _, requests = await alone(LIBRARIES[name], provider, EDIT)
    await asyncio.to_thread(LIBRARIES[name](Shop())[0]().register)
    (effects := tmp_path / "effects").touch()
    command = sys.executable, "-c", WORKER, name, effects
    worker = await asyncio.create_subprocess_exec(*command, cwd=repository)
    try:
        async with AsyncClient() as client:
            run = await client.start("support", inputs={"prompt": PROMPT})
            await answer(run, EDIT.as_form())
            assert await worker.wait() == -9
            worker = await asyncio.create_subprocess_exec(*command, cwd=repository)
            assert (await run.result(), provider.requests) == (result, requests)
    finally:
        if worker.returncode is None:
            worker.kill()
        await worker.wait()
    _, _, mail, repeated = effects.read_text().splitlines()
    assert mail == repeated


@in_event_loop
async def test_ten_times_the_steps(
    name: str, provider: Provider, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """They take at most 20 times the disk. Every tenth turn waits for an approval.

    Resume points add to the size of each turn, so the short run records them too.
    """
    from pydantic_ai import UsageLimits

    monkeypatch.setattr("littlehorse.agents.resume_points.TASKS_WITHOUT_POINT", 1)
    options = {"usage_limits": UsageLimits(request_limit=None)} if name == "pydantic_ai" else {}
    sizes = []
    for turns in (10, 100):
        provider.script = [[("read_policy", {"topic": text_of(turn)})] for turn in range(turns)]
        provider.script[9::10] = [[("send_mail", {"body": text_of(turn), "to": "ada"})] for turn in range(9, turns, 10)]
        server, shop = ServerProcess(tmp_path / str(turns), "--shards", "1"), Shop()
        try:
            connect(server.start(), monkeypatch)
            async with started(partial(LIBRARIES[name](shop)[0], **options)) as run:
                for _ in range(turns // 10):
                    await answer(run, {"approved": True})
                await run.result()
            sizes.append(stored_bytes(server))
        finally:
            server.kill()
        assert len(shop.effects) == turns
    print(f"{name}, 10 and 100 turns: {sizes} bytes")
    assert sizes[1] <= 20 * sizes[0]
    assert sizes[1] <= 100 * 8 * MESSAGE_BYTES
