"""The defaults of a workflow's parameters apply as chapter 03 of the specification says."""

import asyncio

from littlehorse.client import Client
from littlehorse.durable import workflow
from littlehorse.testing import Server
from tests.durable.source.conftest import server
from tests.support.driver import DEADLINE_SECONDS

__all__ = ["server"]


@workflow
async def noted(note: str | None = "hi", text: str = "x", remark: str | None = None) -> str:
    return f"{note} {text} {remark}"


@workflow
async def noting() -> str:
    return await noted()


def test_an_input_that_accepts_none_but_has_another_default_can_be_omitted(server: Server) -> None:
    """03/E-1404. An explicit None is never replaced by the default."""

    def start_runs() -> list[str]:
        with Client() as client:
            runs = [client.start("noted", inputs={"note": None}), client.start(noted), client.start(noting)]
            runs.append(client.start("noted"))
            return [run.result(DEADLINE_SECONDS) for run in runs]

    async def results() -> list[str]:
        async with server.workers(noting):
            return await asyncio.to_thread(start_runs)

    assert asyncio.run(results()) == ["None x None", "hi x None", "hi x None", "hi x None"]
