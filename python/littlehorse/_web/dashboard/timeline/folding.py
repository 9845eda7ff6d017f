"""Folds the rounds of loops in the steps of a thread.

A round is one iteration of a loop. A loop is identified by the number of its first node, so a new round begins whenever
the thread is at that node again. The node number -1 marks a step that has not been read.
"""

from __future__ import annotations

import statistics
from collections.abc import Iterator
from dataclasses import dataclass

from littlehorse._web.dashboard.timeline.recording import EXCEPTED, FAILED, OPEN, Recording, ThreadTimes


@dataclass(frozen=True, slots=True)
class Loop:
    """Several rounds of a loop, one after the other: the steps from `start` up to, but without, `stop`.

    `rounds` has the position at which each round begins.
    """

    start: int
    stop: int
    rounds: list[int]


@dataclass(frozen=True, slots=True)
class RoundTimes:
    """How long the rounds of a loop took, in ms. `slowest` is the number of the slowest one, from 1 on."""

    median: int
    longest: int
    slowest: int
    failed: int


class Folding:
    """The steps of one thread of a recording. `chains` has for each node number the loops around it, as numbers."""

    def __init__(self, recording: Recording, times: ThreadTimes, chains: list[tuple[int, ...]]) -> None:
        self.recording = recording
        self.times = times
        self.chains = chains

    def entries(self, start: int, stop: int, depth: int = 0) -> Iterator[int | Loop]:
        """Yields the positions of single steps, and loops with at least two rounds in place of their steps."""
        nodes, chains = self.times.nodes, self.chains
        position = start
        while position < stop:
            chain = chains[nodes[position]] if nodes[position] >= 0 else ()
            if len(chain) <= depth:
                yield position
                position += 1
                continue
            first, begin = chain[depth], position
            rounds: list[int] = []
            while position < stop:
                node = nodes[position]
                if node >= 0 and (len(chains[node]) <= depth or chains[node][depth] != first):
                    break
                if node == first or not rounds:
                    rounds.append(position)
                position += 1
            if len(rounds) > 1:
                yield Loop(begin, position, rounds)
            else:
                yield from self.entries(begin, position, depth + 1)

    def loop_at(self, position: int) -> tuple[Loop, int] | None:
        """Returns the loop that begins at this position, and the depth of its content; None if there is none."""
        if not 0 <= position < len(self.times) or self.times.nodes[position] < 0:
            return None
        depth = len(self.chains[self.times.nodes[position]])
        if not depth:
            return None
        found = next(self.entries(position, len(self.times), depth - 1), None)
        return (found, depth) if isinstance(found, Loop) else None

    def end_of(self, start: int, stop: int) -> int:
        """Returns when the last of these steps ended, in ms; 0 if it has not."""
        return self.times.ended[stop - 1] if self.times.states[stop - 1] != OPEN else 0

    def round_times(self, loop: Loop, now_ms: int) -> RoundTimes:
        """Returns the statistics of a loop. The last round may still be in progress."""
        arrived = self.times.arrived
        starts = [arrived[position] for position in loop.rounds]
        ends = [*starts[1:], self.end_of(loop.rounds[-1], loop.stop) or now_ms]
        took = [max(0, end - start) for start, end in zip(starts, ends, strict=True)]
        longest = max(took)
        states = self.times.states[loop.start : loop.stop]
        failed = states.count(FAILED) + states.count(EXCEPTED)
        return RoundTimes(round(statistics.median(took)), longest, took.index(longest) + 1, failed)
