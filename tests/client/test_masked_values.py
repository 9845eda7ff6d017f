"""A program does not mistake the mask for a value, neither when it reads nor when it writes (01/MSK-6)."""

from __future__ import annotations

import asyncio
import json
from typing import Annotated

import pytest

from littlehorse import create_struct_def, create_workflow_spec
from littlehorse.client import AsyncClient, Client, InvalidRequest, MaskedValue
from littlehorse.config import LHConfig
from littlehorse.lh_struct import LHStructField, lh_struct_def
from littlehorse.testing import Server
from littlehorse.worker import LHType, Workers
from littlehorse.workflow import Workflow, WorkflowThread


@lh_struct_def("account")
class Account:
    """A struct with a masked field."""

    holder: str
    number: Annotated[str, LHStructField(masked=True)]


def review(thread: WorkflowThread) -> None:
    """Returns the stars, with a secret if it is private."""
    stars, pin = thread.declare_str("stars"), thread.declare_int("pin", 1234).masked()
    thread.do_if(thread.declare_bool("private", False), lambda then: stars.assign(thread.format("{0}", pin)))
    thread.complete(stars)


def test_a_masked_value_raises_and_five_stars_do_not(lh_server: Server) -> None:
    """The server shows the same text for both, and it depends on the run which one it is."""
    create_workflow_spec(Workflow("review", review), LHConfig())
    with Client() as client:
        public = client.start("review", inputs={"stars": "*****"})
        assert (public.result(timeout=30), public.variable("stars")) == ("*****", "*****")
        assert public.variable("pin") == "*****", "released programs read a declared mask"
        with pytest.raises(MaskedValue, match=r"Variable pin of run .* is masked. Only tasks get its value"):
            public.variable("pin", int)
        private = client.start("review", inputs={"private": True})
        with pytest.raises(MaskedValue, match="has completed, but its result is masked"):
            private.result(str, timeout=30)
        with pytest.raises(MaskedValue):
            private.result(variable="stars")


def test_the_mask_cannot_be_written_back(lh_server: Server) -> None:
    """A program that reads a struct, changes one field and stores it would lose the masked one."""

    def body(thread: WorkflowThread) -> None:
        thread.declare_struct("account", Account)
        thread.declare_str("card", "4111").masked()
        thread.sleep(1_000)

    create_struct_def(Account, LHConfig())
    create_workflow_spec(Workflow("billing", body), LHConfig())
    account = Account(holder="Ann", number="DE-4711")
    with Client() as client:
        run = client.start("billing", inputs={"account": account})
        shown = run.variable("account", Account)
        assert (shown.holder, shown.number) == ("Ann", "*****")
        for name, value in (("account", shown), ("card", "*****")):
            with pytest.raises(InvalidRequest, match="is what reads show for a masked value"):
                run.set_variable(name, value)
        run.set_variable("account", account)
        run.cancel()
        with pytest.raises(InvalidRequest, match="is what reads show for a masked value"):
            run.rerun("sleep", variables={"card": "*****"})


def test_an_error_does_not_quote_an_escaped_secret(lh_server: Server) -> None:
    """01/MSK-5: `repr` and JSON escape line breaks, quotes and backslashes."""

    async def sign(key: Annotated[str, LHType("key", masked=True)]) -> None:
        raise ValueError(f"bad key {key!r} in {json.dumps({'key': key})}")

    async def scenario() -> str:
        async with Workers({"sign": sign}) as workers, AsyncClient() as client:
            await workers.ready()
            run = await client.run_task(sign, "secret-1\nsecret-2\"secret-3'secret-4\\secret-5")
            assert await run.wait(30) == "ERROR"
            return str(await run.story())

    story = asyncio.run(scenario())
    assert "bad key '*****" in story.replace("\\", "")
    assert "secret-" not in story
