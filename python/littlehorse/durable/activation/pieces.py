"""Sends only the part of a large Variable that has changed (03/E-6104, decision 132).

A loop that collects results would take quadratic time if each step sent the whole list. Such a Variable is therefore
stored as *pieces*, which the server joins when somebody reads it. The first piece is the whole text or JSON, and each
further piece replaces one range of it. There are two ways to find that range:

* A text, a list or a dict that has only grown at its end is recognised by its objects. Only the new end is converted,
  and any worker can continue the pieces of another.
* Any other value is converted as a whole, and compared with the text that this worker has sent last.
"""

from __future__ import annotations

import gc
import hashlib
import itertools
import operator
from collections.abc import Iterable
from typing import NamedTuple

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationRequest, ActivationResult, PiecedValue
from littlehorse.durable.activation.plan import VariablePlan
from littlehorse.durable.activation.run_state import RunState, SentText
from littlehorse.durable.machine.tracking import Tracked
from littlehorse.durable.state.heaps import RunHeap
from littlehorse.model import VariableValue

VALUE_BYTES_MAX = 3_000_000
"""Size from which a variable is only described. The server accepts 3 MiB."""

PIECES_MAX = 1_000
"""Number of pieces after which the whole value is sent again, because a read has to fetch them all."""

_COMPARED_ITEMS_MAX = 1_000
"""Number of items up to which a list or a dict is copied before each activation, to see whether it only grows."""

_FIELDS: dict[type, str] = {str: "str", list: "json_arr", dict: "json_obj"}
"""The field of a VariableValue that shows each class that can grow at its end."""


class _Earlier(NamedTuple):
    """A variable at the beginning of the activation."""

    cls: type
    items: str | list[object]
    """The text, the items of a list, or the keys and values of a dict in turns."""


class _Content(NamedTuple):
    """A VariableValue that has nothing but a text or JSON."""

    field: str
    text: bytes


class _Edit(NamedTuple):
    """Replaces all but the first and the last bytes of a text."""

    kept_start: int
    text: bytes
    kept_end: int


class Pieces:
    """The Variables of a run that are stored as pieces, during one activation."""

    def __init__(self, state: RunState, request: ActivationRequest) -> None:
        self._state = state
        self._stored: dict[str, PiecedValue] = {}
        """What the server has of each of them, by the names of the locals."""
        for stored_name, stored in request.pieced.items():
            if (variable := state.program.plan.variables.get(stored_name)) is not None:
                self._stored[variable.name] = stored
        self._earlier: dict[str, _Earlier] = {}
        self._mark = int.from_bytes(hashlib.blake2b(state.id, digest_size=8).digest(), "big")
        """Identifies the pieces of this activation, because the server commits only one that continues a state."""
        self.names = set(self._stored)
        """The locals that the server will have as pieces after this activation."""

    def remember_values(self) -> None:
        """Records what the variables contain. The workflow must not have continued yet."""
        cells = self._state.cells()
        for name in self._stored.keys() & cells.keys():
            value = next(iter(gc.get_referents(cells[name])), None)
            if type(value) is str:
                self._earlier[name] = _Earlier(str, value)
            elif (type(value) is list or type(value) is dict) and len(value) <= _COMPARED_ITEMS_MAX:
                self._earlier[name] = _Earlier(type(value), list(_items_of(value)))

    def new_end(self, name: str, value: object) -> object | None:
        """Returns what was added to the end of a variable; None unless all the rest is unchanged."""
        earlier = self._earlier.get(name)
        if earlier is None or type(value) is not earlier.cls:
            return None
        items = earlier.items
        if isinstance(items, str):
            return value[len(items) :] if isinstance(value, str) and value.startswith(items) else None
        assert isinstance(value, (list, dict))
        count = len(items) if isinstance(value, list) else len(items) // 2
        if len(value) <= count or not all(map(operator.is_, items, _items_of(value))):
            return None
        if _has_changed_data(self._state.heap, items):
            return None
        return value[count:] if isinstance(value, list) else dict(itertools.islice(value.items(), count, None))

    def add_end(self, result: ActivationResult, variable: VariablePlan, cls: type, shown_end: bytes) -> bool:
        """Adds the piece for a result of `new_end`, as a serialized VariableValue. Returns whether that is possible."""
        end = _content_of(shown_end)
        if end is None or end.field != _FIELDS[cls]:
            return False
        size = self._stored[variable.name].size
        if cls is str:
            return self._add_edit(result, variable, _Edit(size, end.text, 0))
        # The closing bracket of the earlier JSON and the opening bracket of the new items become a comma.
        return self._add_edit(result, variable, _Edit(size - 1, b"," + end.text[1:], 0))

    def add_whole(self, result: ActivationResult, variable: VariablePlan, shown: bytes) -> bool:
        """Adds the piece for a whole serialized VariableValue. Returns whether it is a value that can have pieces."""
        content = _content_of(shown)
        if content is None:
            return False
        sent = self._sent_text(variable.name)
        edit = _difference(sent.text, content.text) if sent is not None and sent.field == content.field else None
        if edit is None or not self._add_edit(result, variable, edit):
            result.pieces.add(name=variable.stored_name, mark=self._mark).value.MergeFromString(shown)
            self._state.sent_texts[variable.name] = SentText(self._mark, content.field, bytearray(content.text))
        self.names.add(variable.name)
        return True

    def end(self, name: str) -> None:
        """Records that a variable gets an ordinary value."""
        self.names.discard(name)
        self._state.sent_texts.pop(name, None)

    def _sent_text(self, name: str) -> SentText | None:
        """Returns the text that the server's pieces make up; None unless this worker has sent all of them."""
        sent = self._state.sent_texts.get(name)
        stored = self._stored.get(name)
        return sent if sent is not None and stored is not None and sent.mark == stored.mark else None

    def _add_edit(self, result: ActivationResult, variable: VariablePlan, edit: _Edit) -> bool:
        """Adds a further piece, unless it is time to send the whole value again. Returns whether it did."""
        stored = self._stored[variable.name]
        size = edit.kept_start + len(edit.text) + edit.kept_end
        if stored.count >= PIECES_MAX or size >= VALUE_BYTES_MAX or stored.total_size + len(edit.text) > 2 * size:
            return False
        piece = result.pieces.add(name=variable.stored_name, position=stored.count, mark=self._mark)
        piece.kept_start = edit.kept_start
        piece.value.bytes = edit.text
        piece.kept_end = edit.kept_end
        if (sent := self._sent_text(variable.name)) is not None:
            sent.text[edit.kept_start : stored.size - edit.kept_end] = edit.text
            sent.mark = self._mark
        return True


def _items_of(value: list[object] | dict[object, object]) -> Iterable[object]:
    return value if isinstance(value, list) else itertools.chain.from_iterable(value.items())


def _has_changed_data(heap: RunHeap, items: list[object]) -> bool:
    """Returns whether the latest write of the heap has changed any data that some objects lead to."""
    pending = [item for item in items if type(item) is not str]
    seen: set[int] = set()
    while pending:
        value = pending.pop()
        if id(value) in seen or callable(value) or isinstance(value, Tracked):
            continue
        if heap.is_written(value):
            return True
        seen.add(id(value))
        pending += [part for part in heap.parts_of(value) or () if type(part) is not str]
    return False


def _content_of(shown: bytes) -> _Content | None:
    """Returns the content of a serialized VariableValue; None if it has another type, or type notes."""
    value = VariableValue.FromString(shown)
    field = value.WhichOneof("value")
    if field is None or field not in _FIELDS.values():
        return None
    text: str = getattr(value, field)
    value.ClearField(field)
    return None if value.ByteSize() else _Content(field, text.encode())


def _difference(old: bytearray, new: bytes) -> _Edit:
    """Returns the smallest edit of one range that turns a text into another."""
    kept_start = _common_length(old, new)
    kept_end = _common_length(old[kept_start:][::-1], new[kept_start:][::-1])
    return _Edit(kept_start, new[kept_start : len(new) - kept_end], kept_end)


def _common_length(first: bytearray, second: bytes) -> int:
    """Returns the number of equal bytes with which two texts begin, by bisection."""
    low = 0
    high = min(len(first), len(second))
    while low < high:
        middle = (low + high + 1) // 2
        if first[low:middle] == second[low:middle]:
            low = middle
        else:
            high = middle - 1
    return low
