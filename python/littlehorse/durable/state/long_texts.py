"""Stores the long texts of a change behind its rows, and a text that has grown as its new end (03/E-6103).

Escaping and compressing a document would take longer than all the rest of its activation. Its plain bytes also equal
those in the task's result, so that a report needs them only once (`serving/packed_results.py`).

`report += line` creates a new text in each step. If a new text begins with one of the latest long texts, only the rest
is stored, together with the row of that *base*.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from littlehorse.durable.format.rows import EXTENDED, TextPlace
from littlehorse.durable.state.heaps import RunHeap
from littlehorse.durable.state.parts import LONG_TEXT_MIN, Rows

_BASES_MAX = 8
"""Number of the latest long texts with which a new one is compared."""

_PLAIN_BYTES_MAX = 4 << 20
"""Size up to which the long texts of a change are stored plainly. More of them are worth compressing."""


class LongTexts:
    """The latest long texts that the rows of a run have had since its last whole state, by their row numbers."""

    def __init__(self) -> None:
        self._bases: dict[int, str] = {}

    def take_from(self, heap: RunHeap) -> tuple[list[TextPlace], bytes]:
        """Returns the places and the bytes of the latest write's long texts, which the heap then omits.

        If they are too many, nothing is returned, and the heap writes them as ordinary rows.
        """
        places: list[TextPlace] = []
        pieces: list[bytes] = []
        total_bytes = 0
        for number, text in heap.long_texts:
            base = self._base_of(text)
            known_length = len(self._bases.pop(base, ""))
            if base:
                heap.forget_text(base)  # otherwise the heap would keep every earlier version
            self._remember(number, text)
            if total_bytes <= _PLAIN_BYTES_MAX:
                pieces.append(text[known_length:].encode(errors="surrogatepass"))
                places.append((number, len(pieces[-1]), base))
                total_bytes += len(pieces[-1])
        if total_bytes > _PLAIN_BYTES_MAX:
            return [], b""
        heap.omit_long_texts()
        return places, b"".join(pieces)

    def find_in(self, heap: RunHeap) -> None:
        """Takes the bases from a heap that has just been loaded."""
        for number, value in sorted(heap.objects().items()):
            if type(value) is str and len(value) >= LONG_TEXT_MIN:
                self._remember(number, value)

    def complete(self, rows: Rows, places: Iterable[TextPlace], heap: RunHeap) -> None:
        """Makes whole texts of the extended ones in another worker's change. Raises KeyError for an unknown base."""
        for number, _, base in places:
            if base:
                rows[number] = ["str", self._bases.pop(base) + rows[number][2]]
                heap.forget_text(base)
            self._remember(number, rows[number][1])

    def _base_of(self, text: str) -> int:
        """Returns the row of a recent text with which this text begins; 0 if there is none."""
        return next((number for number, base in reversed(self._bases.items()) if text.startswith(base)), 0)

    def _remember(self, number: int, text: str) -> None:
        self._bases[number] = text
        if len(self._bases) > _BASES_MAX:
            del self._bases[next(iter(self._bases))]


def rows_of_texts(places: Sequence[TextPlace], data: bytes) -> Rows:
    """Returns the rows of the texts behind a change. Raises ValueError and TypeError if they are damaged."""
    rows: Rows = {}
    start = 0
    for number, length, base in places:
        text = data[start : start + length].decode(errors="surrogatepass")
        rows[number] = [EXTENDED, base, text] if base else ["str", text]
        start += length
    if start != len(data):
        raise ValueError("its long texts are incomplete")
    return rows
