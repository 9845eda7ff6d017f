"""Finds the runs that satisfy a condition in the two indexes of values (07/E-5201).

`RUN_VALUE` is ordered like the runs. Runs from before machine version 21 are in `VARIABLE` instead, at the creation of
their Variables. After a rerun, `continue_as_new` or a migration, that time is not the start of the run. The order of
these older runs is therefore only known once all their entries for a value have been read.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from decimal import Decimal
from functools import cached_property

from littlehorse._runs.search.kinds import Kind
from littlehorse._server.cluster.transfer.remote_views import get_many
from littlehorse._server.engine_port import KeyLayout
from littlehorse._server.internal.record_pb2 import RunRecord
from littlehorse._server.search import masked_index
from littlehorse._server.search.equivalent_texts import EquivalentTexts
from littlehorse._server.search.run_index import Index, RunIndex, decode
from littlehorse._server.search.values.conditions import Condition, SearchedValue
from littlehorse._server.search.values.contents import SCALAR_CASES
from littlehorse._server.search.values.workflow_versions import WorkflowVersions
from littlehorse._values.readers.numbers import INT_MAX
from littlehorse.model import COMPLETED, LHStatus, VariableId, VariableValue
from littlehorse.shard.scan import FoundEntry, Position, TimeRange

# Maximum number of older entries of a shard that a page sorts, in about a tenth of a second. A value with more is
# frequent, so reading the runs in their order fills a page sooner.
SORTED_MAX = 5000
# Equal values of these kinds have too many texts to look them up.
_UNINDEXED_KINDS = (Kind.TIME, Kind.TIME_OF_DAY, Kind.DURATION)
# COMPLETED is looked up first, because most older runs have completed.
_STATUSES_BY_FREQUENCY = sorted(LHStatus.values(), key=lambda status: status != COMPLETED)


class ValueIndex:
    """The indexed values of one workflow in one shard."""

    def __init__(self, keys: KeyLayout, index: RunIndex, shard: int, versions: WorkflowVersions) -> None:
        self._keys = keys
        self._index = index
        self._shard = shard
        self._versions = versions

    def covers(self, condition: Condition) -> bool:
        """Returns whether the indexes have exactly the runs that satisfy a condition."""
        if condition.bounds or not all(map(_has_index_text, condition.values)):
            return False
        # A digest does not tell whether its text is another spelling of a name.
        if any(value.name for value in condition.values) and self._has_digests(condition):
            return False
        return self.has_all_runs(condition)

    def _has_digests(self, condition: Condition) -> bool:
        components = self._versions.name, condition.declared.index_name
        prefixes = (self._index.prefix(kind, *components) for kind in (Index.RUN_VALUE, Index.VARIABLE))
        view = self._index.view(self._shard)
        return self._index_key is not None and any(masked_index.has_digests(view, prefix) for prefix in prefixes)

    @cached_property
    def _index_key(self) -> bytes | None:
        return masked_index.index_key(self._keys, self._index.view(self._shard))

    def has_all_runs(self, condition: Condition) -> bool:
        """Returns whether each run that can satisfy a condition has an entry for its value."""
        # The runs from before a variable was added have no entries, although they are read with its default.
        absent = self._versions.absent_locations(self._shard, condition.declared)
        if any(condition.holds_for(None, location, has_masks=False) for location in absent):
            return False
        return self._versions.is_indexed(self._shard, condition.declared, with_items=condition.matches_items)

    def prefixes(self, condition: Condition, kind: Index = Index.RUN_VALUE) -> list[bytes]:
        """Returns the prefixes of the entries that satisfy a covered condition."""
        components = self._versions.name, condition.declared.index_name
        of_variable = self._index.prefix(kind, *components)
        texts: set[str | None] = set()
        for value in condition.values:
            number = value.meaning if isinstance(value.meaning, Decimal) else None
            equal = [self._keys.index_value(scalar.SerializeToString()) for scalar in _equal_scalars(value)]
            view, equivalents = self._index.view(self._shard), EquivalentTexts(number, value.name)
            texts.update(equal, equivalents.index_texts(view, of_variable))
            if self._index_key is not None:
                candidates = [*filter(None, equal), *equivalents.decimal_texts()]
                texts.update(masked_index.digests_in(view, of_variable, self._index_key, candidates))
        return [self._index.prefix(kind, *components, text) for text in sorted(filter(None, texts))]

    def older_runs(self, condition: Condition) -> list[FoundEntry] | None:
        """Returns the entries in `VARIABLE` for a covered condition, with the ids of their runs; None if too many."""
        of_variable = self._index.prefix(Index.VARIABLE, self._versions.name, condition.declared.index_name)
        if next(self._index.view(self._shard).scan(of_variable, of_variable + b"\xff"), None) is None:
            return []
        entries = self._index.entries_in(self._shard, self.prefixes(condition, Index.VARIABLE), TimeRange(), None)
        first = list(itertools.islice(entries, SORTED_MAX + 1))
        if len(first) > SORTED_MAX:
            return None
        ending = f"/0/{condition.declared.variable}".encode()
        return [
            FoundEntry(self._shard, Position(found.position.time_ms, found.position.id[: -len(ending)]), found.value)
            for found in first
            if found.position.id.endswith(ending)
        ]

    def starts_of(self, older_runs: list[FoundEntry]) -> Iterator[Position]:
        """Yields the positions of these runs, in no order.

        A run is first looked up in the index of runs, at the time of its variable. Its record is read only if it has
        started at another time.
        """
        unresolved = older_runs
        for status in _STATUSES_BY_FREQUENCY:
            prefix = self._index.prefix(Index.WF_RUN, self._versions.name, str(status))
            values = get_many(self._index.view(self._shard), [prefix + run.position.suffix for run in unresolved])
            looked_up = list(zip(unresolved, values, strict=True))
            yield from (run.position for run, value in looked_up if value is not None)
            unresolved = [run for run, value in looked_up if value is None]
        for run in unresolved:
            record = self._index.run_record(self._shard, VariableId.FromString(decode(run.value).id).wf_run_id)
            if record is not None:
                wf_run = RunRecord.FromString(self._keys.run_excerpt(record, [])).wf_run
                yield Position(wf_run.start_time.ToMilliseconds(), run.position.id)


def _has_index_text(value: SearchedValue) -> bool:
    return value.kind not in _UNINDEXED_KINDS and not value.is_nan and value.value.WhichOneof("value") in SCALAR_CASES


def _equal_scalars(value: SearchedValue) -> Iterator[VariableValue]:
    """Yields the equal values that a variable may have, except for the spellings of decimals and names."""
    yield from value.scalars
    meaning = value.meaning
    if meaning is not None:
        yield VariableValue(str=str(meaning))
    if not isinstance(meaning, Decimal):
        return
    if -INT_MAX - 1 <= meaning <= INT_MAX and meaning == int(meaning):
        yield VariableValue(int=int(meaning))
    for double in (float(meaning), -float(meaning)):  # zero has two signs
        if Decimal(repr(double)) == meaning:
            yield VariableValue(double=double)
