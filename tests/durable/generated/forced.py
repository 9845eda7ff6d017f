"""Judges the calls of a run whose rescue was forced, against those that CPython makes without the failure.

Such a run has also made the calls with which it has handled the failure, so its lanes cannot equal those of CPython.
But it must make every call of CPython, and after the rescue none that it has made before, and no other one.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence

from tests.durable.generated.comparison import Calls
from tests.durable.generated.library import CALLS

Lane = list[tuple[int, str]]


def lengths_of_lanes(lane: str) -> dict[str, int]:
    """Returns the numbers of calls that the branches of an execution have made so far."""
    own = (name for name in list(CALLS.by_lane) if name.partition("/")[0] == lane)
    return {name.removeprefix(lane): len(CALLS.by_lane[name]) for name in own}


class ForcedCalls:
    """The calls of an execution. `lengths` are those of its lanes at the rescue, and `outages` the failed calls."""

    def __init__(self, expected: Calls, found: Calls, lengths: Mapping[str, int], outages: Mapping[str, int]) -> None:
        self._lanes: dict[str, tuple[Lane, Lane, Lane]] = {}
        """What CPython has yet to do, what the run has done instead, and what it has done after the rescue."""
        for branch in sorted({call[0] for call in (*expected, *found)}):
            right, made = (_lane(calls, branch) for calls in (expected, found))
            before, after = made[: lengths.get(branch, 0)], made[lengths.get(branch, 0) :]
            common = _common_length(right, before[: outages.get(branch)])
            self._lanes[branch] = right[common:], before[common:], after

    def fault(self) -> str:
        """Returns the first call that was repeated, added or lost; nothing if there is none."""
        for branch, (remaining, handling, after) in self._lanes.items():
            rest = iter(remaining)
            if not all(call in rest for call in after):
                return f"lane {branch!r} has made {after} after the rescue, which is no part of {remaining}"
            if lost := Counter(remaining) - Counter(after) - Counter(handling):
                return f"lane {branch!r} has not made {sorted(lost)}"
        return ""

    @property
    def has_shifted_failures(self) -> bool:
        """Whether the handling has made a call whose later ones may therefore fail in another way than in CPython."""
        return any(
            site >= 0 and any(site == later for later, _ in after)
            for _, handling, after in self._lanes.values()
            for site, _ in handling
        )


def retries_own_failure(lane: str, found: Calls, lengths: Mapping[str, int]) -> bool:
    """Returns whether a branch has begun after the rescue with a call that had failed by itself before (03/E-1202)."""
    for name, index in list(CALLS.failed):
        if name.partition("/")[0] == lane:
            made = _lane(found, name.removeprefix(lane))
            length = lengths.get(name.removeprefix(lane), 0)
            if index < length < len(made) and made[length] == made[index]:
                return True
    return False


def _lane(calls: Calls, branch: str) -> Lane:
    return [(site, value) for name, site, value in calls if name == branch]


def _common_length(first: Sequence[object], second: Sequence[object]) -> int:
    pairs = enumerate(zip(first, second, strict=False))
    return next((index for index, (one, other) in pairs if one != other), min(len(first), len(second)))
