"""Holds the heap of one run, and writes and reads the changes in which the server stores it.

Each activation stores a *change*: the rows that differ from the previous state, with the id of that state as its base.
When the chain of changes outweighs the state, the worker writes the state whole, which also drops garbage.

The *heap* holds the run's objects with their rows. *Aliases* are objects that the run shares with its worker's globals
(`state/aliases.py`), and *settings* are the constants that the run has taken from a worker's environment.
"""

from __future__ import annotations

import json
import logging
import random
import threading
import zlib
from collections.abc import Sequence
from dataclasses import dataclass
from types import CellType, FunctionType
from typing import NamedTuple, cast

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationResult, StateChange
from littlehorse._values.notes.records import add_missing_defaults
from littlehorse.durable.activation.plan import VariablePlan
from littlehorse.durable.activation.program import Program
from littlehorse.durable.format.notes import Notes
from littlehorse.durable.format.rows import Header, Settings, TextPlace
from littlehorse.durable.machine.loop import Loop
from littlehorse.durable.machine.scope import Fault, scope
from littlehorse.durable.machine.tracking import mark_changed, reads
from littlehorse.durable.policies import renew_strategies
from littlehorse.durable.state.aliases import RECORDS, Aliases, GlobalsByRow
from littlehorse.durable.state.heaps import new_heap
from littlehorse.durable.state.loading import DamagedRows, merge, reading_rows
from littlehorse.durable.state.long_texts import LongTexts, rows_of_texts
from littlehorse.durable.state.parts import Rows
from littlehorse.worker.calling.activations import CannotExecute

STATE_VERSION = 4
"""The latest version of the stored rows. Version 2 has added the ids of unread events, version 3 the settings, and
version 4 the long texts. A change names the lowest version that it needs, so that older workers serve the runs they can
read, and hand back the others."""

STATE_BYTES_MAX = 64 << 20
"""Maximum size of the rows of a run as JSON, which is that of about 700,000 small records (03/E-1122)."""

RESULT_BYTES_MAX = 24 << 20
"""Maximum size of the compressed rows, the variables and the steps of one activation. While the server stages them,
each flush of its shard encodes them again."""

RELOADED_ROWS_MAX = 1_000
"""Number of rows up to which a run can be loaded for each activation. Beyond it, that would take quadratic time."""

_PLAIN = b"j"
"""The first byte of a change whose rows are plain JSON. `_COMPRESSED` marks JSON that is compressed with zlib."""
_COMPRESSED = b"z"
_PLAIN_BYTES_MAX = 6 << 10
"""Size up to which rows are not compressed, which would cost more than storing them."""
_WINDOW_BITS_MIN = 9
"""The smallest window that zlib supports."""
_CHAIN_BYTES_MIN = 8 << 10
"""Size of the changes up to which a small state is not written whole again."""
_CHANGE_BYTES = 512
"""Size that is added for each change when a chain is measured, because loading must fetch every change separately."""
_CLOCK_LEAD_MS_MAX = 1_000
"""How far a worker's clock can be ahead of the server's. A larger difference means a test has set the time back."""

_log = logging.getLogger("littlehorse.workflow")


class _StateIds(threading.local):
    """Draws the ids of states. Unlike `os.urandom`, that does not give up the interpreter's lock.

    The threads of activations do not survive a fork, so no two processes continue the same sequence.
    """

    def __init__(self) -> None:
        self.random_bits = random.Random().getrandbits


_ids = _StateIds()


class _DecodedChange(NamedTuple):
    id: bytes
    row_count: int
    """The highest row number so far."""
    notes: Notes
    rows: Rows
    size: int
    settings: Settings
    globals: GlobalsByRow
    texts: Sequence[TextPlace]


def _compressed(text: bytes) -> bytes:
    """Compresses with a window that fits the text. With its defaults, zlib would clear 256 KiB for each small state."""
    bits = min(max(len(text).bit_length(), _WINDOW_BITS_MIN), zlib.MAX_WBITS)
    compressor = zlib.compressobj(1, wbits=bits, memLevel=bits - 7)
    return compressor.compress(text) + compressor.flush()


def _decoded(change: StateChange) -> _DecodedChange:
    """Parses a stored change. Raises DamagedRows, and CannotExecute for the rows of a later release."""
    try:
        stored = change.rows
        text = stored[1:]
        behind = b""
        if stored[:1] == _COMPRESSED:
            decompressor = zlib.decompressobj()
            text = decompressor.decompress(text, STATE_BYTES_MAX)
            behind = decompressor.unused_data
        header: Header
        header, rows = json.loads(text)
        if header["machine"] > STATE_VERSION:
            raise CannotExecute("A worker with a newer release of littlehorse has stored this run: upgrade this one")
        if (type(header["count"]), type(header["notes"])) != (int, dict):
            raise TypeError("its header is invalid")
        by_number = dict(zip(map(int, rows), rows.values(), strict=True))
        if texts := header.get("texts", ()):
            by_number |= rows_of_texts(texts, behind)
        return _DecodedChange(
            change.id,
            header["count"],
            header["notes"],
            by_number,
            len(text) + len(behind),
            header.get("settings", {}),
            header.get("globals", {}),
            texts,
        )
    except (zlib.error, ValueError, TypeError, LookupError, AttributeError, RecursionError) as error:
        raise DamagedRows(f"a change cannot be read: {error}") from error


def content_after(base: Rows, change: StateChange) -> tuple[tuple[int, Notes, Settings], Rows]:
    """Returns the header and the rows of the state after a change. The rows of its base stay as they are."""
    decoded = _decoded(change)
    copies = {number: base[number][:] for number in decoded.rows.keys() & base.keys()}
    return (decoded.row_count, decoded.notes, decoded.settings), merge([base | copies, decoded.rows])


@dataclass(slots=True)
class SentText:
    """The text or JSON that the pieces of a Variable make up (`pieces.py`)."""

    mark: int
    """The mark of its latest piece."""
    field: str
    """The field of a VariableValue that has the text."""
    text: bytearray


class RunState:
    """The objects of a run, as of the state `id`. `notes` are JSON data that the activations keep beside them."""

    def __init__(self, program: Program) -> None:
        self.program = program
        self.heap = new_heap(program)
        self.loop = Loop()
        self.id = b""
        """The id of the latest change; empty for a run that has no stored state yet."""
        self.notes: Notes = {}
        self.whole_bytes = 0
        """Size of the latest whole state."""
        self.chain_bytes = 0
        """Size of the changes since then."""
        self.must_write_whole = False
        self._long_texts: LongTexts | None = None
        """None as long as the run has had no long text."""
        self.aliases: Aliases | None = None
        """None as long as the run shares no object with its worker."""
        self.may_differ_from_rows = False
        """Whether the run may share objects with its worker that would become copies if it were loaded from its
        rows."""
        self.joined_id: bytes | None = None
        """The id of the latest state whose open operations this worker has declared as one join."""
        self.sent_texts: dict[str, SentText] = {}
        """What this worker has sent of the variables that are stored as pieces, by the names of the locals."""
        self._cells: dict[str, CellType] = {}
        self._step_of_cells: FunctionType | None = None
        self.shown_variables: tuple[tuple[VariablePlan, ...], tuple[CellType, ...]] | None = None
        """The result of `find_shown_variables`, once the workflow function has been called."""

    @classmethod
    def load(cls, program: Program, changes: Sequence[StateChange]) -> RunState:
        """Builds a run from a whole state and its later changes. Raises DamagedRows."""
        scope.has_loaded = True
        decoded = [_decoded(change) for change in changes]
        if decoded[-1].settings or program.settings:
            program = program.with_settings(decoded[-1].settings)
        state = cls(program)
        with reading_rows():
            chain = [change.rows for change in decoded]
            # A long text of the whole state may continue another one, so that state is then merged like a change.
            rows = merge([{}, *chain] if decoded[0].texts else chain)
            if decoded[-1].globals or (RECORDS.by_state and any(change.id in RECORDS.by_state for change in decoded)):
                state_ids = [change.id for change in decoded]
                state.loop = cast(Loop, state._needed_aliases().load(rows, state_ids, decoded[-1].globals))
            else:
                state.loop = state.heap.load(rows)
            state._adopt(decoded[-1])
            if any(change.texts for change in decoded):
                state._needed_long_texts().find_in(state.heap)
            renew_strategies(program.packages, state.heap.objects)
            if program.changing_records:
                state._add_new_fields()
        if type(state.loop) is not Loop:
            raise DamagedRows("the first row is no loop")
        state.whole_bytes = decoded[0].size
        state.chain_bytes = sum(_CHANGE_BYTES + change.size for change in decoded[1:])
        return state

    def catch_up(self, changes: Sequence[StateChange]) -> bool:
        """Applies the changes of other workers. Returns False if the run must be loaded again instead."""
        scope.has_loaded = True
        for change in map(_decoded, changes):
            try:
                changes_aliases = self.aliases is not None and not change.rows.keys().isdisjoint(self.aliases.by_row)
                if change.texts:
                    self._needed_long_texts().complete(change.rows, change.texts, self.heap)
                if changes_aliases or not self.heap.update(change.rows):
                    return False
                self._adopt(change)
                if change.id == changes[-1].id:
                    renew_strategies(self.program.packages, self.heap.objects)
                    if (self.aliases or change.globals) and not self._needed_aliases().catch_up(change.globals):
                        return False
            except Exception as error:  # a row may have been garbage when the run was loaded; loading reports damage
                _log.debug("A run is loaded again, because a change does not apply to it (%s)", type(error).__name__)
                return False
            self.chain_bytes += _CHANGE_BYTES + change.size
        if changes and self.program.changing_records:
            self._add_new_fields()
        return True

    def _needed_aliases(self) -> Aliases:
        if self.aliases is None:
            self.aliases = Aliases(self.program, self.heap)
        return self.aliases

    def _needed_long_texts(self) -> LongTexts:
        if self._long_texts is None:
            self._long_texts = LongTexts()
        return self._long_texts

    def find_aliases(self, worker_objects: Sequence[object], is_complete: bool) -> None:
        """Records which of the worker's objects have rows after a write: see `state/aliases.py`.

        `is_complete` is False if the search for `worker_objects` has stopped early, so that there may be more.
        """
        constants = [constant.value for constant in list(self.program.constants.received.values())]
        shared = [*worker_objects, *(value for value in constants if self.heap.parts_of(value) is not None)]
        if shared or self.aliases is not None:
            is_complete &= self._needed_aliases().update(shared)
        self.may_differ_from_rows = not is_complete

    def _add_new_fields(self) -> None:
        """Gives records the defaults of the fields that an upgrade of their library has added (03/E-2221)."""
        classes = self.program.changing_records
        for value in self.heap.objects().values():
            if type(value) in classes:
                add_missing_defaults(value)

    def _adopt(self, change: _DecodedChange) -> None:
        self.id = change.id
        self.heap.count = change.row_count
        self.notes = change.notes

    def cells(self) -> dict[str, CellType]:
        """Returns the locals of the workflow function; none before its call. The caller must not change the dict."""
        if (frame := self.loop.frame) is None:
            return {}
        if frame.step is not self._step_of_cells:
            self._step_of_cells = frame.step
            self._cells = frame.cells()
        return self._cells

    def find_shown_variables(self) -> tuple[tuple[VariablePlan, ...], tuple[CellType, ...]]:
        """Returns the locals that people see, and their cells."""
        if not (cells := self.cells()):
            return (), ()
        variables = tuple([variable for variable in self.program.plan.variables.values() if variable.name in cells])
        self.shown_variables = variables, tuple([cells[variable.name] for variable in variables])
        return self.shown_variables

    def time_of(self, now_ms: int) -> int:
        """Returns the time of an activation. It does not go back if the clock of a worker was a little ahead."""
        latest: int = self.notes.get("clock", 0)
        return latest if 0 < latest - now_ms <= _CLOCK_LEAD_MS_MAX else now_ms

    def write(self) -> None:
        """Has the heap write the rows that the activation has changed."""
        if self.aliases is not None:  # any code of the worker may have changed them
            for value in self.aliases.by_row.values():
                mark_changed(value)
        if self.id:
            self.heap.write_changes(reads())
        else:
            self.heap.write_all(self.loop)

    def add_change(self, result: ActivationResult, accepts_long_texts: bool = False) -> None:
        """Adds the rows of the latest write to a result as its change, and gives the state a new id. Raises Fault.

        If the chain of changes has grown too long, the whole state is written instead, without its garbage.
        `accepts_long_texts` says whether the server can search the texts behind the rows when it erases a person.
        """
        # An empty `base` marks a whole state, which needs no earlier change.
        base = self.id
        # The key "machine" holds the lowest `STATE_VERSION` that can read this change.
        header = {"machine": self._version() if self.loop.unread else 1, "count": self.heap.count, "notes": self.notes}
        if self.program.settings:
            header |= {"machine": 3, "settings": self.program.settings}
        aliases = self.aliases
        if aliases is not None:
            header["globals"] = aliases.globals_by_row()
        rows, size = self._encode(header, accepts_long_texts)
        is_small = self.chain_bytes <= _CHAIN_BYTES_MIN and size + self.whole_bytes <= STATE_BYTES_MAX
        if base and (self.must_write_whole or (not is_small and self._is_whole_due(size))):
            base = b""
            self._long_texts = None
            self.heap.write_all(self.loop)
            if aliases is not None:
                aliases.renumber()
                header["globals"] = aliases.globals_by_row()
            rows, size = self._encode(header | {"count": self.heap.count}, accepts_long_texts)
        if size > STATE_BYTES_MAX:
            raise Fault(
                f"The variables of this run take more than {STATE_BYTES_MAX >> 20} MiB: keep large data in files, or "
                "split the work among child workflows"
            )
        if base:
            self.chain_bytes += _CHANGE_BYTES + size
        else:
            self.whole_bytes = size
            self.chain_bytes = 0
            self.must_write_whole = False
        self.id = _ids.random_bits(96).to_bytes(12)
        if aliases is not None:
            aliases.record(self.id, self.whole_bytes + self.chain_bytes)
        change = result.change
        change.id = self.id
        change.base = base
        change.rows = rows

    def _encode(self, header: dict[str, object], accepts_long_texts: bool) -> tuple[bytes, int]:
        """Returns the stored form of the latest write, and its size without compression."""
        if accepts_long_texts and self.heap.long_texts:
            places, behind = self._needed_long_texts().take_from(self.heap)
            if places:
                text = self.heap.encode(header | {"machine": 4, "texts": places})
                return b"".join((_COMPRESSED, _compressed(text), behind)), len(text) + len(behind)
        text = self.heap.encode(header)
        return _PLAIN + text if len(text) <= _PLAIN_BYTES_MAX else _COMPRESSED + _compressed(text), len(text)

    def _version(self) -> int:
        """Returns the `STATE_VERSION` that the unread events need: 2 if any of them has an id as its fourth item."""
        return 2 if any(len(event) > 3 for event in self.loop.unread) else 1

    def _is_whole_due(self, change_bytes: int) -> bool:
        """Returns whether the changes outweigh the state twice, or may have taken it well beyond its limit.

        A few changes of the present size are no reason: they are probably most of the state.
        """
        is_too_large = self.whole_bytes + self.chain_bytes + change_bytes > 1.25 * STATE_BYTES_MAX
        return is_too_large or self.chain_bytes > max(2 * self.whole_bytes, 3 * change_bytes, _CHAIN_BYTES_MIN)
