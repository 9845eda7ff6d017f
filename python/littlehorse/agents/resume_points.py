"""Lets a run with many waits continue from the state of its library, instead of replaying all turns (11/E-6624).

A *resume point* has that state at one moment of the loop, and all changes of the dependencies until then. Each point is
recorded as its difference from the one before, so the records grow like the conversation. Points only save time: a
pass that cannot use the latest one replays the run from its start.
"""

from __future__ import annotations

import json
from typing import Any, NoReturn

from littlehorse.agents.journal import IS_SECRET, PASSED, Record
from littlehorse.agents.recorder import StepRecorder
from littlehorse.agents.state_changes import change_since, new_clients
from littlehorse.agents.steps import Suspended
from littlehorse.worker.reports import STORED_VALUE_MAX_BYTES

TASKS_WITHOUT_POINT = 3
"""Number of tasks of a run that record no point. Most runs have no more, and their replays are short."""

POINT_BYTES_MAX = STORED_VALUE_MAX_BYTES // 3
"""Size up to which a point is recorded. It shares a checkpoint with the next step."""

DEPS_KEY = "resume/deps"
"""The key of the record with the changes of the dependencies."""


class ResumePoints:
    """The points of one run, during one pass. No step may have changed the dependencies of `recorder` yet."""

    def __init__(self, recorder: StepRecorder) -> None:
        self._recorder = recorder
        self._journal = recorder._steps.journal
        self._first_deps = recorder._deps_state.snapshot() if self._journal.passes_changes else None
        self._task_count = TASKS_WITHOUT_POINT
        """The number of tasks at the latest try to record a point."""
        self._count = 0
        self.latest: Record | None = None
        """The state of the latest point. Do not change it."""
        while (record := self._journal.records.get(f"resume/{self._count}")) is not None:
            self.latest, self._count = _patched(self.latest, record["difference"]), self._count + 1

    async def restore(self) -> Record | None:
        """Returns the state of the latest point, after giving the dependencies their changes."""
        record = self._journal.records.get(DEPS_KEY, {})
        if self.latest is None or ("deps" in record and PASSED not in record["deps"]):  # a rerun gets no secrets
            return None
        await self._recorder._restore(record)
        return self.latest

    async def give_up(self) -> NoReturn:
        """Ends a pass whose library has refused the restored state. The next pass replays the run."""
        self._note(None, _difference(self.latest, None))
        await self._recorder._steps.write("the recorded state does not fit this release, so the run is replayed")
        await self._recorder._steps.interrupt(Suspended([]))

    def is_due(self) -> bool:
        """Returns true at most once in each task. Ask only while no step runs, and if none is left to replay."""
        earlier, self._task_count = self._task_count, max(self._task_count, len(self._journal.tasks))
        return self._first_deps is not None and earlier < self._task_count

    def add(self, state: Record) -> None:
        """Stores a point with the next checkpoint, unless it is too large or would miss a part of the dependencies."""
        assert self._first_deps is not None
        deps = self._recorder._deps_state
        change = change_since(self._first_deps, deps)
        difference = _difference(self.latest, state)
        is_whole = "lost" not in change and not new_clients(self._first_deps, deps.difference(self._first_deps))
        if not is_whole or len(json.dumps([difference, change])) > POINT_BYTES_MAX:
            return
        # Code outside the steps may have put a credential there.
        change = change and change | {IS_SECRET: True}
        noted = self._journal.records.get(DEPS_KEY, {}).get("deps", {})
        if change != {key: part for key, part in noted.items() if key != "version"}:
            record = {"deps": {"version": self._recorder._changes.next_version(), **change}} if change else {}
            self._journal.note(DEPS_KEY, record)
        self._note(state, difference)

    def _note(self, state: Record | None, difference: Record) -> None:
        self._journal.note(f"resume/{self._count}", {"difference": difference})
        self.latest, self._count = state, self._count + 1


def _difference(old: Any, new: Any) -> Record:
    """Returns what `_patched` needs to turn JSON data into other data."""
    if isinstance(old, dict) and isinstance(new, dict) and list(new)[: len(old)] == list(old):
        changed = [key for key in new if key not in old or not _is_same(old[key], new[key])]
        return {"fields": {key: _difference(old.get(key), new[key]) for key in changed}}
    if isinstance(old, list) and isinstance(new, list) and len(old) <= len(new):
        items = {str(at): _difference(item, new[at]) for at, item in enumerate(old) if not _is_same(item, new[at])}
        return {"items": items, "added": new[len(old) :]}
    return {"value": new}


def _is_same(old: object, new: object) -> bool:
    """Unlike `==`, this tells 1 from true, and notices the order of keys."""
    return old is new or (old == new and repr(old) == repr(new))


def _patched(old: Any, difference: Record) -> Any:
    match difference:
        case {"fields": fields}:
            return old | {key: _patched(old.get(key), each) for key, each in fields.items()}
        case {"items": items, "added": added}:
            new = old + added
            for at, each in items.items():
                new[int(at)] = _patched(old[int(at)], each)
            return new
    return difference["value"]
