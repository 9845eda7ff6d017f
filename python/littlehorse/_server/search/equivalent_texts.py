"""Finds the texts that mean the same as a searched text: equal decimals, and other spellings of a name (07/V-20).

The index has each text as it was written, so a search looks up which of the spellings occur. A name is compared in its
folded form (see `folded`), in which "Anna" and "ANNA" are equal. Its spellings are found letter by letter, following
only the beginnings that the index has.
"""

from __future__ import annotations

from collections.abc import Iterator
from decimal import Decimal
from unicodedata import normalize

from littlehorse._server.search.run_index import TEXT_END
from littlehorse._text.folding import APOSTROPHES, folded
from littlehorse.shard.scan import View

_NAME_LENGTH_MAX = 100
"""Length of a name in characters. Each takes a few seeks in each shard."""
_ZEROS_MAX = 28
"""Number of zeros that a decimal may have after its last digit, which is the precision of Python's arithmetic."""
_TEXT = "str:"
_IRREGULAR = APOSTROPHES + "\u00df\u1e9e\u0130\u0131\u03c2\u00b5"
"""The sharp s, the Turkish i, the final sigma and the micro sign, which are not the capital of their folded form."""


def folded_name(text: str) -> str:
    """Returns a text in the form in which its spellings are equal, without outer spaces; empty if it is no name."""
    name = text.strip()
    return folded(name) if len(name) <= _NAME_LENGTH_MAX and name.isprintable() else ""


class EquivalentTexts:
    """The ways to write a number, and the ways to write a folded name."""

    def __init__(self, number: Decimal | None, name: str = "") -> None:
        self._decimals = _equivalents_of(number) if number is not None and number.is_finite() else set()
        self._name = name

    def index_texts(self, view: View, variable_prefix: bytes) -> list[str]:
        """Returns the equivalent texts that occur in the index of a variable."""
        keys = _Keys(view, variable_prefix + _TEXT.encode())
        found = [text for text in sorted(self._decimals) if keys.has_prefix(text.encode() + TEXT_END)]
        return [_TEXT + text for text in (*found, *sorted(self._names(keys, "", self._name) if self._name else ()))]

    def decimal_texts(self) -> list[str]:
        """Returns all texts of the number, whether or not they occur."""
        return [_TEXT + text for text in self._decimals]

    def _names(self, keys: _Keys, start: str, rest: str) -> Iterator[str]:
        """Yields the spellings of the name in the index that begin with `start`, after which `rest` is to come."""
        if not rest:
            yield from [start] if keys.has_prefix(start.encode() + TEXT_END) else []
            return
        for letter in sorted(_variants(rest)):
            if keys.has_prefix((start + letter).encode()):
                yield from self._names(keys, start + letter, rest[len(folded(letter)) :])


class _Keys:
    """The keys of a shard below a prefix. Lookups in ascending order share their seeks."""

    def __init__(self, view: View, prefix: bytes) -> None:
        self._view, self._prefix, self._end = view, prefix, prefix + b"\xff"
        self._sought = self._found = b""

    def has_prefix(self, rest: bytes) -> bool:
        start = self._prefix + rest
        if not self._sought <= start <= self._found:
            self._sought, self._found = start, next(self._view.scan(start, self._end), (self._end,))[0]
        return self._found.startswith(start)


def _variants(name: str) -> set[str]:
    """Returns the ways to write the first letter of a folded name."""
    cases = name[0], name[0].upper()
    letters = {*cases, *(normalize("NFD", each) for each in cases), *_IRREGULAR}
    return {each for each in letters if name.startswith(folded(each))}


def _equivalents_of(number: Decimal) -> set[str]:
    """Returns a number with each count of trailing zeros, with and without an exponent."""
    sign, digits, exponent = number.as_tuple()
    written = "".join(map(str, digits))
    kept = written.rstrip("0")
    last = int(exponent) + len(written) - len(kept) if kept else 0
    counts = range(max(last, 0) + _ZEROS_MAX + 1)
    signs = ["-" * sign] if kept else ["", "-"]
    numbers = [Decimal(f"{it}{kept or 0}{'0' * zeros}E{last - zeros}") for zeros in counts for it in signs]
    return {text for each in numbers for text in (str(each), f"{each:f}")}
