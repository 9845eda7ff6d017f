"""Generated waits for events and answers end as with the queues of asyncio, also if workers are away.

They prove 03/E-6405, 03/E-6406, 05/E-6401 and 05/E-6402. `LH_EVENT_SEEDS` is the number of plans for each mode.
"""

import asyncio
import contextlib
import os
from collections import defaultdict
from collections.abc import Sequence
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from littlehorse._values.converter.type_hints import json_value
from littlehorse.client import Client, Conflict
from littlehorse.config import LHConfig
from littlehorse.durable import deploy
from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.testing import World, clock
from littlehorse.testing.in_memory.catalog import Catalog
from littlehorse.testing.in_memory.director import Director
from littlehorse.testing.in_memory.engine import Engine
from littlehorse.testing.in_memory.events import Event
from littlehorse.testing.in_memory.handles import answer_of
from littlehorse.testing.workers import ReadyWorkers
from tests.durable.deadlines import event_interpreter
from tests.durable.deadlines.blocked_loop import BlockedLoop, Overdue, Schedule
from tests.durable.deadlines.event_interpreter import neighbour, waiter
from tests.durable.deadlines.event_plans import END, Action, EventPlan, draw_event_plan, event_of
from tests.durable.deadlines.in_world import FIRST_TICK, time_ms
from tests.durable.deadlines.interpreter import Consent
from tests.durable.deadlines.on_server import PATIENCE_SECONDS
from tests.durable.deadlines.plans import HOUR, LEAVING, RETURNING, Mode
from tests.support.driver import ServerProcess

SEEDS = int(os.environ.get("LH_EVENT_SEEDS", "12"))

pytestmark = [pytest.mark.parametrize("mode", Mode, ids=lambda mode: mode.value), pytest.mark.timeout(1800)]


class Reference:
    """Executes a plan in CPython. An event is an item in a queue, and a form is a future."""

    def __init__(self, plan: EventPlan, mode: Mode) -> None:
        self._loop = BlockedLoop(mode, Schedule(), lambda: None)
        self._queues = defaultdict[tuple[str, str | None], list[object]](list)
        self._waiters: dict[object, asyncio.Future[None]] = {}
        for action in plan.actions:
            self._loop.call_despite_block(action.tick * HOUR + 2, partial(self._act, plan.seed, action))
        with (
            contextlib.closing(self._loop),
            mock.patch.dict(vars(event_interpreter), receive=self._receive, ask=self._ask),
        ):
            self.result: str = self._loop.run_until_complete(waiter.function(plan.seed, 0, plan.branches))

    def _act(self, seed: int, action: Action) -> None:
        """Stores an event at once. A blocked loop wakes its waiter later, in the order of what it has missed."""
        subject: Any = f"{seed}-{action.branch}"
        if action.address is not None:
            subject = event_of(seed, action.branch, action.address)
            self._queues[subject].append(action.content)
        woken = self._waiters.get(subject)
        if woken is None or woken.done():
            return
        if self._loop.is_away(action.tick):
            self._loop.miss(Overdue((), partial(woken.set_result, None), woken.done))
        else:
            woken.set_result(None)

    async def _wait(self, subject: object) -> None:
        self._waiters[subject] = self._loop.create_future()
        await self._waiters[subject]

    async def _receive(self, name: str, key: str | None = None, timeout: float | None = None) -> object:
        async with asyncio.timeout(timeout):
            if not self._queues[name, key]:
                await self._wait((name, key))
            return self._queues[name, key].pop(0)

    async def _ask(self, form: type, user: str, timeout: float) -> None:
        async with asyncio.timeout(timeout):
            await self._wait(user)


def result_in_world(plan: EventPlan, mode: Mode, catalog: Catalog) -> str:
    engine = Engine(catalog, time_ms(0))
    director = Director(engine)
    world = World(director)
    run = world.start(waiter, plan.seed, FIRST_TICK * HOUR, plan.branches)
    (served,) = engine.runs.values()
    for tick in range(1, END):
        world.skip(hours=1)
        if tick == LEAVING and mode is not Mode.PRESENT:
            director.send_workers_away(time_ms(RETURNING))
            served._state = None
        for action in (action for action in plan.actions if action.tick == tick):
            if action.address is None:
                answer = answer_of(Consent(True), f"{plan.seed}-{action.branch}")
                if served.call_for(answer):
                    engine.mailboxes.post(served, answer)
                continue
            name, key = event_of(plan.seed, action.branch, action.address)
            if action.address == "series":
                engine.mailboxes.publish([served], Event(name, json_value(action.content), str(key)))
            else:
                run.send_event(name, action.content, correlation_key=key)
        world.skip()
    return run.result()


def act_on_server(client: Client, seed: int, action: Action) -> None:
    if action.address is None:
        for form in client.user_tasks(user=f"{seed}-{action.branch}"):
            with contextlib.suppress(Conflict):  # the comparison shows whether that was right
                form.complete(f"{seed}-{action.branch}", Consent(True))
        return
    name, key = event_of(seed, action.branch, action.address)
    if action.address == "series":
        client.send_event(name, str(key), action.content)
    else:
        client.run_by_id(f"plan-{seed}").send_event(name, action.content, correlation_key=key)


def results_on_server(server: ServerProcess, plans: Sequence[EventPlan], mode: Mode) -> list[str]:
    first_tick = int(clock.now(server.address).timestamp()) // HOUR + 2

    def skip_to(tick: float) -> None:
        clock.skip_to(server.address, datetime.fromtimestamp((first_tick + tick) * HOUR, UTC), PATIENCE_SECONDS)

    with Client() as client, LHConfig() as config, contextlib.ExitStack() as workers:
        deploy(neighbour)
        deployment = Deployment([waiter])
        deployment.register(config)
        start_workers = partial(ReadyWorkers, deployment.task_functions(), datetime.now, heartbeat_timeout=0)
        skip_to(0)
        workers.enter_context(start_workers())
        runs = [client.start(waiter, it.seed, first_tick * HOUR, it.branches, key=f"plan-{it.seed}") for it in plans]
        for tick in range(1, END + 1):
            if mode is Mode.RESTARTED and LEAVING < tick < RETURNING:
                continue
            skip_to(tick - 0.5)
            skip_to(tick)
            if tick == LEAVING and mode is not Mode.PRESENT:
                workers.close()
            if tick == LEAVING and mode is Mode.RESTARTED:
                server.kill()
                offset = server.data_dir / "CLOCK_AHEAD_US"
                offset.write_text(str(int(offset.read_text()) + (RETURNING - LEAVING - 1) * HOUR * 10**6))
                server.start()
            if tick == RETURNING and mode is not Mode.PRESENT:
                workers.enter_context(start_workers())
            for plan in plans:
                for action in (action for action in plan.actions if action.tick == tick):
                    act_on_server(client, plan.seed, action)
        return [run.result(timeout=PATIENCE_SECONDS) for run in runs]


def require_agreement(plans: Sequence[EventPlan], results: Sequence[str], mode: Mode) -> None:
    expected = [Reference(plan, mode).result for plan in plans]
    triples = zip(plans, results, expected, strict=True)
    differences = [f"{result} for {reference} in {plan}" for plan, result, reference in triples if result != reference]
    assert not differences, "\n".join([f"{len(differences)} of {len(plans)} differ", *sorted(differences, key=len)[:3]])
    assert all(word in "".join(expected) for word in ("timed out", "answered", "approve"))


def test_in_a_world(mode: Mode) -> None:
    plans = [draw_event_plan(seed, mode) for seed in range(SEEDS)]
    catalog = Catalog()
    with contextlib.closing(catalog.executor):
        require_agreement(plans, [result_in_world(plan, mode, catalog) for plan in plans], mode)


def test_on_a_server(mode: Mode, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    plans = [draw_event_plan(seed, mode) for seed in range(SEEDS)]
    server = ServerProcess(tmp_path / "data", "--shards", "2", "--movable-clock")
    host, _, port = server.start().rpartition(":")
    monkeypatch.setenv("LHC_API_HOST", host)
    monkeypatch.setenv("LHC_API_PORT", port)
    try:
        require_agreement(plans, results_on_server(server, plans, mode), mode)
    finally:
        server.kill()
