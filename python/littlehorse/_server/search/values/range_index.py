"""Finds the runs whose value is within a range by reading the keys of the value index, and no records (07/E-6110).

The index has values as texts, which are not in the order of numbers or times. So all entries of the variable are read,
but each takes a thirtieth of the time of a record. A run is identified by the *suffix* of its keys: its start and id.
"""

from __future__ import annotations

import math
import operator
import time
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from decimal import Decimal

from littlehorse._runs.search.kinds import NUMBERS, comparable, compare
from littlehorse._server.search.masked_index import DIGEST
from littlehorse._server.search.run_index import TEXT_END
from littlehorse._server.search.values.conditions import Bound
from littlehorse.shard.scan import View

_KEYS_PER_SLICE = 256
"""Number of keys after which the global lock is released. The shards need that lock to read and flush their stores."""

_DOUBLE_TOLERANCE = 1e-12
"""Relative distance from a bound within which a double in the index may be on the other side than in its record. The
index has the numbers in JSON as the server's parser has rounded them."""

_ZONES_APART_MAX = timedelta(hours=48)
_EXACT_DOUBLE_MAX = 2**53
_DIGEST = DIGEST.encode()
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


@dataclass(slots=True)
class IndexedRuns:
    """The runs that may satisfy some conditions, by their suffixes."""

    certain: set[bytes] = field(default_factory=set)
    uncertain: set[bytes] = field(default_factory=set)
    """The runs whose records must be read."""

    def intersect(self, other: IndexedRuns) -> IndexedRuns:
        """Returns the runs that may satisfy the conditions of both."""
        certain = self.certain & other.certain
        uncertain = self.uncertain & (other.certain | other.uncertain) if self.uncertain else set()
        return IndexedRuns(certain, (uncertain | (self.certain & other.uncertain)) - certain)


def suffixes_below(view: View, prefixes: Iterable[bytes]) -> set[bytes]:
    """Returns the runs that have an entry under any of these prefixes."""
    return {key[len(prefix) :] for prefix in prefixes for key in _keys_below(view, prefix)}


def runs_within(view: View, prefix: bytes, bounds: Sequence[Bound], indexed: set[bytes] | None) -> IndexedRuns:
    """Returns the runs with a value within all bounds. `prefix` is that of the variable, without a value.

    If `indexed` is given, every run with an entry is added to it, whatever its value.
    """
    runs = IndexedRuns()
    judge = _Judge(bounds, runs)
    start = len(prefix)
    previous_text = b""
    verdict = None
    for key in _keys_below(view, prefix):
        text, _, suffix = key[start:].partition(TEXT_END)
        if text != previous_text:
            previous_text = text
            verdict = judge.set_for(text)
        if verdict is not None:
            verdict.add(suffix)
        if indexed is not None:
            indexed.add(suffix)
    runs.uncertain -= runs.certain  # another item of its list is certain
    return runs


class _Judge:
    """Compares the texts in the index with the bounds of a range."""

    def __init__(self, bounds: Sequence[Bound], runs: IndexedRuns) -> None:
        self._bounds = bounds
        self._runs = runs
        self._is_numeric = all(bound.kind in NUMBERS for bound in bounds)
        limits = [(float(bound.limit), bound.comparison) for bound in bounds if isinstance(bound.limit, Decimal)]
        self._lowest = max((it for it, test in limits if test in (operator.ge, operator.gt)), default=-math.inf)
        self._highest = min((it for it, test in limits if test in (operator.le, operator.lt)), default=math.inf)

    def set_for(self, indexed_text: bytes) -> set[bytes] | None:
        """Returns the set to which the runs with this value belong; None if they do not match."""
        kind, _, text = indexed_text.partition(b":")
        if kind == _DIGEST:
            return self._runs.uncertain
        if self._is_numeric:
            # Rounding keeps the order, so a float decides unless it equals a bound. It is quicker than a Decimal.
            try:
                number = float(text)
            except ValueError:
                return None
            if kind == b"double" and self._may_be_rounded(number):
                return self._runs.uncertain
            if number < self._lowest or number > self._highest:
                return None
            if self._lowest < number < self._highest and len(text) < 100 and text.replace(b".", b"", 1).isdigit():
                return self._runs.certain
        content = _content_of(kind, text)
        if isinstance(content, datetime) and text.endswith(b" 1") and self._is_near_a_bound(content):
            return self._runs.uncertain
        for bound in self._bounds:
            meaning = comparable(content, bound.kind)
            if meaning is None or not compare(meaning, bound.comparison, bound.limit):
                return None
        return self._runs.certain

    def _is_near_a_bound(self, instant: datetime) -> bool:
        """Returns whether the result would depend on the zone, which a time with type notes may lack (07/E-5202)."""
        limits = (bound.limit for bound in self._bounds if isinstance(bound.limit, datetime))
        return any(abs(instant - limit) <= _ZONES_APART_MAX for limit in limits)

    def _may_be_rounded(self, number: float) -> bool:
        if number.is_integer() and abs(number) < _EXACT_DOUBLE_MAX:
            return False
        return any(math.isclose(number, limit, rel_tol=_DOUBLE_TOLERANCE) for limit in (self._lowest, self._highest))


def _content_of(kind: bytes, text: bytes) -> object:
    """Returns the value of an entry as `scalar_in` returns it for the record. See `scalar_text` in `index.rs`."""
    match kind:
        case b"str":
            return text.replace(b"\0\xff", b"\0").decode()
        case b"int":
            return int(text)
        case b"double":
            return float(text)
        case b"time":
            seconds, nanos, _ = map(int, text.split())
            try:
                return _EPOCH + timedelta(seconds=seconds, microseconds=nanos // 1000)
            except OverflowError:  # it is outside the calendar, and so within no range
                return None
    return None


def _keys_below(view: View, prefix: bytes) -> Iterator[bytes]:
    # Times have eight bytes, and neither an id nor a value begins with the byte 0xFF.
    for number, (key, _) in enumerate(view.scan(prefix, prefix + b"\xff" * 9), 1):
        if number % _KEYS_PER_SLICE == 0:
            time.sleep(0)
        yield key
