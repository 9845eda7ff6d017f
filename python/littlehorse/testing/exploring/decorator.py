"""Defines `explore`, which reports the shortest scenario in which a test fails, or how many it has passed."""

from __future__ import annotations

import contextlib
import functools
import inspect
import logging
from collections import Counter
from collections.abc import Callable, Iterator
from typing import overload

from littlehorse.testing.exploring import SUMMARY_START
from littlehorse.testing.exploring.loops import FAULTY_ROUNDS_MAX, ROUNDS_MAX
from littlehorse.testing.exploring.scenario import Fate, choices_in, end_of, name_of, tell
from littlehorse.testing.exploring.search import UNREPEATABLE, Plan, Scenario, Search
from littlehorse.testing.in_memory.director import Endless
from littlehorse.testing.in_memory.world import World

Test = Callable[..., None]

_WORKER_LOGGERS = ("littlehorse", "LHTaskWorker")


@overload
def explore(test: Test, /) -> Test: ...


@overload
def explore(
    *, faults: int = 2, cancel: bool = True, story: str | None = None, limit: int = 100_000
) -> Callable[[Test], Test]: ...


def explore(
    test: Test | None = None, /, *, faults: int = 2, cancel: bool = True, story: str | None = None, limit: int = 100_000
) -> Test | Callable[[Test], Test]:
    """Runs a test once for each way in which its runs can go wrong, each time with a new `world`.

        @explore(faults=2)
        def test_every_hold_is_released_or_shipped(world):
            world.allow(hold, release, charge, ship)
            world.run(checkout, Order("piano", 99_000))
            if world.done(hold):
                assert world.done(release) or world.done(ship)

    The test also fails if a run fails with an error that no fault explains. Its other fixtures are created only once.
    What they have told the fixture `world` applies to each scenario.

    Args:
        test: A function with the parameter `world`.
        faults: The most things that go wrong in one scenario.
        cancel: Whether one of them can be the cancellation of a run or a form.
        story: Runs only this scenario, whose name a failure has printed.
        limit: The number of scenarios beyond which the test fails instead of continuing.
    """
    if type(faults) is not int or faults < 0:
        raise ValueError(f"faults is a whole number from 0, not {faults!r}")
    plan = None if story is None else Plan(choices_in(story))

    def decorate(test: Test) -> Test:
        _require_explorable(test)

        @functools.wraps(test)
        def explored(*args: object, world: World | None = None, **kwargs: object) -> None:
            def run(world_of_scenario: World) -> None:
                with contextlib.nullcontext() if world is None else world._standing_for(world_of_scenario):
                    test(*args, world=world or world_of_scenario, **kwargs)

            with Search(faults, cancel) as search:
                summary = _check_all(search, run, limit) if plan is None else _check_one(search, run, plan)
            print(f"\n{SUMMARY_START}{summary}")

        return explored

    return decorate if test is None else decorate(test)


def _require_explorable(test: Test) -> None:
    if not callable(test):
        raise TypeError(f"The options of @explore have names: write @explore(faults={test!r})")
    if inspect.iscoroutinefunction(test) or inspect.isgeneratorfunction(test):
        raise TypeError(f"{test.__name__} must be a function without `async` and `yield`: a world never blocks")
    if "world" not in inspect.signature(test).parameters:
        raise TypeError(f"{test.__name__} needs a parameter `world`")


def _check_one(search: Search, test: Callable[[World], None], plan: Plan) -> str:
    """Runs only the scenario of a plan, and returns the summary. If the test fails, its error shows the scenario."""
    scenario = Scenario(search, plan, is_searching=False)
    try:
        scenario.run(test)
    except BaseException as error:
        error.add_note(f"\n{tell(scenario.director.lines, scenario.director.started)}")
        raise
    return f"only the scenario {name_of(plan.choices)}. Left out: all others."


def _check_all(search: Search, test: Callable[[World], None], limit: int) -> str:
    """Runs all scenarios, and returns the summary. Raises the error of the shortest scenario that fails.

    After the first failure, the search still finishes the scenarios with the same number of faults, because one of them
    may be shorter.
    """
    summary = _Summary(search)
    shortest: Scenario | None = None
    with _without_worker_logs():
        for count, scenario in enumerate(search.scenarios(test), 1):
            if shortest is not None and (scenario.plan.faults > shortest.plan.faults or count > limit):
                break
            if count > limit:
                raise RuntimeError(
                    f"The test has more than {limit:,} scenarios: use fewer faults or items, or limit=..."
                )
            summary.add(scenario)
            if scenario.error is not None:
                if shortest is None or len(scenario.director.lines) < len(shortest.director.lines):
                    shortest = scenario
                if isinstance(scenario.error, Endless):  # each further scenario could take just as long
                    break
        if shortest is not None and shortest.error is not None:
            shortest.error.add_note(_report(search, test, shortest))
            raise shortest.error
    if not summary.ends:
        raise RuntimeError("The test has started no run in its world, so there is nothing to explore")
    return str(summary)


def _report(search: Search, test: Callable[[World], None], failed: Scenario) -> str:
    """Returns the description of a failed scenario.

    It also repeats the scenario without faults. If that fails now, the test has kept state between scenarios.
    """
    paragraphs = [
        "\nThe shortest scenario in which the test fails, with ! before each fault:",
        tell(failed.director.lines, failed.director.started),
        f'To run only this scenario, add story="{name_of(failed.plan.choices)}" to @explore.',
    ]
    if failed.plan.faults:
        usual = Scenario(search, Plan({}), is_searching=False)
        usual.check(test)
        if usual.error is not None:
            paragraphs.append(f"The test now fails without any fault too, although it passed at first. {UNREPEATABLE}.")
    return "\n\n".join(paragraphs)


@contextlib.contextmanager
def _without_worker_logs() -> Iterator[None]:
    """Keeps thousands of injected failures out of the report of the test."""
    with contextlib.ExitStack() as stack:
        for logger in map(logging.getLogger, _WORKER_LOGGERS):
            stack.callback(logger.setLevel, logger.level)
            logger.setLevel(logging.CRITICAL)
        yield


class _Summary:
    """Counts what a passing test has covered."""

    def __init__(self, search: Search) -> None:
        self._search = search
        self.ends = Counter[str]()
        self._scenarios = 0
        self._equivalent = 0
        self._rescued = 0
        self._reliable: set[str] = set()
        self._reached_maxima: set[int] = set()
        self._tasks: set[str] = set()
        self._called: set[str] = set()

    def add(self, scenario: Scenario) -> None:
        director = scenario.director
        if scenario.is_equivalent:
            self._equivalent += 1
            return
        self._scenarios += 1
        self._rescued += any(line.move.fate is Fate.RESCUED for line in director.lines)
        self.ends.update(map(end_of, director.started))
        self._reliable |= director.assumptions.reliable
        self._reached_maxima |= director.rounds.reached_maxima
        self._called.update(line.call.target for line in director.lines if line.call)
        for run in director.engine.runs.values():
            self._tasks.update(run.version.tasks)

    def __str__(self) -> str:
        left_out = ["more faults"]
        if self._equivalent:
            left_out.append(f"equivalent scenarios ({self._equivalent:,})")
        if not self._search.cancels:
            left_out.append("cancellations")
        if self._reliable:
            left_out.append(f"lasting failures of {', '.join(sorted(self._reliable))}")
        if FAULTY_ROUNDS_MAX in self._reached_maxima:
            left_out.append(f"faults after round {FAULTY_ROUNDS_MAX} of a loop that misses an event")
        if ROUNDS_MAX in self._reached_maxima:
            left_out.append(f"everything after its round {ROUNDS_MAX}")
        if uncalled := self._tasks - self._called:
            left_out.append(f"{', '.join(sorted(uncalled))}, which no scenario calls")
        noun = "scenario" if self._scenarios == 1 else "scenarios"
        ends = ", ".join(f"{count:,} {end}" for end, count in self.ends.most_common())
        return (
            f"{self._scenarios:,} {noun} with faults={self._search.faults} ({self._rescued:,} with a rescue). "
            f"Runs: {ends}. Left out: {'; '.join(left_out)}."
        )
