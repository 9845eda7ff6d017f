"""Takes a run of a row past its timer and the steps of other people, up to a moment that the row needs."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, timedelta

from littlehorse.client import Run, UserTask
from tests.conformance.program import ledger
from tests.conformance.samples import Fields
from tests.conformance.scenes import Scene
from tests.conformance.stage import Stage
from tests.conformance.ways.interface import WAIT_SECONDS, Address
from tests.support.driver import eventually

TIMER_SECONDS = 60
"""The duration of a timer on a server whose clock the test advances. On any other, it takes a second."""

_POLL_SECONDS = 0.03
# A retry adds some jitter.
_TIMER_MAX = timedelta(seconds=2 * TIMER_SECONDS)
_TIMER_CHECK_SECONDS = 10
_TIMERS = ("sleep", "retry")
_ENDS = ("COMPLETED", "ERROR", "EXCEPTION")


class Stopped(Exception):
    """A run has ended where it should not, so the row cannot go on."""


@dataclass
class Case:
    """A run of a row, with the claims that it has got."""

    name: str
    fields: Fields
    address: Address
    amendment: Fields | None = None
    has_given_key: bool = True
    """Whether the server has got and stored its key. Otherwise its row has the id of the key."""

    @property
    def final_fields(self) -> Fields:
        """The claim that the run has at its end."""
        return self.amendment or self.fields


class Driver:
    """Drives the runs of one scene. `note` records a fault after which the row can go on."""

    def __init__(self, stage: Stage, scene: Scene, wait: str, note: Callable[[str], None]) -> None:
        self._stage = stage
        self._scene = scene
        self._wait = wait
        self._note = note

    def run(self, case: Case) -> Run[object]:
        """Returns the run that was started."""
        return self._stage.client.run_by_id(case.address.id)

    def waiting_run(self, case: Case) -> Run[object]:
        """Returns the run that has the scene's wait."""
        run = self.run(case)
        if not self._scene.waits_in_child:
            return run
        children = (child for child in self._stage.client.runs("handle") if child.id.startswith(f"{run.id}_"))
        return next(children, run)

    def open_form(self, case: Case, group: str) -> UserTask | None:
        """Returns the open form of a group in the run or in its children."""
        forms = self._stage.client.user_tasks(group=group) if group else ()
        return next((form for form in forms if form.is_open and form.id.startswith(case.address.id)), None)

    def reach_effect(self, case: Case) -> None:
        """Returns when the first effect has begun."""
        self._reach(case, "its effect", lambda: (self._stage.folder / ledger.BEGUN).exists())

    def reach_timer(self, case: Case) -> None:
        """Returns when the timer is set."""
        self._reach(case, "its timer", lambda: self._timer(case) is not None, skips_timer=False)

    def reach_review(self, case: Case) -> None:
        """Returns when the awaited agent waits for its approval."""
        self._reach(case, "its review", lambda: self.open_form(case, self._scene.reviewers) is not None, reviews=False)

    def reach_wait(self, case: Case) -> None:
        """Returns when the run waits for the row's operation."""
        self._reach(case, "its wait", lambda: self._is_waiting(case))

    def reach_end(self, case: Case) -> None:
        """Returns when the run has completed."""
        self._reach(case, "its end", lambda: self.run(case).status() == "COMPLETED")

    def _is_waiting(self, case: Case) -> bool:
        if self._wait == "for_supplied_result":
            run = self.run(case)
            return run.status() == "ERROR" and "reply was lost" in run.explain()
        if self._scene.is_agent or self._wait == "for_answer":
            return self.open_form(case, "office") is not None
        return self._scene.target.is_job or any(it.kind == "event" for it in self.waiting_run(case).waits_for())

    def _timer(self, case: Case) -> timedelta | None:
        """Returns the time that the run's timer has left."""
        for reason in self.waiting_run(case).waits_for():
            if reason.kind in _TIMERS and reason.moment is not None:
                return reason.moment.ToDatetime(UTC) - self._stage.site.now()
        return None

    def _skip_timer(self, case: Case) -> None:
        left = self._timer(case) if self._stage.site.has_movable_clock else None
        # After a clock is corrected, the server needs a moment to go through its timers.
        deadline = time.monotonic() + _TIMER_CHECK_SECONDS
        while left is not None and left > _TIMER_MAX and time.monotonic() < deadline:
            time.sleep(_POLL_SECONDS)
            left = self._timer(case)
        if left is None or left <= timedelta():
            return
        if left > _TIMER_MAX:
            self._note(f"the timer of the {case.name} run, of {TIMER_SECONDS} s, has {left} left")
        self._stage.site.skip(left)

    def _reach(
        self, case: Case, goal: str, is_reached: Callable[[], bool], *, skips_timer: bool = True, reviews: bool = True
    ) -> None:
        def step() -> bool:
            has_ended = self.run(case).status() in _ENDS
            if is_reached():
                return True
            if has_ended:
                raise Stopped(f"the {case.name} run has ended before {goal}: {self.run(case).explain()[:1000]}")
            if skips_timer:
                self._skip_timer(case)
            for group in (self._scene.signers, self._scene.reviewers if reviews else ""):
                if form := self.open_form(case, group):
                    form.complete("ann", {"approved": True})
            return False

        try:
            eventually(step, goal, WAIT_SECONDS, _POLL_SECONDS)
        except AssertionError as error:
            raise Stopped(f"the {case.name} run does not reach {goal}: {self.run(case).explain()[:1000]}") from error
