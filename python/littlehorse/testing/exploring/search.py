"""Finds all scenarios within a number of faults, those with fewer faults first.

The state of a test, such as its fakes, cannot be copied, so each scenario runs the test from its start. It repeats the
choices of an earlier scenario, takes another move at one turn, and then takes the usual moves. Each alternative that it
passes by after that turn is queued as a further scenario.

Two scenarios are *equivalent* from the turn at which they reach the same *situation*: the same attempts in the same
order, the same outcomes in each workflow, and the same open work. The second scenario is then given up. For example, a
task that fails before its effect and is rescued leads back to the scenario in which it has not failed.
"""

from __future__ import annotations

import random
import time
from bdb import BdbQuit
from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from littlehorse.testing.exploring.faults import ScenarioDirector
from littlehorse.testing.exploring.scenario import Choices, Fate, Move
from littlehorse.testing.in_memory.catalog import Catalog
from littlehorse.testing.in_memory.engine import Engine
from littlehorse.testing.in_memory.world import World

UNREPEATABLE = (
    "Each scenario must begin in the same state: create fakes inside the test, and do not let the steps of a workflow "
    "depend on uuid4() or on the real time"
)


class Unrepeatable(RuntimeError):
    """A test has taken other steps than before, although the scenario was the same."""


class _Equivalent(BaseException):
    """Leaves the test, because another scenario has covered the rest."""


@dataclass(frozen=True)
class Plan:
    """The choices that lead to a scenario, and the number of faults among them.

    `expected` is the `_mark` of the last choice, by which the scenario notices a test that is not repeatable. It is
    None if the plan does not come from a choice of the search.
    """

    choices: Choices
    faults: int = 0
    expected: tuple[Fate, int] | None = None


class Scenario:
    """One execution of the test. It implements `Chooser`."""

    def __init__(self, search: Search, plan: Plan, is_searching: bool) -> None:
        self.plan = plan
        self.director = ScenarioDirector(Engine(search.catalog, search.start_ms), self, search.cancels)
        self.error: BaseException | None = None
        self.is_equivalent = False
        self._search = search
        self._is_searching = is_searching
        self._turn = -1
        self._last_choice = max(plan.choices, default=-1)

    def choose(self, moves: list[Move], faults: Callable[[], Iterator[Move]], situation: Callable[[], int]) -> Move:
        """Returns the planned move of this turn, or else the usual move.

        After the last planned choice, a search also queues a plan for each other move that it can afford.
        """
        self._turn += 1
        if self._turn in self.plan.choices:
            return self._planned([*moves, *faults()])
        if self._turn > self._last_choice and self._is_searching:
            if not self._search.is_new(situation()):
                raise _Equivalent
            if self.plan.faults < self._search.faults:
                moves = [*moves, *faults()]
            for number, move in enumerate(moves[1:], 1):
                if self.plan.faults + move.is_fault > self._search.faults:
                    continue
                choices = self.plan.choices | {self._turn: number}
                self._search.add(Plan(choices, self.plan.faults + move.is_fault, self._mark(move)))
        return moves[0]

    def _mark(self, move: Move) -> tuple[Fate, int]:
        """Returns a fingerprint of a move and of the latest moves before it.

        A later scenario that repeats these choices must get the same fingerprint.
        """
        steps = tuple((line.move.fate, line.call and line.call.target) for line in self.director.lines[-8:])
        return move.fate, hash(steps)

    def _planned(self, moves: list[Move]) -> Move:
        number = self.plan.choices[self._turn]
        if number >= len(moves):
            raise self._mismatch()
        if self._turn == self._last_choice and self.plan.expected not in (None, self._mark(moves[number])):
            raise self._mismatch()
        return moves[number]

    def _mismatch(self) -> Unrepeatable:
        if self.plan.expected is None:
            return Unrepeatable(
                "The test or its workflow has changed, and no longer has this scenario: remove story=..."
            )
        return Unrepeatable(f"The test has taken other steps than in an earlier scenario. {UNREPEATABLE}")

    def run(self, test: Callable[[World], object]) -> None:
        """Executes the test, and raises what it raises."""
        random.seed(0)
        test(World(self.director))
        if self._turn < self._last_choice:
            raise self._mismatch()

    def check(self, test: Callable[[World], object]) -> None:
        """Executes the test, and sets `error` if it fails."""
        try:
            self.run(test)
        except _Equivalent:
            self.is_equivalent = True
        except BaseException as error:
            is_failure = isinstance(error, Exception) or type(error).__name__ == "Failed"  # that of `pytest.fail`
            if not is_failure or isinstance(error, (Unrepeatable, BdbQuit)):
                raise
            self.error = error


class Search:
    """The scenarios of one test. Use it in a `with` block, which restores the state of `random` afterwards."""

    def __init__(self, faults: int, cancels: bool = True) -> None:
        self.faults = faults
        self.cancels = cancels
        self.catalog = Catalog(shares_results=True)
        self.start_ms = int(time.time()) * 1000
        self._plans = {0: deque([Plan({})])}
        """The scenarios that remain, by their numbers of faults."""
        self._situations: set[int] = set()

    def __enter__(self) -> Search:
        self._random_state = random.getstate()
        return self

    def __exit__(self, *error: object) -> None:
        random.setstate(self._random_state)
        self.catalog.executor.close()

    def add(self, plan: Plan) -> None:
        """Adds a scenario to those that remain."""
        self._plans.setdefault(plan.faults, deque()).append(plan)

    def is_new(self, situation: int) -> bool:
        """Records a situation, and returns whether no earlier scenario has reached it.

        Scenarios with fewer faults come first. So an earlier scenario had at least as many faults left at this
        situation, and has queued every continuation that the current scenario could.
        """
        is_new = situation not in self._situations
        self._situations.add(situation)
        return is_new

    def scenarios(self, test: Callable[[World], object]) -> Iterator[Scenario]:
        """Yields each scenario after checking it."""
        faults = 0
        while plans := self._plans.get(faults):
            scenario = Scenario(self, plans.popleft(), is_searching=True)
            scenario.check(test)
            yield scenario
            if not plans:
                faults += 1
