"""Evaluates the variable filters of SearchWfRun (07/W-7): by an index where possible, else by the records of runs."""

from __future__ import annotations

import itertools
import json
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from functools import lru_cache

from littlehorse.definitions.searchable_fields import searchable_fields
from littlehorse.model import (
    INHERITED_VAR,
    SearchWfRunRequest,
    ThreadVarDef,
    VariableId,
    VariableMatch,
    VariableType,
    VariableValue,
    WfRunId,
    WfSpec,
)
from littlehorse.server.engine_port import KeyLayout
from littlehorse.server.internal.record_pb2 import SpecRecord
from littlehorse.server.search.equal_scalars import equal_scalars
from littlehorse.server.search.run_index import Index, RunIndex, decode
from littlehorse.server.search.spellings import Spellings
from littlehorse.shard.intersect import Source
from littlehorse.shard.scan import FORMAT, LAST_ID, FoundEntry, Position, TimeRange

ENTRYPOINT_THREAD = 0
# The input of a handler thread is declared under this name in many threads and is never indexed (07/V-2.4).
RESERVED_NAME = "INPUT"
# Variables of these types have one index entry while they have a value, and it contains the whole value (07/V-5).
INDEXED_TYPES = (VariableType.STR, VariableType.BOOL, VariableType.INT, VariableType.DOUBLE)
# Number of stored WfSpecs whose unindexed variables are cached.
SPECS_CACHED = 512


class VariableFilters:
    """The filters of one search over the WfRuns of one WfSpec.

    In a shard, a filter is indexed if in every WfSpec that a run of that name may use, including deleted ones, the
    variable of the entrypoint thread is searchable and of a type whose index entries contain the whole value: then the
    index of that value has all matching runs. A Variable of the entrypoint thread is created with its WfRun, so its
    entries are in the order of the runs' start. Only runs that started in the same millisecond have to be sorted by id.
    """

    def __init__(
        self,
        keys: KeyLayout,
        index: RunIndex,
        wf_spec: WfSpec,
        filters: list[VariableMatch],
        times: TimeRange,
        *,
        with_names: bool,
    ) -> None:
        """`with_names` as for `Spellings`."""
        self._fields = searchable_fields(wf_spec)
        self._spellings = [Spellings(wf_spec, self._index_name(it), it.value, with_names=with_names) for it in filters]
        self._keys = keys
        self._index = index
        self._name = wf_spec.id.name
        self._filters = filters
        self._times = times
        self._inherited = {
            variable.var_def.name
            for variable in entrypoint_variables(wf_spec)
            if variable.access_level == INHERITED_VAR
        }

    def indexed(self, shard: int) -> list[VariableMatch]:
        """Returns the filters whose index has exactly the matching runs of this shard."""
        indexable = [match for match in self._filters if self._texts_of(match)]
        unindexed = self._unindexed_variables(shard) if indexable else set()
        fields = self._indexed_fields(shard) if indexable and self._fields else set()
        unindexed |= self._fields.keys() - fields
        return [match for match in indexable if match.var_name not in unindexed]

    def source(self, shard: int, match: VariableMatch, *, newest_first: bool) -> Source:
        """Returns the entries of an indexed filter, at the positions of their WfRuns."""
        texts = {*self._texts_of(match), *self._spellings_of(match).index_texts(self._index, shard)}
        name = self._index_name(match)
        prefixes = [self._index.prefix(Index.VARIABLE, self._name, name, text) for text in sorted(texts)]
        ending = f"/{ENTRYPOINT_THREAD}/{self._variable(match)}".encode()

        def read_from(start: Position) -> Iterator[FoundEntry]:
            # All entries of the first millisecond are needed to sort its runs.
            first = Position(start.time_ms, LAST_ID) if newest_first else start
            entries = self._index.entries_in(shard, prefixes, self._times, first, newest_first=newest_first)
            for _, simultaneous in itertools.groupby(entries, key=lambda entry: entry.position.time_ms):
                of_runs = [
                    replace(entry, position=Position(entry.position.time_ms, entry.position.id.removesuffix(ending)))
                    for entry in simultaneous
                    if entry.position.id.endswith(ending)
                ]
                of_runs.sort(key=lambda entry: entry.position, reverse=newest_first)
                yield from (
                    entry for entry in of_runs if (entry.position <= start if newest_first else entry.position >= start)
                )

        return read_from

    def match(self, shard: int, wf_run_id: WfRunId, filters: list[VariableMatch]) -> bool:
        """Returns whether the entrypoint thread's variables have these values; inherited ones are its ancestor's
        (07/W-7)."""
        record = self._index.run_record(shard, wf_run_id) if filters else None
        for match in filters:
            name = self._variable(match)
            is_inherited = name in self._inherited
            value = self._inherited_value(shard, wf_run_id, name) if is_inherited else self._value_in(record, name)
            values = [] if value is None else [value]
            if value is not None and match.var_name in self._fields:
                values = _values_of_field(value, self._fields[match.var_name].keys)
            if not any(_is_equal(found, match.value) or self._spellings_of(match).has(found) for found in values):
                return False
        return True

    def has_masked(self, shard: int, wf_run_id: WfRunId, names: Collection[str]) -> bool:
        """Returns whether one of these variables is masked in the run, or in the ancestor that it inherits from."""
        return any(self._is_masked(shard, wf_run_id, name) for name in names)

    def _variable(self, match: VariableMatch) -> str:
        field = self._fields.get(match.var_name)
        return match.var_name if field is None else field.variable

    def _index_name(self, match: VariableMatch) -> str:
        field = self._fields.get(match.var_name)
        return match.var_name if field is None else field.index_name

    def _indexed_fields(self, shard: int) -> set[str]:
        """Returns the fields that are searchable in every version that this shard has."""
        stored = (_searchable_fields(value) for value in self._index.wf_specs(shard, self._name))
        return set(self._fields).intersection(*(names for wf_spec_name, names in stored if wf_spec_name == self._name))

    def _spellings_of(self, match: VariableMatch) -> Spellings:
        return self._spellings[self._filters.index(match)]

    def _is_masked(self, shard: int, wf_run_id: WfRunId, name: str) -> bool:
        record = self._index.run_record(shard, wf_run_id)
        if record is not None and self._keys.is_masked_in(record, ENTRYPOINT_THREAD, name):
            return True
        is_inherited = name in self._inherited and wf_run_id.HasField("parent_wf_run_id")
        return is_inherited and self._is_masked(shard, wf_run_id.parent_wf_run_id, name)

    def _inherited_value(self, shard: int, wf_run_id: WfRunId, name: str) -> VariableValue | None:
        """Returns the value in the nearest ancestor that has the variable."""
        while wf_run_id.HasField("parent_wf_run_id"):
            wf_run_id = wf_run_id.parent_wf_run_id
            value = self._value_in(self._index.run_record(shard, wf_run_id), name)
            if value is not None:
                return value
        return None

    def _value_in(self, run_record: bytes | None, name: str) -> VariableValue | None:
        value = None if run_record is None else self._keys.variable_in(run_record, ENTRYPOINT_THREAD, name)
        return None if value is None else VariableValue.FromString(value)

    def _texts_of(self, match: VariableMatch) -> list[str]:
        """Returns the texts of all equal values in the index of the run's own variables; none if it lacks them."""
        if self._variable(match) in self._inherited or match.var_name == RESERVED_NAME:
            return []
        return index_texts(self._keys, match.value)

    def _unindexed_variables(self, shard: int) -> set[str]:
        """Returns the variables that the index of this shard does not cover completely."""
        stored = (_unindexed_variables(value) for value in self._index.wf_specs(shard, self._name))
        return set().union(*(names for wf_spec_name, names in stored if wf_spec_name == self._name))


def index_texts(keys: KeyLayout, value: VariableValue) -> list[str]:
    """Returns the texts of a value and of all equal ones in the index of Variables; none for other types."""
    texts = [keys.index_value(equal.SerializeToString()) for equal in equal_scalars(value)]
    return [text for text in texts if text is not None]


def entrypoint_variables(wf_spec: WfSpec) -> list[ThreadVarDef]:
    """Returns the variables of the entrypoint thread."""
    return list(wf_spec.thread_specs[wf_spec.entrypoint_thread_name].variable_defs)


def of_its_run(found: FoundEntry) -> FoundEntry:
    """Converts the index entry of a Variable to one of its WfRun."""
    entry = decode(found.value)
    entry.id = VariableId.FromString(entry.id).wf_run_id.SerializeToString()
    return replace(found, value=FORMAT + entry.SerializeToString())


@lru_cache(maxsize=SPECS_CACHED)
def _unindexed_variables(stored: bytes) -> tuple[str, frozenset[str]]:
    """Returns the name of a stored WfSpec, and the variables of its entrypoint thread that are not fully indexed."""
    wf_spec = WfSpec.FromString(SpecRecord.FromString(stored.removeprefix(FORMAT)).wf_spec)
    unindexed = {
        variable.var_def.name
        for variable in entrypoint_variables(wf_spec)
        if variable.access_level != INHERITED_VAR and not _is_indexed(variable)
    }
    return wf_spec.id.name, frozenset(unindexed)


@lru_cache(maxsize=SPECS_CACHED)
def _searchable_fields(stored: bytes) -> tuple[str, frozenset[str]]:
    """Returns the name of a stored WfSpec, and those of its searchable fields."""
    wf_spec = WfSpec.FromString(SpecRecord.FromString(stored.removeprefix(FORMAT)).wf_spec)
    return wf_spec.id.name, frozenset(searchable_fields(wf_spec))


def compared_variables(request: SearchWfRunRequest) -> set[str]:
    """Returns the variables whose values a search compares. A filter by a field compares its variable."""
    names = {match.var_name for match in request.variable_filters}
    return {name.rsplit(".", cut)[0] for name in names for cut in range(name.count(".") + 1)}


def _values_of_field(value: VariableValue, keys: Sequence[str]) -> list[VariableValue]:
    """Returns the scalars that the index has for a field. A list stands for each of its items (07/V-5)."""
    try:
        pending = [(json.loads(value.json_obj or value.json_arr), 0)]
    except (ValueError, RecursionError):  # it is no JSON, and so has no fields
        return []
    found = []
    while pending:
        content, depth = pending.pop()
        if isinstance(content, list):
            pending += [(item, depth) for item in content]
        elif depth < len(keys):
            pending += [(content.get(keys[depth]), depth + 1)] if isinstance(content, dict) else []
        elif isinstance(content, str | bool | int | float):
            # A text equals the number or the truth value that is written like it.
            text = content if isinstance(content, str) else json.dumps(content)
            found.append(VariableValue(str=text.encode(errors="replace").decode()))
    return found


def primitive_type_of(variable: ThreadVarDef) -> int | None:
    """Returns the type of a variable, if that is a primitive one."""
    defined = variable.var_def.type_def
    return defined.primitive_type if defined.WhichOneof("defined_type") == "primitive_type" else None


def _is_indexed(variable: ThreadVarDef) -> bool:
    return variable.searchable and primitive_type_of(variable) in INDEXED_TYPES


def _is_equal(value: VariableValue, expected: VariableValue) -> bool:
    """Compares scalars by number or text (07/W-7), JSON by content, as its text may be reformatted (02/T-1)."""
    if value in equal_scalars(expected):
        return True
    case = value.WhichOneof("value")
    if case != expected.WhichOneof("value") or case not in ("json_obj", "json_arr"):
        return False
    try:
        # Compared as text, because 1, 1.0 and true are equal in Python.
        one, other = (json.dumps(json.loads(getattr(each, case)), sort_keys=True) for each in (value, expected))
    except (ValueError, RecursionError):
        return False
    return one == other
