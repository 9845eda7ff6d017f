"""Executes many cases together on a real server, with real workers, queues, limits and pauses."""

import contextlib
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime, timedelta

from littlehorse.client import Client, Conflict
from littlehorse.config import LHConfig
from littlehorse.durable import Limit
from littlehorse.durable.deploying.deployment import Deployment
from littlehorse.testing import clock
from littlehorse.testing.workers import ReadyWorkers
from tests.durable.deadlines import interpreter
from tests.durable.deadlines.in_world import ending_of
from tests.durable.deadlines.interpreter import OUTSIDE, Consent
from tests.durable.deadlines.on_asyncio import Case
from tests.durable.deadlines.plans import HOUR, LEAVING, PERIOD, RETURNING, Mode, Node, Outcome
from tests.support.driver import ServerProcess

PATIENCE_SECONDS = 120


class Performance(contextlib.ExitStack):
    """The environment must name the server."""

    def __init__(self, server: ServerProcess, cases: Sequence[Case], mode: Mode) -> None:
        super().__init__()
        self._server = server
        self._cases = cases
        self._mode = mode
        self._client = self.enter_context(Client())
        self._workers = self.enter_context(contextlib.ExitStack())
        deployment = Deployment([interpreter.root])
        deployment.register(self.enter_context(LHConfig()))
        self._functions = deployment.task_functions()
        OUTSIDE.reset((int(clock.now(server.address).timestamp()) // HOUR // PERIOD + 2) * PERIOD)

    def outcomes(self) -> list[Outcome]:
        self._skip_to(0)
        self._start_workers(self._functions.keys() - {"queued"})
        self._close_gates()
        self._runs = [self._client.start(interpreter.root, case.seed, case.plan) for case in self._cases]
        for tick in range(1, max(case.last_tick for case in self._cases) + PERIOD):
            if self._mode is Mode.RESTARTED and LEAVING < tick < RETURNING:
                continue
            self._skip_to(tick - 0.5)
            self._skip_to(tick)
            if tick == LEAVING and self._mode is not Mode.PRESENT:
                self._leave()
            elif tick == RETURNING:
                self._return()
            self._play_clients(tick)
        pairs = zip(self._cases, self._runs, strict=True)
        return [Outcome(ending_of(run), OUTSIDE.effects[case.seed]) for case, run in pairs]

    def _skip_to(self, tick: float) -> None:
        OUTSIDE.tick = OUTSIDE.first_tick + int(tick)
        moment = datetime.fromtimestamp((OUTSIDE.first_tick + tick) * HOUR, UTC)
        clock.skip_to(self._server.address, moment, PATIENCE_SECONDS)

    def _settle(self) -> None:
        clock.skip(self._server.address, timedelta(0), PATIENCE_SECONDS)

    def _start_workers(self, names: Iterable[str]) -> None:
        functions = {name: self._functions[name] for name in names}
        self._workers.enter_context(ReadyWorkers(functions, datetime.now, heartbeat_timeout=0))

    def _close_gates(self) -> None:
        self._client.queue(interpreter.paused).pause()
        self._client.put_limit(Limit("once", task=interpreter.limited, starts="1/5d"))
        self._client.start(interpreter.child, -1, Node("limited", 1))
        self._settle()

    def _leave(self) -> None:
        self._workers.close()
        if self._mode is Mode.RESTARTED:
            self._server.kill()
            offset = self._server.data_dir / "CLOCK_AHEAD_US"
            offset.write_text(str(int(offset.read_text()) + (RETURNING - LEAVING - 1) * HOUR * 10**6 + 10**8))
            self._server.start()

    def _return(self) -> None:
        """The workers of tasks come first, and get the time to take whatever the server gives them."""
        self._client.queue(interpreter.paused).resume()
        self._client.delete_limit("once")
        if self._mode is Mode.PRESENT:
            self._start_workers(["queued"])
            return
        steps = {name for name in self._functions if name.endswith("python-step")}
        self._start_workers(self._functions.keys() - steps)
        self._settle()
        self._start_workers(steps)

    def _play_clients(self, tick: int) -> None:
        for case, run in zip(self._cases, self._runs, strict=True):
            if (
                tick == case.action_tick <= case.last_tick
                and case.plan.kind != "untouched"
                and run.status() == "RUNNING"
            ):
                run.cancel() if case.plan.kind == "cancel" else run.send_event("stop")
            for answer in (answer for answer in case.answers if answer.tick == tick <= case.last_tick):
                user = f"{case.seed}-{answer.slot}"
                for form in self._client.user_tasks(user=user):
                    with contextlib.suppress(Conflict):  # the comparison shows whether that was right
                        form.complete(user, Consent(True))
                        OUTSIDE.effects[case.seed].add(answer)
