"""Reads the records of the soak's functions, and finds the calls that must not have happened."""

from __future__ import annotations

import itertools
from collections import defaultdict
from collections.abc import Container, Iterable, Iterator
from dataclasses import dataclass, field

# A function without retries begins again only after its worker or its run was stopped, or its server was lost.
BEGINS_MAX = 9


@dataclass
class Call:
    """One call of a function. `steps` has the times after which it has certainly worked, in ns."""

    run: str
    process_id: int
    steps: list[int] = field(default_factory=list)
    has_ended: bool = False


def read_calls(lines: Iterable[str]) -> list[Call]:
    """Returns the calls that the lines of `tasks.steps` describe."""
    calls: dict[str, Call] = {}
    for line in lines:
        event, run, name, process_id, ns = line.split()
        call = calls.setdefault(name, Call(run, int(process_id)))
        if event == "step":
            call.steps.append(int(ns))
        call.has_ended |= event == "end"
    return list(calls.values())


def violations(calls: Iterable[Call], with_retries: Container[str], completed: Iterable[str]) -> Iterator[str]:
    """Yields a sentence for each fault. Each run has one task."""
    by_run: dict[str, list[Call]] = defaultdict(list)
    for call in calls:
        by_run[call.run].append(call)
    for run, own in by_run.items():
        working = sorted((call for call in own if call.steps), key=lambda call: call.steps[0])
        for earlier, later in itertools.pairwise(working):
            if (overlap := earlier.steps[-1] - later.steps[0]) > 0:
                where = f"processes {earlier.process_id} and {later.process_id}"
                yield f"{run}: an attempt worked {overlap / 1e6:.0f} ms after the next had begun, in {where}"
        if run not in with_retries and (ends := sum(call.has_ended for call in own)) > 1:
            yield f"{run}: it has no retries, but ran to its end {ends} times"
        if run not in with_retries and len(own) > BEGINS_MAX:
            yield f"{run}: it has no retries, but began {len(own)} times"
    for run in completed:
        if not any(call.has_ended for call in by_run[run]):
            yield f"{run}: it has completed, but no call has reached its end"
