"""Holds the heap of one run, and writes and reads the changes in which the server stores it."""

from __future__ import annotations

import json
import logging
import os
import random
import zlib
from collections.abc import Sequence
from typing import Any

from littlehorse.connection.admin.workflow_activation_pb2 import StateChange
from littlehorse.durable.activation.program import Program
from littlehorse.durable.machine.loop import Loop
from littlehorse.durable.machine.scope import Fault
from littlehorse.durable.state import loading
from littlehorse.durable.state.heap import Heap, Rows
from littlehorse.worker.calling.activations import CannotExecute

STATE_VERSION = 2
"""The latest stored form of rows; 2 has added the ids of unread events. A change names the lowest that it needs, so
that older workers serve what they can read, and hand back the rest."""

STATE_BYTES_MAX = 64 << 20
"""Maximum size of the rows of a run as JSON, which is that of about 700,000 small records (03/E-1122)."""

RESULT_BYTES_MAX = 24 << 20
"""Maximum size of the compressed rows, the variables and the steps of one activation. While the server stages them,
each flush of its shard encodes them again."""

_PLAIN, _COMPRESSED = b"j", b"z"
_PLAIN_BYTES_MAX = 2 << 10
"""Size up to which rows are not compressed, which would cost more than storing them."""
_CHAIN_BYTES_MIN = 8 << 10
"""Size of the changes up to which a small state is not written whole again."""
_CHANGE_BYTES = 512
"""What a change counts beside its rows, because a worker that loads the run must fetch each one."""
_CLOCK_LEAD_MS_MAX = 1_000
"""How far that clock can be ahead of the server's. A larger difference means that a test has set the time back."""

_ids = random.Random()
"""Unlike `os.urandom`, it does not give up the interpreter's lock, which a busy worker would be slow to return."""
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_ids.seed)

_log = logging.getLogger("littlehorse.workflow")


def _stored(text: bytes) -> bytes:
    """Returns the stored form of rows. With its default sizes, zlib would clear 256 KiB for each small state."""
    if len(text) <= _PLAIN_BYTES_MAX:
        return _PLAIN + text
    bits = min(len(text).bit_length(), zlib.MAX_WBITS)
    compressor = zlib.compressobj(1, wbits=bits, memLevel=bits - 7)
    return _COMPRESSED + compressor.compress(text) + compressor.flush()


def _decoded(change: StateChange) -> tuple[dict[str, Any], Rows, int]:
    """Returns the header, the rows and the size of a change. Raises DamagedRows."""
    try:
        text = change.rows[1:]
        if change.rows[:1] == _COMPRESSED:
            text = zlib.decompressobj().decompress(text, STATE_BYTES_MAX)
        header, rows = json.loads(text)
        if header["machine"] > STATE_VERSION:
            raise CannotExecute("A worker with a newer release of littlehorse has stored this run: upgrade this one")
        if type(header["count"]) is not int or type(header["notes"]) is not dict:
            raise TypeError("its header is invalid")
        return header, {int(number): row for number, row in rows.items()}, len(text)
    except (zlib.error, ValueError, TypeError, LookupError, AttributeError, RecursionError) as error:
        raise loading.DamagedRows(f"a change cannot be read: {error}") from error


class RunState:
    """The objects of a run, as of the state `id`. `notes` are JSON data that the activations keep beside them."""

    def __init__(self, program: Program) -> None:
        self.program, self.heap, self.loop = program, Heap(program), Loop()
        self.id = b""
        self.notes: dict[str, Any] = {}
        self.reach: dict[str, set[int]] = {}
        """The rows of each variable's value, as far as they are known."""
        self.whole_bytes = self.chain_bytes = 0
        self.must_write_whole = False
        self.is_program_changed = False
        """Whether the run has changed a constant, so that the program must be loaded again."""

    @classmethod
    def load(cls, program: Program, changes: Sequence[StateChange]) -> RunState:
        """Builds a run from a whole state and its later changes. Raises DamagedRows."""
        state, decoded = cls(program), [_decoded(change) for change in changes]
        state.loop = loading.load(state.heap, loading.merge(rows for _, rows, _ in decoded))
        if type(state.loop) is not Loop:
            raise loading.DamagedRows("the first row is no loop")
        state.whole_bytes, state.chain_bytes = decoded[0][2], sum(_CHANGE_BYTES + it[2] for it in decoded[1:])
        state._adopt(changes[-1], decoded[-1][0])
        return state

    def catch_up(self, changes: Sequence[StateChange]) -> bool:
        """Applies the changes of other workers. Returns False if the run must be loaded again instead."""
        for change in changes:
            header, rows, size = _decoded(change)
            try:
                if not loading.update(self.heap, rows):
                    return False
            except Exception as error:  # a row may have been garbage when the run was loaded; loading reports damage
                _log.debug("A run is loaded again, because a change does not apply to it (%s)", type(error).__name__)
                return False
            self.chain_bytes += _CHANGE_BYTES + size
            self.reach = {name: known for name, known in self.reach.items() if known.isdisjoint(rows)}
            self._adopt(change, header)
        return True

    def _adopt(self, change: StateChange, header: dict[str, Any]) -> None:
        self.id, self.heap.count, self.notes = change.id, header["count"], header["notes"]

    def set_clock(self, now_ms: int) -> None:
        """Records the time of an early activation, which comes from the clock of its worker."""
        self.notes["clock"] = self.time_of(now_ms)

    def time_of(self, now_ms: int) -> int:
        """Returns the time of an activation. It does not go back if the clock of a worker was a little ahead."""
        latest: int = self.notes.get("clock", 0)
        return latest if 0 < latest - now_ms <= _CLOCK_LEAD_MS_MAX else now_ms

    def write(self) -> Rows:
        """Returns the rows that the activation has changed."""
        return self.heap.write_changes() if self.id else self.heap.write_all(self.loop)

    def change(self, rows: Rows) -> StateChange:
        """Returns rows as the next state, or the whole state without garbage if that is due. Raises Fault."""
        base, text = self.id, self._text(rows)
        if base and self._is_whole_due(len(text)):
            base, text, self.reach = b"", self._text(self.heap.write_all(self.loop)), {}
        if len(text) > STATE_BYTES_MAX:
            raise Fault(
                f"The variables of this run take more than {STATE_BYTES_MAX >> 20} MiB: have tasks store the data, or "
                "split the work among child workflows"
            )
        if base:
            self.chain_bytes += _CHANGE_BYTES + len(text)
        else:
            self.whole_bytes, self.chain_bytes, self.must_write_whole = len(text), 0, False
        self.id = (_ids.getrandbits(96) ^ os.getpid()).to_bytes(12)  # a fork in C does not seed it again
        return StateChange(id=self.id, base=base, rows=_stored(text))

    def _text(self, rows: Rows) -> bytes:
        version = 2 if any(len(event) > 3 for event in self.loop.unread) else 1
        return self.heap.scanner.json([{"machine": version, "count": self.heap.count, "notes": self.notes}, rows])

    def _is_whole_due(self, change_bytes: int) -> bool:
        """Returns whether the changes outweigh the state twice, or may have taken it well beyond its limit."""
        is_too_large = self.whole_bytes + self.chain_bytes + change_bytes > 1.25 * STATE_BYTES_MAX
        return self.must_write_whole or is_too_large or self.chain_bytes > max(2 * self.whole_bytes, _CHAIN_BYTES_MIN)
