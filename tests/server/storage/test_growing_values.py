"""A value that grows takes space for its changes only, and is whole in every copy of the data (01/E-2050)."""

import asyncio
import json
import random
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from decimal import Decimal
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from anyio.from_thread import start_blocking_portal
from pydantic_ai import Agent, Tool

from littlehorse.client import Client
from littlehorse.durable import deploy, receive, task, workflow
from littlehorse.pydantic_ai import DurableAgent
from littlehorse.worker import Workers
from tests.faults.backups import lh, run_lh
from tests.faults.data_dirs import doctor
from tests.pydantic_ai.scripted_model import ScriptedModel
from tests.pydantic_ai.test_durable_agent import approval, serving
from tests.server.cluster.live.servers import JOIN_SECONDS, cluster
from tests.support.driver import ServerProcess, eventually

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

MESSAGE_BYTES = 1_000


def text_of(seed: int) -> str:
    """Returns a message that cannot be compressed much."""
    return random.Random(seed).randbytes(MESSAGE_BYTES // 2).hex()


def checksum(messages: list[str]) -> int:
    """Returns a number that depends on every character."""
    return zlib.crc32("".join(messages).encode())


@task
async def question(turn: int) -> str:
    return text_of(turn)


@task
async def model(messages: list[str]) -> str:
    return text_of(checksum(messages))


@workflow
async def chat(turns: int, pauses: bool) -> int:
    messages: list[str] = []
    for turn in range(turns):
        if pauses and turn == turns - 2:
            await receive("go", str)
        messages.append(await question(turn))
        messages.append(await model(messages))
    return checksum(messages)


def entry_of(turn: int) -> dict[str, Any]:
    """Returns an entry whose type notes differ from those of its neighbours."""
    zone = ZoneInfo(("Asia/Tokyo", "Europe/Berlin", "America/Lima")[turn % 3])
    return {"text": text_of(turn), "price": Decimal(turn), "at": datetime(2027, 1, 1, tzinfo=zone)}


@task
async def next_entry(entries: list[dict[str, Any]]) -> dict[str, Any]:
    assert repr(entries) == repr([entry_of(turn) for turn in range(len(entries))])
    return entry_of(len(entries))


@workflow
async def ledger(turns: int) -> list[dict[str, Any]]:
    entries: list[dict[str, Any]] = []
    for _ in range(turns):
        entries.append(await next_entry(entries))
    await receive("go", str)
    return [*entries, await next_entry(entries)]


def result_of_chat(turns: int) -> int:
    """Returns the result of a direct call."""
    return asyncio.run(chat(turns, False))


def connect(address: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """Makes clients and workers use this server."""
    host, _, port = address.rpartition(":")
    monkeypatch.setenv("LHC_API_HOST", host)
    monkeypatch.setenv("LHC_API_PORT", port)


@contextmanager
def serving_chat(address: str, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    """Deploys the chat, and yields a client while its workers run."""
    connect(address, monkeypatch)
    definitions = [chat, question, model, ledger]
    deploy(*definitions)
    with (
        start_blocking_portal() as portal,
        portal.wrap_async_context_manager(portal.call(Workers, definitions)),
        Client() as client,
    ):
        yield client


def stored_bytes(server: ServerProcess) -> int:
    """Stops a server, and returns the size of its tables."""
    assert server.terminate() == 0
    return sum(table.stat().st_size for table in (server.data_dir / "shards").rglob("*.sst"))


def test_ten_times_the_turns_take_about_ten_times_the_space(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """In each turn, the list of messages is a Variable twice, and the input of a task."""
    sizes = []
    for turns in (30, 300):
        server = ServerProcess(tmp_path / str(turns), "--shards", "1")
        try:
            with serving_chat(server.start(), monkeypatch) as client:
                assert client.start(chat, turns, False).result(timeout=800) == result_of_chat(turns)
            sizes.append(stored_bytes(server))
        finally:
            server.kill()
    print(f"30 and 300 turns: {sizes} bytes")
    assert sizes[1] <= 15 * sizes[0]
    assert sizes[1] <= 15 * 300 * 2 * MESSAGE_BYTES


def test_a_growing_value_keeps_its_type_notes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-2200: after a restart, the server has only the slices. A rerun reads the earlier versions, too."""
    turns = 80
    expected = repr([entry_of(turn) for turn in range(turns + 1)])
    server = ServerProcess(tmp_path / "data", "--shards", "1")
    try:
        with serving_chat(server.start(), monkeypatch) as client:
            run = client.start(ledger, turns, key="ledger")
            eventually(lambda: [reason.subject for reason in run.waits_for()] == ["go"], "the last turn", 600, pause=1)
        assert stored_bytes(server) <= 15 * turns * MESSAGE_BYTES, "whole copies take 40 times its size"
        with serving_chat(server.start(), monkeypatch) as client:
            run = client.run("ledger")
            run.send_event("go", "")
            assert repr(run.result(timeout=120)) == expected
            assert repr(run.rerun("next-entry", force=True).result(timeout=120)) == expected
    finally:
        server.kill()


def test_the_conversation_of_an_agent_is_stored_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """At each approval, the conversation so far is the result of a task and a Variable."""

    async def converse(turns: int) -> int:
        tool = Tool(lambda page: "".join(text_of(4 * page + part) for part in range(4)), name="read")
        tool.requires_approval = True
        scripted = ScriptedModel(*([("read", {"page": page})] for page in range(turns)), "Done.")
        async with serving(DurableAgent(Agent(scripted, name="reader", tools=[tool]))) as client:
            run = await client.start("reader", inputs={"prompt": "Read."})
            for _ in range(turns):
                await (await approval(client)).complete("ada", {"approved": True})
            assert await run.result(str, timeout=60) == "Done. "
            conversation = json.dumps(await run.variable("conversation"))
        assert text_of(4 * turns - 1) in conversation
        return len(conversation)

    server = ServerProcess(tmp_path / "data", "--shards", "1")
    try:
        connect(server.start(), monkeypatch)
        size = asyncio.run(converse(45))
        assert stored_bytes(server) <= 6 * size, "whole copies take about 35 times its size"
    finally:
        server.kill()


def test_a_chat_continues_in_every_copy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """After a crash and a split, in a backup, in salvaged data, and in a rerun."""
    turns, runs = 30, 4
    with cluster(tmp_path, size=1) as servers:
        servers.start_first()
        server = servers.servers[0]
        with serving_chat(server.address, monkeypatch) as client:
            started = [client.start(chat, turns, True) for _ in range(runs)]
            for run in started:
                eventually(lambda run=run: run.waits_for("go"), "the chat pauses", 300, 0.5)  # type: ignore[misc]
        server.kill()
        server.start()
        servers.command(server, "split", 0)
        eventually(lambda: servers.shards().get("1", {}).get("slots") == 512, "shard 1 has runs", JOIN_SECONDS)
        run_lh("backups", "create", tmp_path / "backup", address=server.address)
        assert server.terminate() == 0
    assert doctor(server.data_dir).returncode == 0
    assert "Nothing was lost" in lh("doctor", server.data_dir, "--salvage", tmp_path / "saved").stdout
    run_lh("backups", "restore", tmp_path / "backup", tmp_path / "restored")
    expected = result_of_chat(turns)
    for data_dir in (tmp_path / "saved", tmp_path / "restored"):
        server = ServerProcess(data_dir)
        try:
            with serving_chat(server.start(), monkeypatch) as client:
                for run_id in [run.id for run in started]:
                    run = client.run_by_id(run_id)
                    run.send_event("go", "now")
                    assert run.result(int, timeout=120) == expected
                    assert checksum(run.variable("messages", list[str])) == expected
                assert run.rerun("model").result(int, timeout=120) == expected
        finally:
            server.kill()
