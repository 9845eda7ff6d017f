"""Releases one program again and again, with the commands that an operator would type."""

import asyncio
import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, TypeVar

import pytest

from littlehorse._cli.main import main
from littlehorse.client import AsyncClient, AsyncRun, RunFailed
from littlehorse.durable import deploy
from littlehorse.model import PutExternalEventRequest
from littlehorse.worker import Workers
from tests.durable.versions.releases import Shop
from tests.support.driver import DEADLINE_SECONDS

T = TypeVar("T")
Edits = Mapping[str, str]

PRELUDE = """
import asyncio
from dataclasses import dataclass
from enum import Enum
from littlehorse.worker import WorkerContext
from littlehorse.durable import CONTEXT, emit, on, on_request, receive, task, until, workflow
from tests.durable.changes.company import WORLD
"""


@dataclass
class World:
    """What the tasks of all releases act on."""

    down: set[str] = field(default_factory=set)
    """The services whose calls fail after they have had their effect."""
    calls: list[tuple[str, Any]] = field(default_factory=list)
    keys: dict[str, set[str]] = field(default_factory=dict)
    """The idempotency keys that each service has seen. It books once for each of them."""

    def call(self, service: str, subject: Any = None, key: str = "") -> None:
        self.calls.append((service, subject))
        self.keys.setdefault(service, set()).add(key)
        if service in self.down:
            raise ConnectionError(f"{service} does not answer")

    def subjects(self, service: str) -> list[Any]:
        return [subject for called, subject in self.calls if called == service]

    def reset(self) -> None:
        self.down.clear()
        self.calls.clear()
        self.keys.clear()


WORLD = World()


class Company:
    """Has a program, in whose names `N` stands for a number of this test. Its workflow is `main_N`."""

    def __init__(
        self, folder: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], client: AsyncClient
    ) -> None:
        self._shop = Shop(folder, monkeypatch)
        self._capsys = capsys
        self.client = client
        self.program = ""
        self.workflow = self.name("main")

    def name(self, stem: str) -> str:
        """Returns the name of a task, a workflow or an event on the server."""
        return f"{stem}-{self._shop.number}"

    def file(self, edits: Edits | None = None) -> Path:
        return self._shop.write(edits, PRELUDE + self.program)

    def definitions(self, edits: Edits | None = None) -> list[Any]:
        return self._shop.load(edits, PRELUDE + self.program)

    def workers(self, edits: Edits | None = None) -> Workers:
        return Workers(self.definitions(edits))

    async def lh(self, *words: object, exit_code: int = 0) -> str:
        """Returns both outputs of a command, with single spaces between their words."""
        lines = await self.lh_lines(*words, exit_code=exit_code)
        return " ".join(word for line in lines for word in line.split())

    async def lh_lines(self, *words: object, exit_code: int = 0) -> list[str]:
        """Returns the lines of both outputs of a command."""
        code = await asyncio.to_thread(main, list(map(str, words)))
        output = self._capsys.readouterr()
        assert code == exit_code, output
        return (output.out + output.err).splitlines()

    async def json(self, *words: object, exit_code: int = 0) -> Any:
        code = await asyncio.to_thread(main, [*map(str, words), "-o", "json"])
        output = self._capsys.readouterr()
        assert code == exit_code, output
        return json.loads(output.out)

    async def deploy(self, edits: Edits | None = None, *flags: str, exit_code: int = 0) -> str:
        return await self.lh("deploy", self.file(edits), *flags, exit_code=exit_code)

    async def release(self, edits: Edits | None = None) -> Workers:
        """Deploys the program without the checks of `lh`, and returns its workers."""
        definitions = self.definitions(edits)
        await asyncio.to_thread(deploy, *definitions)
        return Workers(definitions)

    async def read(self, function: Callable[..., T], *arguments: object) -> T:
        """Calls a function that takes the caller of RPCs first."""
        return await self.client._connection.fetch_with(lambda call: function(call, *arguments))

    async def post(self, run: AsyncRun[Any], event: str, number: int) -> None:
        """Sends an event to a run in any status."""
        request = PutExternalEventRequest(
            wf_run_id=run.wf_run_id, external_event_def_id={"name": event}, content={"int": number}
        )
        await self.read(lambda call: call("PutExternalEvent", request))

    async def start(self, **inputs: Any) -> AsyncRun[Any]:
        return await self.client.start(self.workflow, inputs=inputs)

    async def failed_run(self, **inputs: Any) -> AsyncRun[Any]:
        run = await self.start(**inputs)
        await failure_of(run)
        return run

    async def repair(self, *words: object) -> Any:
        """Creates a repair, lets it continue after its trial, and returns it when it is done."""
        repair = await self.json("repairs", *words)
        return await self.finish(repair["id"])

    async def finish(self, id: str) -> Any:
        async with asyncio.timeout(DEADLINE_SECONDS):
            while (repair := await self.json("repairs", "show", id))["state"] != "done":
                assert repair["state"] != "stopped", repair
                if repair["state"] == "tried":
                    await self.json("repairs", "continue", id)
                await asyncio.sleep(0.05)
        return repair


async def result_of(run: AsyncRun[Any]) -> Any:
    return await run.result(timeout=DEADLINE_SECONDS)


async def failure_of(run: AsyncRun[Any]) -> str:
    with pytest.raises(RunFailed) as failed:
        await result_of(run)
    return str(failed.value)


async def until_it_says(run: AsyncRun[Any], text: str) -> None:
    """Waits until the explanation of a run has a text."""
    explanation = ""
    try:
        async with asyncio.timeout(DEADLINE_SECONDS):
            while text not in (explanation := await run.explain()):  # noqa: ASYNC110
                await asyncio.sleep(0.05)
    except TimeoutError:
        pytest.fail(f"{text!r} is not in {explanation!r}")
