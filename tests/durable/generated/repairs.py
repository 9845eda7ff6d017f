"""Fails a random call of a program on a real server, and repairs the run in a random way.

The run must then have the ending and the effects that CPython has without the failure, unless the rescue is refused
because the program has started further operations. After a rerun, no rescue is accepted.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import random
import re
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any
from unittest import mock

import grpc

from littlehorse.cli.main import main as lh
from littlehorse.client import AsyncClient, AsyncRun, ClientError, Conflict, RunFailed
from littlehorse.config import LHConfig
from littlehorse.connection.admin.admin_pb2 import RescuePlan
from littlehorse.connection.admin.client import rpc_on
from littlehorse.runs.story.outcome import outcome_of
from littlehorse.web.in_process import serve
from tests.dashboard.conftest import Browser
from tests.durable.generated import comparison
from tests.durable.generated.comparison import Finding, Verdict
from tests.durable.generated.library import CALLS, OUTAGE
from tests.durable.generated.on_server import RUN_SECONDS_MAX, observe
from tests.durable.generated.programs import Program

RERUN_SHARE = 0.15
"""Share of the failed runs that are rerun, after which no rescue may be accepted."""
SEVERAL_SHARE = 0.5
"""Share of the outages in a branch that also reach other branches."""
UNDISTURBED_SECONDS_MAX = 10
"""Time in which no heartbeat, task or request times out. A slower execution may have suffered from a busy machine."""
TRIES = 3

_LOAD_CHECK = "littlehorse.durable.deployment._Registration.check"
"""Loads the stored code a second time, which has nothing to do with repairs. `--server` does it."""
_HANDLERS = re.compile(r"try:|suppress|leased|Ledger|ExitStack|aclosing|return_exceptions")

Call = tuple[str, int]
"""A lane, and the number of earlier calls in it."""


@dataclass
class _Failure:
    """A run whose calls fail, with what it has done since each outage."""

    run: AsyncRun[Any]
    find: Callable[[str], AsyncRun[Any]]
    draw: random.Random
    events: list[list[str]]
    is_in_branch: bool

    def has(self, event: str) -> bool:
        return any(event in it for it in self.events)


class Operator:
    """Repairs runs through the client, `lh` and the dashboard."""

    def __init__(self, config: LHConfig, browser: Browser) -> None:
        self._browser, self._history = browser, rpc_on(config.channel(), "GetWfRunHistory")
        self._get_run = config.stub().GetWfRun
        self.counts = Counter[str]()
        """Numbers of the executions, by what has happened to them."""

    async def check(self, program: Program, workflow: Any, names: dict[str, Any], client: AsyncClient) -> Finding:
        """Returns the finding of a program, and prints it if it is a fault."""
        for tries_left in reversed(range(TRIES)):
            began = time.monotonic()
            try:
                found, is_final = await self._check(program, workflow, names, client), True
            except (ClientError, OSError, grpc.RpcError) as error:
                found = comparison.finding_of(program, error)
                is_final = not tries_left or time.monotonic() - began < UNDISTURBED_SECONDS_MAX
            if found.is_fault:
                state = found.verdict.value if is_final else "repeated, because it was slow"
                print(f"seed {program.seed} is {state}: {found.details[-500:]}", file=sys.__stdout__, flush=True)
            if is_final:
                break
        return found

    async def _check(self, program: Program, flow: Any, names: dict[str, Any], client: AsyncClient) -> Finding:
        draw, inputs = random.Random(f"{program.seed}.0"), f"[{program.inputs[0]}]"

        def new_lane() -> str:
            return f"{next(comparison.numbers)}:{program.seed}.0"

        async def is_unhandled(call: Call) -> bool:
            """Returns whether CPython passes an outage on, without a further call in its branch or around that."""
            with _outages(lane := new_lane(), [call]) as [events]:
                ending, _ = await observe(lane, flow(lane, *eval(inputs, names)))
            return events == ["outage"] and (OUTAGE in ending or "TaskGroup" in ending)

        expected = await observe(lane := new_lane(), flow(lane, *eval(inputs, names)))
        lengths = Counter(it[0] for it in expected[1])
        calls = [(branch, draw.randrange(lengths[branch])) for branch in draw.sample(sorted(lengths), len(lengths))]
        if not calls:
            return Finding(program, Verdict.HANDLED)
        calls = calls[: 3 if calls[0][0] and draw.random() < SEVERAL_SHARE else 1]
        if len(calls) > 1 and not all([await is_unhandled(it) for it in calls]):
            del calls[1:]
        with _outages(lane := new_lane(), calls) as events:
            run = await client.start(flow, lane, *eval(inputs, names), key=lane)
            failure = _Failure(run, partial(client.run, of=flow), draw, events, is_in_branch=bool(calls[0][0]))
            verdict, details = await self._repair(failure, may_handle=bool(_HANDLERS.search(str(program))))
        ending = failure.run.result(timeout=RUN_SECONDS_MAX) if verdict is Verdict.EQUAL else asyncio.sleep(0)
        if expected != (found := await observe(lane, ending)) and verdict is Verdict.EQUAL:
            if calls[0][0] and "await child_" in str(program) and any(it.startswith(f"{lane}/") for it in CALLS.failed):
                self.counts["beside a failed child"] += 1  # a rescue continues all of them (03/E-1202)
                return Finding(program, Verdict.HANDLED)
            verdict, details = Verdict.DIFFERENT, comparison.difference(expected, found)[1]
        return Finding(program, verdict, "repair", f"with ({inputs}), after outages at {calls}: {details}")

    async def _repair(self, failure: _Failure, may_handle: bool) -> tuple[Verdict, str]:
        """Repairs a run after each outage. Returns EQUAL if it must now equal CPython."""
        run, draw, rescues = failure.run, failure.draw, 0
        while rescues < len(failure.events) and await _fails_by_outage(run):
            if failure.has("failure"):  # a handler has failed itself, or a call beside the outage
                return Verdict.HANDLED, ""
            plan = await self._plan(run)
            is_in_child = plan.origin_wf_run_id != run.wf_run_id
            self.counts.update({"in a child": is_in_child, "in a branch": failure.is_in_branch, "again": rescues > 0})
            # Calls in other branches may be cancelled before they record themselves.
            has_begun = failure.has("call") or (failure.is_in_branch and may_handle)
            if plan.refusal and not any(has_begun or not it.endswith("-TASK") for it in plan.later_steps):
                return Verdict.DIFFERENT, plan.refusal
            if not rescues and draw.random() < RERUN_SHARE and (rerun := await self._rerun(run, draw)):
                self.counts["rerun"] += 1
                await (new := failure.find(rerun)).wait(RUN_SECONDS_MAX)
                if await self._rescue(run, draw):
                    return Verdict.DIFFERENT, "it was rescued after a rerun"
                failure.run = new
                # A rerun repeats a whole child, the branches that began after its step, and what handlers have done.
                return Verdict.HANDLED if is_in_child or failure.is_in_branch or plan.refusal else Verdict.EQUAL, ""
            if await self._rescue(run, draw) == bool(plan.refusal):
                return Verdict.DIFFERENT, f"the rescue contradicts the plan: {plan}"
            self.counts["refused" if plan.refusal else "rescued"] += 1
            if plan.refusal:
                return Verdict.HANDLED if await run.status() == "ERROR" else Verdict.DIFFERENT, "after a refusal"
            rescues += 1
            for events in failure.events:
                del events[1:]
        self.counts.update({"caught": not rescues, "with several": len(failure.events) > 1})
        return Verdict.EQUAL if rescues else Verdict.HANDLED, ""

    async def _plan(self, run: AsyncRun[Any]) -> RescuePlan:
        plan: RescuePlan = (await asyncio.to_thread(self._history, run.wf_run_id)).rescue
        return plan

    async def _rescue(self, run: AsyncRun[Any], draw: random.Random) -> bool:
        """Returns whether the rescue was accepted."""
        if (way := draw.choice(("client", "lh", "page"))) == "lh":
            return await asyncio.to_thread(lh, ["runs", "rescue", run.id, "-o", "json"]) == 0
        if way == "page":
            return await self._press("RescueThreadRun", {"wfRunId": {"id": run.id}})
        with contextlib.suppress(Conflict):
            await run.rescue()
            return True
        return False

    async def _rerun(self, run: AsyncRun[Any], draw: random.Random) -> str:
        """Reruns from the failed step, and returns the id of the new run; nothing if that was refused."""
        step = outcome_of(await asyncio.to_thread(self._get_run, run.wf_run_id)).path[-1]
        thread, position = step.thread_run_number, step.position
        if (way := draw.choice(("client", "lh", "page"))) == "lh":
            await asyncio.to_thread(lh, ["runs", "rerun", run.id, "--from", f"{thread}:{position}", "-o", "json"])
        elif way == "page":
            await self._press(
                "RerunWfRun", {"wfRunId": {"id": run.id}, "threadRunNumber": thread, "position": position}
            )
        else:
            with contextlib.suppress(Conflict):  # a child run may not have ended
                await run.rerun(f"{thread}:{position}")
        return (await self._plan(run)).rerun.id

    async def _press(self, rpc: str, request: dict[str, Any]) -> bool:
        return (await asyncio.to_thread(self._browser.change, rpc, request)).status == 200


async def _fails_by_outage(run: AsyncRun[Any]) -> bool:
    try:
        await run.result(timeout=RUN_SECONDS_MAX)
    except RunFailed as error:
        return OUTAGE in error.traceback and await run.status() == "ERROR"
    return False


@contextlib.contextmanager
def _outages(lane: str, calls: list[Call]) -> Iterator[list[list[str]]]:
    """Lets these calls of an execution fail once, and yields the events of each."""
    added: dict[Call, list[str]] = {(lane + branch, index): [] for branch, index in calls}
    CALLS.outages.update(added)
    try:
        yield list(added.values())
    finally:
        for each in added:
            del CALLS.outages[each]


@contextlib.contextmanager
def operator_of(config: LHConfig) -> Iterator[Operator]:
    """Yields an operator for a server. The output of `lh` is dropped meanwhile."""
    host, _, port = config.bootstrap_server.rpartition(":")
    dashboard = serve("127.0.0.1:0", config.bootstrap_server)
    assert dashboard is not None
    with (
        contextlib.closing(dashboard),
        mock.patch(_LOAD_CHECK),
        mock.patch.dict(os.environ, LHC_API_HOST=host, LHC_API_PORT=port),
        open(os.devnull, "w", encoding="utf-8") as nowhere,
        contextlib.redirect_stdout(nowhere),
        contextlib.redirect_stderr(nowhere),
    ):
        yield (operator := Operator(config, Browser(dashboard.url)))
    print("executions:", ", ".join(f"{count} {kind}" for kind, count in sorted(operator.counts.items())), flush=True)
