"""A failure that `each` keeps from the workflow reaches it later, however the outcomes are batched."""

import asyncio
import contextlib
import itertools
import random
from typing import Any

import pytest

from littlehorse.client.starts.workflow_call import inputs_of_call
from littlehorse.durable import each, task, until, workflow
from littlehorse.durable.activation import steps
from littlehorse.durable.activation.pools.effects import contents
from littlehorse.durable.machine.futures import Task
from littlehorse.durable.machine.scope import scope
from littlehorse.exceptions import LHTaskException
from tests.durable.simulated import runs
from tests.durable.simulated.reference import in_cpython
from tests.durable.simulated.runs import Failed, SimulatedRun, simulate
from tests.durable.simulated.schedule import Open, Schedule
from tests.durable.simulated.unread_failures import UnreadFailures, watched
from tests.durable.simulated.workers import Mode

CALLS: list[tuple[int, int]] = []
NAMES: list[str] = []


@task
async def work(item: int, step: int, fails: bool) -> None:
    CALLS.append((item, step))
    if fails:
        raise ConnectionError(f"item {item}")


@workflow
async def pool(items: list[list[bool]], at_once: int, is_caught: bool, has_timer: bool) -> str:
    async def process(item: int) -> None:
        for step, fails in enumerate(items[item]):
            await work(item, step, fails)

    try:
        async with asyncio.timeout(10**6 if has_timer else None):
            await each((process(item) for item in range(len(items))), at_once=at_once)
    except ConnectionError as error:
        if not is_caught:
            raise
        return str(error)
    return "no failure"


@pytest.mark.parametrize("mode", [Mode.CACHED, Mode.RELOADED])
def test_the_calls_that_have_begun_end_and_then_one_failure_is_raised(mode: Mode) -> None:
    """03/E-1151"""
    for seed in range(60):
        draw = random.Random(seed)
        items = [[False] * draw.randint(0, 2) + [draw.random() < 0.4] for _ in range(draw.randint(2, 6))]
        items[draw.randrange(len(items))][-1] = True
        CALLS.clear()
        try:
            text = simulate(pool, items, draw.randint(2, 4), seed % 2 == 0, seed % 3 == 0, seed=seed, mode=mode)
        except Failed as failed:
            text = failed.failure["text"]
        begun = range(1 + max(item for item, _ in CALLS))
        assert text in [f"item {item}" for item in begun if items[item][-1]], seed
        assert sorted(CALLS) == [*itertools.chain(*([(it, n) for n in range(len(items[it]))] for it in begun))], seed


def _end(name: str) -> None:
    NAMES.append(name)
    if name.startswith("outage"):
        raise ConnectionError(name)
    if name.startswith("declined"):
        raise LHTaskException("declined", name)


@task
async def call(name: str) -> None:
    _end(name)


@task
def blocking_call(name: str) -> None:
    _end(name)


@workflow
async def child(name: str) -> None:
    await call(name)


async def execute(plan: list[Any], slots: asyncio.Semaphore) -> None:
    """Executes a plan, which is a kind of statement, a name or a number, and further plans."""
    kind, detail, *parts = plan
    plan[1] = None  # tells `DroppedParts` that it has begun
    calls = (execute(part, slots) for part in parts)
    if kind in ("call", "blocking", "child"):
        await {"call": call, "blocking": blocking_call, "child": child}[kind](detail)
    elif kind == "limited":
        await asyncio.wait_for(blocking_call(detail), 2)
    elif kind == "sleep":
        await asyncio.sleep(detail)
    elif kind == "never":
        await until(lambda: False)
    elif kind == "each":
        await each(calls, at_once=detail)
    elif kind == "gather":
        name = f"gather {random.random()}"
        await asyncio.gather(*[asyncio.create_task(it, name=name) for it in calls])
    elif kind == "group":
        async with asyncio.TaskGroup() as group:
            for it in calls:
                group.create_task(it)
    elif kind in ("race", "background"):
        name = f"{kind} {random.random()}"
        tasks = [asyncio.create_task(it, name=name) for it in calls]
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for it in tasks if kind == "race" else ():
                it.cancel()
    elif kind == "timeout":
        async with asyncio.timeout(detail):
            await execute(["sequence", 0, *parts], slots)
    elif kind == "lock":
        async with slots:
            await execute(["sequence", 0, *parts], asyncio.Semaphore(2))
    elif kind == "finally":
        try:
            await next(calls)
        finally:
            await next(calls)
    else:
        for it in calls:
            await it


@workflow
async def planned(plan: list[Any]) -> str:
    try:
        await execute(plan, asyncio.Semaphore(2))
    except Exception as error:
        return f"{type(error).__name__} {error}"
    return "no failure"


def calls(*names: str) -> list[list[Any]]:
    return [["call", name] for name in names]


def test_the_first_failure_is_raised() -> None:
    """03/E-1910"""
    for seed in range(24):
        draw = random.Random(seed)
        names = [[f"ok {n}", f"{draw.choice(('ok', 'outage', 'outage', 'declined'))} at {n}"] for n in range(5)]
        plan = ["each", 4, *(["sequence", 0, *calls(*it)] for it in names)]
        assert simulate(planned, plan, seed=seed) == in_cpython(planned, plan, seed=seed), seed


@pytest.mark.parametrize("kind", ["call", "child"])
def test_failures_make_room_for_queued_calls(monkeypatch: pytest.MonkeyPatch, kind: str) -> None:
    """03/E-1911"""
    monkeypatch.setattr(steps, "OPEN_TASKS_MAX", 2)
    monkeypatch.setattr(steps, "OPEN_CHILDREN_MAX", 2)
    NAMES.clear()
    assert simulate(planned, ["each", 5, *([kind, f"outage {n}"] for n in range(9))]) == "ConnectionError outage 0"
    assert sorted(NAMES) == [f"outage {n}" for n in range(5)]


def test_a_call_that_has_failed_in_time_does_not_time_out() -> None:
    """03/E-1911"""
    assert simulate(planned, ["each", 2, ["limited", "outage"], ["sleep", 60]]) == "ConnectionError outage"


def test_a_failure_in_the_background_does_not_keep_the_run_open() -> None:
    """03/E-1911"""
    assert (
        simulate(planned, ["background", 0, ["sleep", 1], ["each", 2, *calls("outage"), ["never", 0]]]) == "no failure"
    )


class Crowded(Schedule):
    """Its workers are late, so that an activation may get timers and tasks in any order."""

    def next_batch(self) -> list[Open]:
        batch = super().next_batch()
        while self.open and self._draw and self._draw.random() < 0.3:
            batch += super().next_batch()
        return batch


def random_plan(draw: random.Random, numbers: Any, depth: int = 0) -> list[Any]:
    if depth > 1 and (depth == 4 or draw.random() < 0.6):
        kind = draw.choice(("call", "call", "call", "blocking", "limited", "child", "sleep"))
        ending = draw.choice(("ok", "ok", "ok", "outage", "outage", "declined"))
        return [kind, draw.randint(1, 3) if kind == "sleep" else f"{ending} {next(numbers)}"]
    kinds = ("gather", "group", "race", "background", "timeout", "lock", "finally", "sequence")
    kind = "each" if draw.random() < (0.8 if depth == 1 else 0.3) else draw.choice(kinds)
    return [kind, draw.randint(2, 4), *(random_plan(draw, numbers, depth + 1) for _ in range(draw.randint(2, 3)))]


class DroppedParts:
    """Predicts whether the end of a run must fail it, from the plans of the branches that it cancels (03/E-7508)."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, unread: UnreadFailures) -> None:
        self.has_any = False
        self._unread = unread
        monkeypatch.setattr(Task, "cancel", watched(Task.cancel, self._on_cancelled, planned.name))

    def _on_cancelled(self, branch: Task, *_: object) -> None:
        main = scope.loop.main
        is_by_end = main is not None and main.done() and scope.task is None and scope.callback is None
        if is_by_end and not (self._unread.is_cancelled or branch.cancelling() or self._is_given_up(branch)):
            failures = (it["failures"] for it in variables_of(branch, "each"))
            for call in variables_of(branch, "execute"):
                # A cancellation executes the second part of "finally", and an `each` starts nothing after a failure.
                if call["kind"] != "finally" and not (call["kind"] == "each" and next(failures)):
                    self.has_any |= any(detail is not None for _, detail, *_ in call["parts"])

    def _is_given_up(self, branch: Task) -> bool:
        """Returns whether a branch belongs to a `gather` that has failed, or such a branch waits for it."""
        own = [call["plan"] for call in variables_of(branch, "execute")][:1]
        return branch.get_name() in self._unread.ended_gatherings or any(
            self._is_given_up(other)
            for other in scope.loop.tasks.values()
            for call in variables_of(other, "execute")
            if other is not branch and any(part is plan for part in call.get("parts", ()) for plan in own)
        )


def variables_of(branch: Task, function: str) -> list[dict[str, Any]]:
    """Returns the variables of the calls of a function in which a branch waits, outermost first."""
    return [contents(frame.cells().items()) for frame in steps.frames_of(branch) if frame.__name__ == function]


@pytest.mark.parametrize("seeds", [range(20), pytest.param(range(20, 200), marks=pytest.mark.slow)], ids=str)
def test_any_plan_ends_and_repeats_nothing(monkeypatch: pytest.MonkeyPatch, seeds: range) -> None:
    """03/E-1151, 03/E-7501, 03/E-7508, 03/E-8005: the simulated server also checks that no outcome is lost."""
    monkeypatch.setattr(runs, "Schedule", Crowded)
    for seed in seeds:
        draw, mode = random.Random(seed), Mode.RELOADED if seed % 4 == 0 else Mode.CACHED
        monkeypatch.setattr(steps, "OPEN_TASKS_MAX", draw.choice((2, 100)))
        monkeypatch.setattr(Open, "is_interruptible", draw.random() < 0.5)
        plan, cancelled_at = random_plan(draw, itertools.count()), draw.choice((None, None, draw.randint(1, 9)))
        NAMES.clear()
        run, failure = SimulatedRun(planned, mode, seed, cancelled_at=cancelled_at), None
        with monkeypatch.context() as patches:
            unread = UnreadFailures(patches, planned.name)
            dropped = DroppedParts(patches, unread)
            try:
                run.run(inputs_of_call(planned, (plan,), {}))
            except Failed as failed:
                failure = failed.failure
        assert len(NAMES) == len(set(NAMES)), seed
        assert dropped.has_any == (failure is not None and "has ended while the branch" in failure["text"]), seed
        if dropped.has_any:
            assert not unread.errors(), seed
            continue
        # The workflow catches all that it awaits, so only its cancellation or an unread error can end it otherwise.
        is_in_error = run.failure is not None and (run.failure.is_of_cleanup or not unread.is_cancelled)
        assert is_in_error == bool(unread.errors()), seed
        if is_in_error:
            assert failure is not None
            assert any(str(it) == failure["text"] or type(it).__name__ in failure["text"] for it in unread.errors()), (
                seed
            )
        else:
            assert failure is None or unread.is_cancelled, seed


@pytest.mark.parametrize(
    ("kind", "left", "is_lost"),
    [
        ("background", ["sequence", 0, ["sleep", 5], *calls("ok")], True),
        ("background", ["each", 1, ["sleep", 5], *calls("ok")], True),
        ("background", ["sequence", 0, *calls("ok"), ["sleep", 5]], False),
        ("background", ["finally", 0, ["sleep", 5], *calls("ok")], False),
        ("gather", ["each", 1, ["sleep", 5], *calls("ok")], False),
    ],
)
def test_a_plan_fails_only_for_a_dropped_part(
    monkeypatch: pytest.MonkeyPatch, kind: str, left: list[Any], is_lost: bool
) -> None:
    """03/E-7508: few random plans leave a part behind."""
    dropped = DroppedParts(monkeypatch, UnreadFailures(monkeypatch, planned.name))
    first = ["sequence", 0, ["sleep", 1], *calls("outage" if kind == "gather" else "first")]
    with pytest.raises(Failed, match="has ended while the branch") if is_lost else contextlib.nullcontext():
        simulate(planned, [kind, 0, first, left])
    assert dropped.has_any == is_lost
