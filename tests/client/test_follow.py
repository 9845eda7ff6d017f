"""Following a run: its steps and the progress of its tasks."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import MutableMapping
from typing import Annotated, Any

import grpc
import pytest

import littlehorse.worker
from littlehorse import create_workflow_spec
from littlehorse.client import AsyncClient, AsyncRun, Client, ClientError, NotFound, Progress, RunEvents, StepChange
from littlehorse.client.connection import AsyncConnection
from littlehorse.client.errors import Unreachable
from littlehorse.client.run_events import FindRun
from littlehorse.config import LHConfig
from littlehorse.model import ScheduledTask
from littlehorse.worker import LHType, WorkerContext, Workers
from littlehorse.worker.transport import SessionError
from littlehorse.workflow import SpawnedThreads, Workflow, WorkflowThread
from tests.client.loop import with_client

pytestmark = pytest.mark.usefixtures("lh_server")

WORDS = ("once ", "upon ", "a ", "time")


@pytest.fixture(autouse=True)
def progress_before_results(monkeypatch: pytest.MonkeyPatch) -> None:
    """Lets results wait for the progress before them, however busy the machine is."""
    monkeypatch.setattr(littlehorse.worker, "PROGRESS_FLUSH_SECONDS", 30)


async def write(context: WorkerContext) -> str:
    """Reports each word, then returns all."""
    for word in WORDS:
        context.stream(word)
    return "".join(WORDS)


def resize(pages: int, context: WorkerContext) -> int:
    """Reports how far it is, from a thread."""
    for page in range(pages):
        context.stream({"page": page}, fraction=(page + 1) / pages)
    return pages


async def whisper(secret: Annotated[str, LHType("secret", masked=True)], context: WorkerContext) -> None:
    """Reports its masked input."""
    context.stream(secret, fraction=0.5)


def short(news: StepChange | Progress) -> tuple[object, ...]:
    """Returns what a test compares."""
    return (news.status, news.name) if isinstance(news, StepChange) else (news.value, news.fraction)


@with_client
async def test_steps_and_progress_come_in_order(client: AsyncClient) -> None:
    """Progress comes after the start of its step and before its end, also for a follower that comes after the run."""
    expected = [(word, None) for word in WORDS] + [("COMPLETED", "write")]
    run = await client.run_task(write)
    waiting = aiter(run.follow())
    assert short(await anext(waiting)) == ("RUNNING", "write")
    async with Workers({"write": write}):
        assert [short(news) async for news in waiting] == expected
    late = [news async for news in run.follow()]
    assert [short(news) for news in late] == expected
    assert [news.number for news in late if isinstance(news, Progress)] == [1, 2, 3, 4]
    with pytest.raises(NotFound):
        await anext(aiter(client.run("unknown").follow()))


@with_client
async def test_functions_in_threads_report_progress(client: AsyncClient) -> None:
    """With values and fractions. The synchronous client yields the same."""
    async with Workers({"resize": resize}):
        run = await client.run_task(resize, 4)
        found = [short(news) async for news in run.follow() if isinstance(news, Progress)]
    assert found == [({"page": page}, (page + 1) / 4) for page in range(4)]

    def follow() -> list[tuple[object, ...]]:
        with Client() as synchronous:
            return [short(news) for news in synchronous.run_by_id(run.id).follow()]

    assert (await asyncio.to_thread(follow))[:4] == found


@with_client
async def test_progress_of_masked_tasks_is_masked(client: AsyncClient) -> None:
    """The fraction is not."""
    async with Workers({"whisper": whisper}):
        run = await client.run_task(whisper, "4711")
        assert ("*****", 0.5) in [short(news) async for news in run.follow()]


@with_client
async def test_a_late_follower_gets_the_whole_text(client: AsyncClient) -> None:
    """11/E-5650. A value that is too large, or says nothing, fails the task with a clear error."""

    async def babble(context: WorkerContext) -> None:
        for number in range(100):
            context.stream(f"{number} " + 1000 * "x")
        context.stream(100_000 * "x")

    async with Workers({"babble": babble}):
        run = await client.run_task(babble)
        await run.wait(timeout=30)
        late = [news async for news in run.follow()]
    numbers = [news.number for news in late if isinstance(news, Progress)]
    assert numbers == list(range(1, 101))
    assert isinstance(late[-1], StepChange)
    assert "progress takes up to 61,440" in late[-1].error


@with_client
async def test_a_slow_follower_delays_nothing(client: AsyncClient) -> None:
    """Neither the task nor another follower waits for one that does not read."""
    async with Workers({"write": write}):
        run = await client.run_task(write)
        slow = aiter(run.follow())
        await anext(slow)
        assert await run.result(str, timeout=30) == "".join(WORDS)
        assert short([news async for news in run.follow()][-1]) == ("COMPLETED", "write")
        assert short([news async for news in slow][-1]) == ("COMPLETED", "write")


def test_contexts_of_unit_tests_report_nothing() -> None:
    """A task function can be called without a worker."""
    context = WorkerContext(ScheduledTask(), None)  # type: ignore[arg-type]
    context.stream("hello")
    assert not context.cancelled


class Browser:
    """Sends a request to `RunEvents` and collects the events, as an ASGI server does for a browser."""

    def __init__(self, find: FindRun) -> None:
        self._app = RunEvents(find)
        self.status = 0
        self.text = ""

    async def get(self, path: str, last_id: str = "", method: str = "GET") -> list[tuple[str, Any]]:
        """Returns kind and data of all events until the end of the response."""
        self.text = ""

        async def receive() -> dict[str, Any]:
            await asyncio.Event().wait()
            raise AssertionError("never")

        async def send(message: MutableMapping[str, Any]) -> None:
            self.status = message.get("status", self.status)
            self.text += message.get("body", b"").decode()

        headers = [(b"last-event-id", last_id.encode())]
        scope = {"type": "http", "method": method, "path": f"/runs/{path}", "root_path": "/runs", "headers": headers}
        await self._app(scope, receive, send)
        events = [dict(line.split(": ", 1) for line in each.splitlines()) for each in self.text.split("\n\n")[:-1]]
        return [(event["event"], json.loads(event["data"])) for event in events]


@with_client
async def test_browsers_get_server_sent_events(client: AsyncClient) -> None:
    """Only for the runs that the application returns. A browser that reconnects gets the rest once."""

    async def find(scope: MutableMapping[str, Any], name: str) -> AsyncRun | None:
        return None if name == "secret" else client.run(name)

    browser = Browser(find)
    async with Workers({"write": write}):
        await client.run_task(write, key="a/b")
        assert (await browser.get("a/b", method="HEAD"), browser.status) == ([], 200)
        events = await browser.get("a/b")
    assert [data["value"] for kind, data in events if kind == "progress"] == list(WORDS)
    assert [data["status"] for kind, data in events if kind == "step"][-1] == "COMPLETED"
    # All browsers parse times with a T.
    assert all("T" in data["time"] for kind, data in events if kind == "step")
    assert events[-1] == ("end", {"status": "COMPLETED"})
    ids = re.findall(r"id: (\w+)", browser.text)
    assert [kind for kind, _ in await browser.get("a/b", ids[-2])] == ["end"]
    assert (await browser.get("a/b", ids[-1]), browser.status) == ([], 204)
    assert (await browser.get("secret"), browser.status) == ([], 404)
    assert (await browser.get("unknown"), browser.status) == ([], 404)


@with_client
async def test_a_browser_keeps_reconnecting_during_an_outage(client: AsyncClient) -> None:
    """By the HTML standard, it gives up after any other status than 200."""

    async def find(scope: MutableMapping[str, Any], name: str) -> AsyncRun:
        raise Unreachable("No server answers at db.internal:2023")

    browser = Browser(find)
    assert await browser.get("a", "00") == [("problem", {"message": "The workflow server is unavailable."})]
    assert browser.status == 200


@pytest.mark.extension
@with_client
async def test_steps_of_an_older_server_are_polled(client: AsyncClient) -> None:
    """It has no progress, and `follow` ends with the run all the same."""

    async def unimplemented(connection: AsyncConnection, *arguments: object) -> None:
        raise ClientError("unknown method") from SessionError(grpc.StatusCode.UNIMPLEMENTED, "unknown method")

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(AsyncConnection, "call_admin", unimplemented)
        async with Workers({"write": write}):
            run = await client.run_task(write)
            news = [short(each) async for each in run.follow()]
    assert news[-1] == ("COMPLETED", "write")
    assert {status for status, _ in news} <= {"RUNNING", "COMPLETED"}


@with_client
async def test_each_step_is_followed_to_its_end(client: AsyncClient) -> None:
    """Also steps that are over before the client fetches them, and those of threads that have ended."""

    async def quick() -> None:
        """Does nothing."""

    def busy(thread: WorkflowThread) -> None:
        for _ in range(25):
            thread.execute("quick")

    def many(thread: WorkflowThread) -> None:
        busy(thread)
        thread.wait_for_threads(
            SpawnedThreads.from_list(*[thread.spawn_thread(busy, f"busy-{number}") for number in range(3)])
        )
        busy(thread)

    async with Workers({"quick": quick}) as workers:
        await workers.ready()
        with LHConfig() as config:
            await asyncio.to_thread(create_workflow_spec, Workflow("many", many), config)
        run = await client.start("many")
        statuses: dict[tuple[int, int], list[str]] = {}
        async for news in run.follow():
            assert isinstance(news, StepChange)
            statuses.setdefault((news.thread, news.position), []).append(news.status)
    steps = [(thread.number, step) for thread in (await run.story()).threads for step in thread.steps]
    expected = {(number, step.position) for number, step in steps if step.kind not in ("entrypoint", "exit", "nop")}
    assert statuses.keys() == expected
    assert {tuple(found) for found in statuses.values()} <= {("RUNNING", "COMPLETED"), ("COMPLETED",)}
