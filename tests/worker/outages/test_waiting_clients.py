"""Each waiting call of a client survives a restart, and ends when the client is closed (09/E-2850)."""

from __future__ import annotations

import asyncio
import math
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import pytest

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.main import main
from littlehorse.client import AsyncClient, Client, ClientError
from littlehorse.client.waiting import Wait
from littlehorse.durable import deploy, emit, on_request, receive, workflow
from littlehorse.worker import Workers
from tests.worker.outages.sites import Site, outlast
from tests.worker.runs import SECONDS, until

pytestmark = pytest.mark.anyio


@workflow
async def parcel() -> str:
    @on_request("where")
    async def where(question: str) -> str:
        return "depot"

    await receive("collected")
    await emit("status", "on its way")
    await receive("signed")
    return "delivered"


@pytest.fixture
def waits(monkeypatch: pytest.MonkeyPatch) -> list[Wait]:
    """The waits that have begun."""
    begun, initialize = list[Wait](), Wait.__init__
    monkeypatch.setattr(
        Wait, "__init__", lambda wait, *arguments: (initialize(wait, *arguments), begun.append(wait))[0]
    )
    return begun


async def begin_all(client: Client, threads: ThreadPoolExecutor, waits: list[Wait]) -> dict[str, Future[Any]]:
    deploy(parcel)
    run = client.start(parcel, key="parcel")
    calls: dict[str, Callable[[], Any]] = {
        "result": lambda: run.result(),
        "event": lambda: run.event("status"),
        "events": lambda: [event.content for event in run.events(follow=True)],
        "follow": lambda: bool(list(run.follow())),
        "request": lambda: run.request("where", "now"),
        "as_completed": lambda: len(list(client.as_completed([run]))),
        "send_event": lambda: run.send_event("collected", wait=SECONDS).is_taken,
    }
    waits.clear()
    futures = {name: threads.submit(call) for name, call in calls.items()}
    await until(lambda: len(waits) >= len(calls), "all calls wait")
    return futures


async def test_all_waits_survive_a_restart(site: Site, waits: list[Wait]) -> None:
    """09/E-2850"""
    with ThreadPoolExecutor(8) as threads, Client() as client:
        futures = await begin_all(client, threads, waits)
        site.crash()
        outlast(2)
        site.start()
        with Client() as new:
            assert not list(new.run("parcel").events()), "it does not share the backoff of the others"
        async with Workers([parcel]):
            await until(futures["request"].done, "the request is answered")
            site.client.run("parcel").send_event("signed")
            results = [await asyncio.to_thread(future.result, SECONDS) for future in futures.values()]
    assert results == ["delivered", "on its way", ["on its way"], True, "depot", 1, True]


async def test_waiting_commands_survive_a_restart(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    """09/E-2851"""
    commands = ["wait parcel", "result parcel", "logs parcel --follow", "start parcel --id second --await status"]
    waiting = set[int]()
    bear_outages = Connection.bear_outages

    def note_wait(connection: Connection, end: float = math.inf) -> None:
        bear_outages(connection, min(end, time.monotonic() + 2 * SECONDS))  # a failed test must end
        waiting.add(threading.get_ident())

    def exit_code_of(command: str) -> object:
        try:
            return main(["runs", *command.split()])
        except SystemExit as ending:
            return ending.code

    monkeypatch.setattr(Connection, "bear_outages", note_wait)
    deploy(parcel)
    site.client.start(parcel, key="parcel")
    codes = asyncio.gather(*(asyncio.to_thread(exit_code_of, command) for command in commands))
    await until(lambda: len(waiting) == len(commands), "all commands wait")
    site.crash()
    outlast(2)
    site.start()
    site.client.run("second").send_event("collected")
    site.client.run("parcel").send_event("collected")
    site.client.run("parcel").send_event("signed")
    async with Workers([parcel]):
        assert await codes == [0] * len(commands)


@pytest.mark.usefixtures("lh_server")
async def test_close_ends_the_waits_of_other_threads(waits: list[Wait]) -> None:
    """09/E-2850: an event that was sent raises nothing, because its sender would repeat it."""
    with ThreadPoolExecutor(8) as threads, Client() as client:
        futures = await begin_all(client, threads, waits)
        client.close()
        assert futures.pop("send_event").result(SECONDS) is False
        for future in futures.values():
            with pytest.raises(ClientError, match="was closed"):
                future.result(SECONDS)
        assert client.run("parcel").status() == "RUNNING", "later calls open the connection again"


@pytest.mark.usefixtures("lh_server")
async def test_close_ends_the_waits_of_other_tasks(waits: list[Wait]) -> None:
    """09/E-2850"""
    deploy(parcel)
    async with AsyncClient() as client:
        run = await client.start(parcel)
        waiting = asyncio.gather(run.result(), run.event("status"), return_exceptions=True)
        await until(lambda: len(waits) >= 2, "both calls wait")
    assert [type(error) for error in await waiting] == [ClientError] * 2
