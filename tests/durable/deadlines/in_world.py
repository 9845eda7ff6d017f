"""Executes a case in a world."""

from littlehorse.client import RunFailed
from littlehorse.testing import World, WorldRun
from littlehorse.testing.in_memory.agenda import Arrival, Attempt, Timer
from littlehorse.testing.in_memory.catalog import Catalog
from littlehorse.testing.in_memory.director import Director
from littlehorse.testing.in_memory.engine import Engine
from littlehorse.testing.in_memory.handles import answer_of
from tests.durable.deadlines import interpreter
from tests.durable.deadlines.interpreter import OUTSIDE, Consent
from tests.durable.deadlines.on_asyncio import Case
from tests.durable.deadlines.plans import GATED_TASKS, HOUR, LEAVING, PERIOD, RETURNING, Mode, Outcome

FIRST_TICK = 10_000 * PERIOD


def time_ms(tick: int) -> int:
    return (FIRST_TICK + tick) * HOUR * 1000


class GatingDirector(Director):
    """A world has neither queues nor limits, so their tasks wait here."""

    def perform(self, item: Timer | Attempt | Arrival) -> None:
        OUTSIDE.tick = self.engine.now_ms // (HOUR * 1000)
        is_gated = isinstance(item, Attempt) and item.task.name in GATED_TASKS and not item.is_cancelled
        if is_gated and item.due_ms < time_ms(RETURNING):
            self.engine.agenda.move(item, time_ms(RETURNING), item.rank)
        else:
            super().perform(item)


def ending_of(run: WorldRun[str]) -> str:
    if run.status() == "RUNNING":
        return "open"
    try:
        return run.result()
    except RunFailed as failed:
        return "cancelled" if failed.name == "cancelled" else failed.classes[0].rpartition(".")[2]


def outcome_in_world(case: Case, mode: Mode, catalog: Catalog) -> Outcome:
    OUTSIDE.reset(FIRST_TICK)
    engine = Engine(catalog, time_ms(0))
    director = GatingDirector(engine)
    world = World(director)
    world.allow(interpreter)
    run = world.start(interpreter.root, case.seed, case.plan)
    answers = {answer.tick: answer for answer in case.answers}
    for tick in sorted({LEAVING, case.action_tick, case.last_tick + PERIOD, *answers}):
        world.skip(seconds=(time_ms(tick) - engine.now_ms) / 1000)
        if tick == LEAVING and mode is not Mode.PRESENT:
            director.send_workers_away(time_ms(RETURNING))
            for served in engine.runs.values() if mode is Mode.RESTARTED else ():
                served._state = None
        if tick == case.action_tick <= case.last_tick and case.plan.kind != "untouched" and run.status() == "RUNNING":
            run.cancel() if case.plan.kind == "cancel" else run.send_event("stop")
        if tick in answers and tick <= case.last_tick:
            event = answer_of(Consent(True), f"{case.seed}-{answers[tick].slot}")
            for served in engine.runs.values():
                if served.call_for(event):
                    engine.mailboxes.post(served, event)
                    OUTSIDE.effects[case.seed].add(answers[tick])
    return Outcome(ending_of(run), OUTSIDE.effects[case.seed])
