"""Fails a random call of a program on a real server, and repairs the run in a random way.

The run must then have the ending and the effects that CPython has without the failure, unless the rescue is refused
and names an operation that the handling of the failure has started. After a rerun, no rescue is accepted. Most refused
rescues are then forced, which `forced.py` judges. Some rescues move the run to an edited version, and some failed runs
are cancelled with their cleanup instead.

A rescue also retries a call that has failed by itself, if that has ended the run or a child (03/E-1202). CPython has no
counterpart of such an execution, so it is only counted.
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
from functools import cache, partial
from typing import Any
from unittest import mock

import grpc

from littlehorse._cli.command_table import build_parser
from littlehorse._cli.main import main as lh
from littlehorse._connection.admin.admin_pb2 import RescuePlan, WfRunHistory
from littlehorse._connection.admin.client import rpc_on
from littlehorse._operations.rescue.requests import plan_in
from littlehorse._runs.story.run_data import fetch_program, list_node_runs
from littlehorse._web.in_process import serve
from littlehorse.client import AsyncClient, AsyncRun, ClientError, Conflict, RunFailed
from littlehorse.config import LHConfig
from littlehorse.model import NodeRun, WfRunId
from tests.durable.generated import comparison
from tests.durable.generated.comparison import Calls, Finding, Verdict
from tests.durable.generated.forced import ForcedCalls, lengths_of_lanes, retries_own_failure
from tests.durable.generated.library import CALLS, OUTAGE
from tests.durable.generated.on_server import RUN_SECONDS_MAX, deployment_of, observe
from tests.durable.generated.programs import Program
from tests.durable.generated.tree import NUMBER
from tests.web.dashboard.conftest import Browser

RERUN_SHARE = 0.15
"""Share of the failed runs that are rerun, after which no rescue may be accepted."""
CLEANUP_SHARE = 0.5
"""Share of the failed runs with pending `finally` blocks that are cancelled."""
MIGRATED_SHARE = 0.3
"""Share of the first rescues that use a new version."""
FORCED_SHARE = 0.9
"""Share of the refused rescues that are forced if they can be."""
SEVERAL_SHARE = 0.5
"""Share of the outages in a branch that also reach other branches."""
UNDISTURBED_SECONDS_MAX = 10
"""Time in which no heartbeat, task or request times out. A slower execution may have suffered from a busy machine."""
TRIES = 3

_LOAD_CHECK = "littlehorse.durable.deploying.registration.Registration.check"
"""Loads the stored code a second time, which has nothing to do with repairs. `--server` does it."""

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
    lane: str
    deploy_edit: Callable[[], None]
    lengths: dict[str, int] | None = None
    """The lengths of its lanes when its rescue was forced."""


class Operator:
    """Repairs runs through the client, `lh` and the dashboard."""

    def __init__(self, config: LHConfig, browser: Browser) -> None:
        self._browser, self._config = browser, config
        self.counts = Counter[str]()
        """Numbers of the executions, by what has happened to them."""

    def _call(self, rpc: str, request: Any) -> Any:
        return (getattr(self._config.stub(), rpc, None) or rpc_on(self._config.channel(), rpc))(request)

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
            edit = partial(self._deploy_edit, program, flow)
            failure = _Failure(run, partial(client.run, of=flow), draw, events, bool(calls[0][0]), lane, edit)
            verdict, details = await self._repair(failure)
        ending = failure.run.result(timeout=RUN_SECONDS_MAX) if verdict is Verdict.EQUAL else asyncio.sleep(0)
        if expected != (found := await observe(lane, ending)) and verdict is Verdict.EQUAL:
            verdict, details = self._judge(failure, dict(calls), expected, found)
        return Finding(program, verdict, "repair", f"with ({inputs}), after outages at {calls}: {details}")

    def _judge(
        self, failure: _Failure, outages: dict[str, int], expected: tuple[str, Calls], found: tuple[str, Calls]
    ) -> tuple[Verdict, str]:
        """Judges an execution that differs from that of CPython."""
        details = comparison.difference(expected, found)[1]
        if failure.lengths is not None:
            calls = ForcedCalls(expected[1], found[1], failure.lengths, outages)
            if expected[0] == found[0] and not calls.fault():
                return Verdict.EQUAL, ""
            if calls.has_shifted_failures or retries_own_failure(failure.lane, found[1], failure.lengths):
                self.counts["forced with other failures"] += 1
                return Verdict.HANDLED, ""
            details = f"forced: {calls.fault() or details}"
        if _retries_own_failure(failure.lane, expected[1], found[1]):
            self.counts["with another failure retried"] += 1
            return Verdict.HANDLED, ""
        return Verdict.DIFFERENT, details

    def _deploy_edit(self, program: Program, flow: Any) -> None:
        """Deploys a version whose function has a further statement, and behaves in the same way."""
        source = str(program.tree).replace(NUMBER, flow.__name__.removeprefix("main_"))
        edited = re.sub(rf"(async def {flow.__name__}\(.*\n)", r"\1    int()\n", source)
        with comparison.imported(edited) as module:
            deployment_of(getattr(module, flow.__name__)).register(self._config)

    async def _repair(self, failure: _Failure) -> tuple[Verdict, str]:
        """Repairs a run after each outage. Returns EQUAL if it must now equal CPython."""
        run, draw, rescues = failure.run, failure.draw, 0
        while rescues < len(failure.events) and await _fails_by_outage(run):
            history = await self._history(run)
            plan = plan_in(history)
            if plan is None:  # it has raised a business exception, and done too much before
                return Verdict.HANDLED, ""
            if history.pending_cleanup and draw.random() < CLEANUP_SHARE:
                return await self._cancel(failure)
            is_in_child = plan.origin_wf_run_id != run.wf_run_id
            self.counts.update({"in a child": is_in_child, "in a branch": failure.is_in_branch, "again": rescues > 0})
            is_read = plan.refusal or failure.is_in_branch
            nodes = await asyncio.to_thread(self._nodes, run.wf_run_id) if is_read else []
            has_steps = history.rescue.refusal
            if has_steps and not await asyncio.to_thread(self._names_handling, history.rescue, nodes, failure):
                return Verdict.DIFFERENT, plan.refusal
            if not rescues and draw.random() < RERUN_SHARE and (rerun := await self._rerun(run, draw)):
                self.counts["rerun"] += 1
                await (new := failure.find(rerun)).wait(RUN_SECONDS_MAX)
                if await self._rescue(run, draw):
                    return Verdict.DIFFERENT, "it was rescued after a rerun"
                failure.run = new
                # A rerun is asked to repeat a whole child. It neither undoes handlers nor ends other outages.
                is_exact = not (is_in_child or plan.refusal or len(failure.events) > 1)
                return Verdict.EQUAL if is_exact else Verdict.HANDLED, ""
            migrates = not rescues and draw.random() < MIGRATED_SHARE
            if migrates:
                failure.deploy_edit()
            status = await run.status()
            # The plan is that of a rescue without a replay, which may refuse what a replay accepts.
            if await self._rescue(run, draw, migrate=migrates and not plan.refusal) == bool(plan.refusal):
                return Verdict.DIFFERENT, f"the rescue contradicts the plan: {plan}"
            self.counts[result := "refused" if plan.refusal else "rescued"] += 1
            self.counts[f"{result} with a cancelled child"] += any(map(_is_cancelled_child, nodes))
            if plan.refusal and await run.status() != status:
                return Verdict.DIFFERENT, "after a refusal"
            if plan.refusal and not await self._force(failure, history, migrates):
                return Verdict.HANDLED, ""
            rescues += 1
            for events in failure.events:
                del events[1:]
        self.counts.update({"caught": not rescues, "with several": len(failure.events) > 1})
        return Verdict.EQUAL if rescues else Verdict.HANDLED, ""

    async def _force(self, failure: _Failure, history: WfRunHistory, migrates: bool) -> bool:
        """Forces a rescue that was refused, and returns whether it has."""
        is_offered = history.HasField("forced_rescue") and not history.forced_rescue.refusal
        self.counts["refused, and cannot be forced"] += not is_offered
        if not is_offered or failure.lengths is not None or failure.draw.random() >= FORCED_SHARE:
            return False
        failure.lengths = lengths_of_lanes(failure.lane)
        if not await self._rescue(failure.run, failure.draw, force=True, migrate=migrates):
            raise Conflict(f"the forced rescue contradicts its plan: {history.forced_rescue}")
        self.counts["forced"] += 1
        return True

    async def _cancel(self, failure: _Failure) -> tuple[Verdict, str]:
        """Cancels a failed run with its cleanup. It must end as cancelled, and begin nothing but cleanup."""
        run = failure.run
        earlier = {node.id.SerializeToString() for node in await asyncio.to_thread(self._nodes, run.wf_run_id)}
        if failure.draw.random() < 0.5:
            await asyncio.to_thread(lh, ["runs", "cancel", run.id, "-o", "json"])
        else:
            await run.cancel()
        try:
            ending = repr(await run.result(timeout=RUN_SECONDS_MAX))
        except RunFailed as error:
            ending = error.name
        nodes = await asyncio.to_thread(self._nodes, run.wf_run_id)
        new = [node for node in nodes if node.id.SerializeToString() not in earlier and node.HasField("task")]
        work = [node for node in new if "@" not in node.node_name]
        self.counts.update({"cancelled": True, "cancelled with cleanup": bool(work)})
        others = [node.node_name for node in work if not await asyncio.to_thread(self._is_cleanup, node)]
        if ending != "cancelled" or others:
            return Verdict.DIFFERENT, f"after its cancellation, the run has begun {others}, and ended with {ending}"
        return Verdict.HANDLED, ""

    def _nodes(self, id: WfRunId) -> list[NodeRun]:
        """Returns the NodeRuns of a run and of the runs below it."""
        own = list_node_runs(self._call, id)
        children = (it.run_child_wf.child_wf_run_id for it in own if it.run_child_wf.HasField("child_wf_run_id"))
        return [*own, *(node for child in children for node in self._nodes(child))]

    def _names_handling(self, plan: RescuePlan, nodes: list[NodeRun], failure: _Failure) -> bool:
        """Returns whether a refusal names a step that began after an outage, in reaction to it.

        The branch of the outage reacts with any further call. Other branches react only in their cleanup, or when
        the failure releases a slot of a semaphore: the only one, or one for which a branch waits to begin.
        """
        first = min(it.end_time.ToNanoseconds() for it in filter(_has_outage, nodes))
        has_released = any(map(self._has_slot, filter(_has_outage, nodes)))
        later = [it for it in nodes if it.node_name in plan.later_steps and it.arrival_time.ToNanoseconds() >= first]
        if has_released and any(it.id.position == 1 and self._has_slot(it) for it in later):
            return True
        return any(any("call" in it for it in failure.events) or self._is_cleanup(node) for node in later)

    def _has_slot(self, node: NodeRun) -> bool:
        program = fetch_program(self._call, node.wf_spec_id)
        assert program is not None
        return any("async with slots:" in program.blocks_around(it) for it in program.frames_of_step(node))

    def _is_cleanup(self, node: NodeRun) -> bool:
        program = fetch_program(self._call, node.wf_spec_id)
        assert program is not None
        lines, frames = [line.strip() for it in program.functions for line in it.lines], program.frames_of_step(node)
        may_swallow = "except:" in lines  # a cancellation, after which all further steps follow from it
        was_released = any(it.endswith("Semaphore(1)") for it in lines) and self._has_slot(node)
        return (
            may_swallow
            or was_released
            or any(
                frame.text.startswith("async with")
                or any(it.startswith(("except", "finally")) for it in program.blocks_around(frame))
                for frame in frames
            )
        )

    async def _history(self, run: AsyncRun[Any]) -> WfRunHistory:
        history: WfRunHistory = await asyncio.to_thread(self._call, "GetWfRunHistory", run.wf_run_id)
        return history

    async def _rescue(
        self, run: AsyncRun[Any], draw: random.Random, force: bool = False, migrate: bool = False
    ) -> bool:
        """Returns whether the rescue was accepted. A run that cannot move is rescued on its own version."""
        before = await asyncio.to_thread(self._call, "GetWfRun", run.wf_run_id)
        if (way := draw.choice(("client", "lh", "page"))) == "lh":
            flags = ["--force"] * force + ["--migrate"] * migrate
            is_accepted = await asyncio.to_thread(lh, ["runs", "rescue", run.id, *flags, "-o", "json"]) == 0
        elif way == "page":
            request = {"wfRunId": {"id": run.id}, "force": force, "migrate": migrate}
            is_accepted = await self._press("RescueThreadRun", request)
        else:
            is_accepted = False
            with contextlib.suppress(Conflict):
                await run.rescue(force=force, migrate=migrate)
                is_accepted = True
        if not migrate:
            return is_accepted
        after = await asyncio.to_thread(self._call, "GetWfRun", run.wf_run_id)
        if not is_accepted and (after.status, after.end_time) == (before.status, before.end_time):
            return await self._rescue(run, draw, force)
        self.counts["migrated" if is_accepted else "not migrated"] += 1
        return True

    async def _rerun(self, run: AsyncRun[Any], draw: random.Random) -> str:
        """Reruns from the failed step, and returns the id of the new run; nothing if that was refused."""
        nodes = await asyncio.to_thread(list_node_runs, self._call, run.wf_run_id)
        failed = [it for it in nodes if it.failures]
        # A child may have failed with another exception, and a TaskGroup raises a group.
        step = min(failed, key=lambda it: (not _has_outage(it), it.end_time.ToNanoseconds())).id
        thread, position = step.thread_run_number, step.position
        if (way := draw.choice(("client", "lh", "page"))) == "lh":
            await asyncio.to_thread(lh, ["runs", "rerun", run.id, "--from", f"{thread}:{position}", "-o", "json"])
        elif way == "page":
            request = {"wfRunId": {"id": run.id}, "threadRunNumber": thread, "position": position}
            await self._press("RerunWfRun", request | {"avoidsRepeats": True})
        else:
            with contextlib.suppress(Conflict):  # a child run may not have ended
                await run.rerun(f"{thread}:{position}")
        return (await self._history(run)).taken_over_by.id

    async def _press(self, rpc: str, request: dict[str, Any]) -> bool:
        return (await asyncio.to_thread(self._browser.change, rpc, request)).status == 200


def _has_outage(node: NodeRun) -> bool:
    return any(OUTAGE in it.message for it in node.failures)


def _is_cancelled_child(node: NodeRun) -> bool:
    return node.HasField("wait_for_child_wf") and any(it.failure_name == "cancelled" for it in node.failures)


def _retries_own_failure(lane: str, expected: Calls, found: Calls) -> bool:
    """Returns whether a call that has failed by itself was made again at once, which CPython has not done."""

    def is_repeated(calls: Calls, branch: str, index: int) -> bool:
        pair = [it for it in calls if it[0] == branch][index : index + 2]
        return len(pair) == 2 and pair[0] == pair[1]

    own = ((name.removeprefix(lane), index) for name, index in list(CALLS.failed) if name.partition("/")[0] == lane)
    return any(is_repeated(found, *it) and not is_repeated(expected, *it) for it in own)


async def _fails_by_outage(run: AsyncRun[Any]) -> bool:
    try:
        await run.result(timeout=RUN_SECONDS_MAX)
    except RunFailed as error:
        return OUTAGE in error.traceback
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
        mock.patch("littlehorse._cli.main.build_parser", cache(build_parser)),
        mock.patch.dict(os.environ, LHC_API_HOST=host, LHC_API_PORT=port),
        open(os.devnull, "w", encoding="utf-8") as nowhere,
        contextlib.redirect_stdout(nowhere),
        contextlib.redirect_stderr(nowhere),
    ):
        yield (operator := Operator(config, Browser(dashboard.url)))
    print("executions:", ", ".join(f"{count:d} {kind}" for kind, count in sorted(operator.counts.items())), flush=True)
