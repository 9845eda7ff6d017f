"""Refuses a play that may confuse the items of a loop or a fan-out (03/E-4412, decision 084).

    for customer in customers:
        await pay(customer, amount, reference=uuid4())

A *play* executes fixed code against the recorded calls of a run (see `__init__.py`).

A call with changed arguments gets the outcome of the call that the old code has made in its position. If a fix removes
the first customer, the second customer moves into that position, and also draws the recorded `uuid4()`. The play would
then count the first customer's payment for the second. So neither the position nor a drawn value shows that two calls
concern the same item. Their other arguments must show it, or else the replay is refused even with force.

`require_certain_items` refuses a play in three cases:

* Finished work has no counterpart in the play, and an unfinished loop may still reach it.
* A call with changed arguments has got the outcome of recorded work, which may have concerned another item.
* An open call that would be executed for real resembles finished work that has no counterpart.
"""

from __future__ import annotations

import contextlib
import json
import math
from collections import Counter, defaultdict
from collections.abc import Iterator

from littlehorse.durable.machine.recorded_values import TIME, Number
from littlehorse.durable.migration.objects import CannotMove
from littlehorse.durable.replay.arguments import Arguments, canonical
from littlehorse.durable.replay.matching import PlayedCall
from littlehorse.durable.replay.play import Moment, MustBackdate, Play, is_iterating
from littlehorse.durable.replay.record import WORK, RecordedCall

Fields = dict[str, object]
"""The numbers, texts and truth values in the arguments of a call, by their paths."""

_CLOCK_SHIFT_SECONDS = ((400 * 24 + 1) * 60 + 1) * 60 + 1
"""The shift of the clock in `_Redrawing`, chosen to change every part of a date and time. The clock goes back, so that
no timeout expires."""


def require_certain_items(play: Play) -> None:
    """Raises CannotMove if a play may give one item the outcome of another, or repeat an item that is done."""
    changed = [(call, call.recorded) for call in play.calls.values() if call.differs and call.recorded]
    paired = [(call, recorded) for call, recorded in changed if recorded.has_effect]
    paired = [(call, recorded) for call, recorded in paired if recorded not in play.script.withheld]
    dropped = {recorded for recorded in play.matcher.unused if recorded.is_good_work}
    if not (paired or dropped):
        return
    _require_no_later_repetition(play, dropped)
    series = _series_by_node(play)
    for call, recorded in paired:
        if not series[_node_of(recorded)].is_same_item(call, recorded):
            raise _refusal(call)
    new = [call for call in play.pending_calls if call.recorded is None or (call.differs and not call.keeps_work)]
    for target, node in {_node_of(recorded) for recorded in dropped}:
        for call in new:
            if call.target == target and not dropped.isdisjoint(series[target, node].resembling(call)):
                raise _refusal(call)


def _require_no_later_repetition(play: Play, dropped: set[RecordedCall]) -> None:
    """Raises CannotMove if an unfinished loop may still reach finished work that the play has not matched.

    A play ends at the first new call of a loop. A finished item may come after that call, and would be executed again.
    """
    assert play.script.original is not None
    originals = play.script.original.calls.values()
    targets = {call.target for call in originals if call.recorded in dropped and not call.is_cleanup}
    if play.pending_calls and any(map(is_iterating, play.last_state.loop.tasks.values())):
        for call in play.calls.values():
            if call.target in targets:
                raise _refusal(call)


def _refusal(call: PlayedCall) -> CannotMove:
    return CannotMove(
        f"The new calls of {call.target} cannot be matched with the recorded ones, so an item could be repeated or "
        "left out, even with force. Fix the task instead, skip the failed step without migrating, or start a new run "
        "with the remaining items"
    )


def _node_of(recorded: RecordedCall) -> tuple[str, str]:
    return recorded.target, recorded.first.outcome.node_name


def _series_by_node(play: Play) -> dict[tuple[str, str], _Series]:
    calls = defaultdict(list)
    for recorded in play.script.record.calls:
        if recorded.kind in WORK:
            calls[_node_of(recorded)].append(recorded)
    assert play.script.original is not None
    redrawn = _Redrawing(play.script.original).fields()
    return {node: _Series(recorded, redrawn) for node, recorded in calls.items()}


def _fields_of(arguments: Arguments) -> Fields:
    return dict(_leaves({argument.name: json.loads(canonical(argument.value)) for argument in arguments}, ""))


def _leaves(data: object, path: str) -> Iterator[tuple[str, object]]:
    if isinstance(data, (dict, list)):
        for key, item in data.items() if isinstance(data, dict) else enumerate(data):
            yield from _leaves(item, f"{path}.{key}")
    elif data is not None:
        yield path, data


class _Series:
    """The recorded calls of one node, with the fields of their arguments that tell the items apart.

    `redrawn` has the fields that each call gets with other random values and another clock. A field that changes there
    was drawn, so it identifies no item.
    """

    def __init__(self, calls: list[RecordedCall], redrawn: dict[RecordedCall, Fields]) -> None:
        self._fields = {call: _fields_of(call.arguments or []) for call in calls}
        self._owners: dict[str, dict[object, list[RecordedCall]]] = {}
        """The calls that have each value at each path."""
        drawn = set()
        for call, fields in self._fields.items():
            for path, value in fields.items():
                self._owners.setdefault(path, {}).setdefault(value, []).append(call)
                if redrawn.get(call, fields).get(path) != value:
                    drawn.add(path)
        self._telling = [path for path in self._owners if path not in drawn and self._distinguishes(path)]
        """The paths at which the items themselves differ."""
        self._counts: dict[tuple[str, ...], Counter[tuple[object, ...]]] = {}
        """A cache: for some paths, how many recorded calls have each combination of values at these paths."""

    def _distinguishes(self, path: str) -> bool:
        """Returns whether a field tells items apart. A constant does not, nor does a counter, as from `enumerate`."""
        values = list(self._owners[path])
        count = len(self._fields)
        is_counter = len(values) == count and values in (list(range(count)), list(range(1, count + 1)))
        return not (is_counter or self._is_constant(path))

    def _is_constant(self, path: str) -> bool:
        return len(next(iter(self._owners[path].values()))) == len(self._fields)

    def _only_owner(self, path: str, value: object) -> RecordedCall | None:
        owners = self._owners.get(path, {}).get(value, [])
        return owners[0] if len(owners) == 1 else None

    def is_same_item(self, call: PlayedCall, recorded: RecordedCall) -> bool:
        """Returns whether a call with changed arguments certainly concerns the same item as its recorded counterpart.

        That is so if the changed fields were equal in all recorded calls. Otherwise the unchanged fields must single
        out the counterpart, and no changed text may belong to another recorded call.
        """
        old = self._fields[recorded]
        new = _fields_of(call.arguments)
        changed = {path for path, value in old.items() if value != new.get(path)}
        if len(self._fields) == 1:
            return not (changed and call.is_in_loop)
        if all(map(self._is_constant, changed)):
            return True
        if any(isinstance(new.get(path), str) and self._only_owner(path, new[path]) for path in changed):
            return False
        # The first distinguishing field usually names the item, so it must be unchanged. Later fields, such as an
        # amount, may be equal by chance.
        if not self._telling or self._telling[0] in changed:
            return False
        kept = tuple(path for path in self._telling if path not in changed)
        if kept not in self._counts:
            self._counts[kept] = Counter(tuple(map(fields.get, kept)) for fields in self._fields.values())
        return self._counts[kept][tuple(map(old.get, kept))] == 1

    def resembling(self, call: PlayedCall) -> Iterator[RecordedCall]:
        """Yields the recorded calls that a new call might repeat, as they share its item or a unique value with it."""
        if len(self._fields) == 1 and not call.is_in_loop:
            return
        for path, value in _fields_of(call.arguments).items():
            if path in self._telling[:1]:
                yield from self._owners[path].get(value, ())
            elif owner := self._only_owner(path, value):
                yield owner


class _Redrawing(Play):
    """A second play of the old code with other random values and another clock, to find the fields that were drawn."""

    def __init__(self, original: Play) -> None:
        super().__init__(original.script, math.inf, dict(original.backdated))
        self._withheld = set()
        self._original = original

    def fields(self) -> dict[RecordedCall, Fields]:
        """Returns the fields of the calls that the old code makes now; nothing if it has drawn no value."""
        if not any(moment.draws for moment in self._original.moments):
            return {}
        with contextlib.suppress(CannotMove, MustBackdate):  # the remaining calls then have no fields
            self.run()
        found = {call.recorded: Fields() for call in self._original.calls.values() if call.recorded}
        return found | {call.recorded: _fields_of(call.arguments) for call in self.calls.values() if call.recorded}

    def draw(self, kind: str, fresh: Number) -> Number:
        """See `Player`."""
        return fresh - _CLOCK_SHIFT_SECONDS if kind == TIME else fresh

    def find_recorded(self, calls: list[PlayedCall], original: Moment | None) -> None:
        """Gives each call the recorded call that the operation with the same number had in the first play."""
        for call in calls:
            first = self._original.calls.get(call.open.step.operation)
            if first is not None and first.open.step.node_name == call.open.step.node_name:
                call.recorded = first.recorded
