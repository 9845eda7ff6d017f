"""The journal passes LangGraph's own tests of a checkpointer, for the methods that a running graph calls."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from littlehorse.agents import DurableLoop
from littlehorse.langgraph.checkpointer import JournalCheckpointer
from littlehorse.langgraph.recorded_calls import GraphLoop

SPEC = pytest.importorskip("langgraph.checkpoint.conformance.spec")
CHECKS = [*SPEC.test_put.ALL_PUT_TESTS, *SPEC.test_put_writes.ALL_PUT_WRITES_TESTS]
CHECKS += SPEC.test_get_tuple.ALL_GET_TUPLE_TESTS
CHECKS.remove(SPEC.test_put.test_put_multiple_threads_isolated)  # a run has one thread


class WithGraphLoop(DurableLoop):
    _loop_type = GraphLoop


@pytest.mark.parametrize("check", CHECKS, ids=lambda check: check.__name__)
def test_the_journal_conforms(check: Callable[[Any], Awaitable[None]]) -> None:
    """11/E-5612."""

    async def run(loop: GraphLoop, prompt: str) -> None:
        await check(JournalCheckpointer(loop))

    asyncio.run(WithGraphLoop(run, name="graph").function(""))
