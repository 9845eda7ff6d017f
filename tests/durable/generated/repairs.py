"""Fails a random call of a program on a real server, and repairs the run in a random way.

The run must then have the ending and the effects that CPython has without the failure, unless the rescue is refused
because the program has started further operations.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import random
import re
from collections.abc import Iterator
from typing import Any
from unittest import mock

from littlehorse.cli.main import main as lh
from littlehorse.client import AsyncClient, AsyncRun, Conflict, RunFailed
from littlehorse.config import LHConfig
from littlehorse.connection.admin.admin_pb2 import RescuePlan
from littlehorse.connection.admin.client import rpc_on
from littlehorse.web.in_process import serve
from tests.dashboard.conftest import Browser
from tests.durable.generated import comparison
from tests.durable.generated.comparison import Finding, Verdict
from tests.durable.generated.library import CALLS, OUTAGE
from tests.durable.generated.on_server import RUN_SECONDS_MAX, observe
from tests.durable.generated.programs import Program

RERUN_SHARE = 0.1
"""Share of the failed runs that are rerun, after which no rescue may be accepted."""

_BRANCHES = re.compile(r"gather|create_task|each\(")


class Operator:
    """Repairs runs through the client, `lh` and the dashboard."""

    def __init__(self, config: LHConfig, browser: Browser) -> None:
        self._config, self._browser = config, browser

    async def check(self, program: Program, workflow: Any, names: dict[str, Any], client: AsyncClient) -> Finding:
        """Returns the first finding of the executions that is a fault, or else one that has compared a repair."""
        findings = [await self._check(program, index, workflow, names, client) for index in range(len(program.inputs))]
        return max(findings, key=lambda it: (it.is_fault, it.verdict is Verdict.EQUAL))

    async def _check(
        self, program: Program, index: int, flow: Any, names: dict[str, Any], client: AsyncClient
    ) -> Finding:
        draw, inputs = random.Random(f"{program.seed}.{index}"), f"[{program.inputs[index]}]"
        own, lane = (f"{next(comparison.numbers)}:{program.seed}.{index}" for _ in range(2))
        expected = await observe(own, flow(own, *eval(inputs, names)))
        if not expected[1]:
            return Finding(program, Verdict.HANDLED)
        at = draw.randrange(len(expected[1]))
        branch = expected[1][at][0]
        outage = lane + branch, sum(it[0] == branch for it in expected[1][:at])
        events = CALLS.outages[outage] = []
        run = await client.start(flow, lane, *eval(inputs, names), key=lane)
        try:
            verdict, details = await self._repair(run, draw, events, has_branches=bool(_BRANCHES.search(str(program))))
        finally:
            del CALLS.outages[outage]
        found = await observe(lane, run.result(timeout=RUN_SECONDS_MAX))
        if verdict is Verdict.EQUAL and expected != found:
            verdict, details = Verdict.DIFFERENT, comparison.difference(expected, found)[1]
        return Finding(program, verdict, "repair", f"with ({inputs}), after an outage at {outage}: {details}")

    async def _repair(
        self, run: AsyncRun[Any], draw: random.Random, events: list[str], has_branches: bool
    ) -> tuple[Verdict, str]:
        """Returns EQUAL if the run has been rescued, and must now equal CPython."""
        try:
            await run.result(timeout=RUN_SECONDS_MAX)
            return Verdict.HANDLED, ""
        except RunFailed as error:
            if OUTAGE not in error.traceback or "failure" in events or await run.status() != "ERROR":
                return Verdict.HANDLED, ""
        rescue = draw.choice((self._by_client, self._by_command, self._by_page))
        if is_rerun := draw.random() < RERUN_SHARE:
            with contextlib.suppress(Conflict):  # a child run may not have ended
                await (await run.rerun("0:1")).wait(RUN_SECONDS_MAX)
        history = await asyncio.to_thread(rpc_on(self._config.channel(), "GetWfRunHistory"), run.wf_run_id)
        plan, has_called = history.rescue, "call" in events
        if await rescue(run) == bool(plan.refusal):
            return Verdict.DIFFERENT, f"{rescue.__name__} contradicts the plan: {plan}"
        if is_rerun and history.reruns:
            return Verdict.HANDLED if plan.reason == RescuePlan.TAKEN_OVER else Verdict.DIFFERENT, "after a rerun"
        if not plan.refusal:
            return Verdict.EQUAL, ""
        # A task that has begun beside others may be cancelled before it records its call.
        has_begun = has_called or any(has_branches or not it.endswith("-TASK") for it in plan.later_steps)
        return Verdict.HANDLED if has_begun else Verdict.DIFFERENT, plan.refusal

    async def _by_client(self, run: AsyncRun[Any]) -> bool:
        try:
            await run.rescue()
        except Conflict:
            return False
        return True

    async def _by_command(self, run: AsyncRun[Any]) -> bool:
        return await asyncio.to_thread(lh, ["runs", "rescue", run.id, "-o", "json"]) == 0

    async def _by_page(self, run: AsyncRun[Any]) -> bool:
        response = await asyncio.to_thread(self._browser.change, "RescueThreadRun", {"wfRunId": {"id": run.id}})
        return response.status == 200


@contextlib.contextmanager
def operator_of(config: LHConfig) -> Iterator[Operator]:
    """Yields an operator for a server. The output of `lh` is dropped meanwhile."""
    host, _, port = config.bootstrap_server.rpartition(":")
    dashboard = serve("127.0.0.1:0", config.bootstrap_server)
    assert dashboard is not None
    with (
        contextlib.closing(dashboard),
        mock.patch.dict(os.environ, LHC_API_HOST=host, LHC_API_PORT=port),
        open(os.devnull, "w", encoding="utf-8") as nowhere,
        contextlib.redirect_stdout(nowhere),
        contextlib.redirect_stderr(nowhere),
    ):
        yield Operator(config, Browser(dashboard.url))
