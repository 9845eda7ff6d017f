"""A small shop whose bank is down, for the tests of lost work."""

import contextlib
from collections.abc import AsyncIterator
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from littlehorse._connection.admin.admin_pb2 import AcknowledgeCauseRequest, CountWfRunsRequest
from littlehorse._connection.admin.client import calls_on
from littlehorse._connection.rpc_table import RPC
from littlehorse.client import AsyncClient, AsyncRun, NotFound, RunFailed
from littlehorse.config import LHConfig
from littlehorse.model import ERROR, SearchWfRunRequest
from littlehorse.testing import Server, async_until
from tests.durable.values.modules import module_of

SECONDS = 60
HOUR = timedelta(hours=1)

PROGRAM = """
import threading
from functools import partial
from littlehorse.agents import DurableLoop, StepOptions
from littlehorse.durable import each, emit, finish_handlers, on, receive
from littlehorse.exceptions import LHTaskException

LEDGER, DOWN = [], {"bank", "list"}

def book(effect: str) -> str:
    if effect in DOWN:
        raise ConnectionError(f"the {effect} is down")
    LEDGER.append(effect)
    return effect

@task(retention=3600)
async def do(effect: str) -> str:
    return book(effect)

@workflow
async def pay() -> str:
    return await do("bank")

async def settle(loop, prompt: str) -> str:
    return await loop.tool("book", {}, partial(book, prompt))

agent = DurableLoop(settle, name="agent", tool=StepOptions(retries=0))

async def held(name: str, wait):
    await do(f"reserve {name}")
    try:
        await wait
    finally:
        await do(f"free {name}")
"""


@dataclass
class Shop:
    """A deployed program with its workers, whose workflow is `main`."""

    module: ModuleType
    client: AsyncClient
    server: Server

    @property
    def ledger(self) -> list[str]:
        return self.module.LEDGER

    async def start(self, *arguments: object, **options: Any) -> AsyncRun[Any]:
        return await self.client.workflow(self.module.main, **options)(*arguments)

    async def has_done(self, effect: str) -> None:
        async def is_booked() -> bool:
            return effect in self.ledger

        await async_until(is_booked, effect)

    async def has_reserved(self, name: str) -> None:
        """Waits until the run has got that result too. An earlier cancellation would come before its `try`."""
        await self.has_done(f"reserve {name}")
        await self.server.async_skip()

    async def rescue(self, run: AsyncRun[Any], **options: Any) -> Any:
        self.module.DOWN.clear()
        await run.rescue(**options)
        return await run.result(timeout=SECONDS)


@contextlib.asynccontextmanager
async def serving(server: Server, source: str, folder: Path) -> AsyncIterator[Shop]:
    module = module_of(PROGRAM + source, folder)
    async with server.workers(module.main, module.do, module.agent), AsyncClient() as client:
        yield Shop(module, client, server)


async def fails_with(run: AsyncRun[Any], text: str) -> None:
    with pytest.raises(RunFailed, match=text) as failed:
        await run.result(timeout=SECONDS)
    assert failed.value.status == "ERROR"


async def exists(run: AsyncRun[Any]) -> bool:
    try:
        await run.status()
    except NotFound:
        return False
    return True


CALLS = {"task": 'do("bank")', "child": "pay()", "agent": 'agent("bank")'}


INVOICE = """
@workflow(retention=3600)
async def main(call: str) -> None:
    if call == "child":
        await pay()
    elif call == "agent":
        await agent("bank")
    elif call == "task":
        await do("bank")
    else:
        await receive("paid", float)
"""


def acknowledge_all(withdraw: bool = False) -> None:
    with LHConfig() as config:
        call = calls_on(config.channel(), SECONDS)
        call(RPC.SearchWfRun, SearchWfRunRequest(status=ERROR))  # flushes, so that the counts are exact
        causes = call(RPC.CountWfRuns, CountWfRunsRequest(by_cause=True)).failures
        assert causes
        for cause in causes:
            if not cause.original_cause_id:  # the dashboard offers only these
                fields = {name: getattr(cause, name) for name in ("wf_spec", "step", "failure_name", "cause")}
                call(RPC.AcknowledgeCause, AcknowledgeCauseRequest(status=ERROR, withdraw=withdraw, **fields))
