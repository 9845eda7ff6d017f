"""Finds the recorded call for each call that replayed code makes (03/E-3003).

Two calls *match* if they have the same target and the same arguments. A call without a match may still have a
*counterpart*: the call that the old code has made in its place, in reaction to the same outcome. All calls
that the code makes in reaction to one outcome belong to one *moment*. `__init__.py` defines the other terms.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Collection, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property

from littlehorse._connection.admin.workflow_activation_pb2 import RecordedStep
from littlehorse._runs.fallback.names import node_title
from littlehorse.durable.machine.operations import Definition
from littlehorse.durable.memory.calls import OpenCall
from littlehorse.durable.replay.arguments import KINDS, Arguments, digest_of, without_defaults
from littlehorse.durable.replay.record import RecordedCall

_TIMER_TOLERANCE_MS = 5_000
"""How far a recorded timer may be from the replayed one. The record lacks the time that an activation has taken."""

_NAMED = (RecordedStep.TASK, RecordedStep.START, RecordedStep.CHILD, RecordedStep.EVENT)
"""The kinds of calls whose target is the name of a task, workflow or event. Other calls use the title of their node."""


@dataclass(eq=False)
class PlayedCall:
    """A call that the code of a replay has made."""

    open: OpenCall
    arguments: Arguments
    moment: int
    """The index of the moment that has made the call; -1 if the call was already open in a stored state."""
    is_cleanup: bool = False
    """Whether its branch was handling an exception."""
    called: Definition | None = None
    recorded: RecordedCall | None = None
    """Its match, or its counterpart if it `differs`."""
    differs: bool = False
    is_in_loop: bool = False
    """For a call without a match: whether its branch iterates over items."""

    def __post_init__(self) -> None:
        self.kind = KINDS[self.open.kind]
        self.target = self.open.target if self.kind in _NAMED else node_title(self.open.step.node_name)

    @property
    def keeps_work(self) -> bool:
        """Whether its recorded call has done or is doing the work, which is then kept even if the arguments differ."""
        return self.recorded is not None and self.recorded.is_good_work

    @cached_property
    def digest(self) -> bytes:
        """Identifies its arguments."""
        return digest_of(self.arguments)


class Matcher:
    """Hands out each recorded call once, the oldest first. A withheld call is used only if no other call matches."""

    def __init__(self, calls: Iterable[RecordedCall], withheld: Collection[RecordedCall]) -> None:
        self.unused = dict.fromkeys(calls)
        self._queues: defaultdict[Hashable, deque[RecordedCall]] = defaultdict(deque)
        # Withheld calls are failures that the rescue will retry. They are sorted to the end of each queue.
        for call in sorted(self.unused, key=withheld.__contains__):
            self._queues[call.kind, call.target, call.digest].append(call)
            self._queues[call.kind, call.target].append(call)

    def match(self, calls: Sequence[PlayedCall], originals: Sequence[PlayedCall], nodes: Mapping[str, str]) -> None:
        """Finds the match or the counterpart for each call of one moment, and sets it as `recorded`.

        `originals` are the calls of the old code in the same moment, and `nodes` maps old nodes to new nodes. A call
        prefers a match from its own moment to a match from anywhere in the record. The remaining calls of a target get
        counterparts in their order, but only if the old code has equally many left.
        """
        own = Matcher([it.recorded for it in originals if it.recorded in self.unused and it.recorded], ())
        for queues in (own._queues, self._queues):
            for call in calls:
                if call.recorded is None:
                    self._take(call, self._first(queues[call.kind, call.target, call.digest]))
        for call in calls:
            if call.recorded is None:
                self._match_unknown(call)
        remaining = _by_target(original for original in originals if original.recorded in self.unused)
        for target, changed in _by_target(call for call in calls if call.recorded is None).items():
            if len(changed) == len(remaining[target]):
                for call, original in zip(changed, remaining[target], strict=True):
                    if _is_same_call_site(call, original, nodes):
                        call.differs = not _omits_only_defaults(call, original)
                        self._take(call, original.recorded)

    def match_by_target(self, calls: Iterable[PlayedCall]) -> None:
        """Gives each call without a match the oldest unused recorded call with its target as its counterpart."""
        for call in calls:
            if call.recorded is None:
                self._take(call, self._first(self._queues[call.kind, call.target]))
                call.differs = call.recorded is not None

    def _first(self, queue: deque[RecordedCall]) -> RecordedCall | None:
        while queue and queue[0] not in self.unused:
            queue.popleft()
        return queue[0] if queue else None

    def _take(self, call: PlayedCall, recorded: RecordedCall | None) -> None:
        if recorded is not None:
            call.recorded = recorded
            del self.unused[recorded]

    def _match_unknown(self, call: PlayedCall) -> None:
        """Matches a call with a recorded call whose arguments are unknown, because a shortcut has computed them.

        The recorded call then keeps the arguments of this call. The old code is played first, so later plays are
        compared with its arguments. A timer matches by its due time.
        """
        queue = self._queues[call.kind, call.target, b""]
        recorded = self._first(queue)
        if call.kind == RecordedStep.TIMER:
            timers = (timer for timer in queue if abs(timer.first.due_ms - call.open.due_ms) <= _TIMER_TOLERANCE_MS)
            recorded = next((timer for timer in timers if timer in self.unused), None)
        if recorded is not None:
            recorded.set_arguments(call.arguments)
            self._take(call, recorded)


def _by_target(calls: Iterable[PlayedCall]) -> defaultdict[Hashable, list[PlayedCall]]:
    groups: defaultdict[Hashable, list[PlayedCall]] = defaultdict(list)
    for call in calls:
        groups[call.kind, call.target, call.is_cleanup].append(call)
    return groups


def _omits_only_defaults(call: PlayedCall, original: PlayedCall) -> bool:
    """Returns whether a call equals the original call, except that it omits arguments that had their defaults."""
    if original.called is None or original.recorded is None or original.recorded.digest != original.digest:
        return False
    given = {argument.name for argument in call.arguments}
    return digest_of(without_defaults(original.arguments, original.called, given)) == call.digest


def _is_same_call_site(call: PlayedCall, original: PlayedCall, nodes: Mapping[str, str]) -> bool:
    """Returns False if the plan of the migration pairs the node of either call with some other node."""
    node = call.open.step.node_name
    paired = nodes.get(original.open.step.node_name)
    return node not in nodes.values() if paired is None else node == paired
