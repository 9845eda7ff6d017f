"""Finds what the versions of a workflow declare, including deleted versions whose runs are retained (07/E-5203)."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import cached_property, lru_cache

from littlehorse.model import INHERITED_VAR, LHStatus, VariableType, WfRunId, WfSpec
from littlehorse.runs.search.declared import DeclaredValue, choices_at, declared_values, primitive_type_of
from littlehorse.server.engine_port import KeyLayout
from littlehorse.server.internal.record_pb2 import RunRecord, SpecRecord
from littlehorse.server.search.run_index import Index, RunIndex, decode
from littlehorse.shard.scan import FORMAT, TimeRange

# The input of a handler thread is declared under this name in many threads and is never indexed (07/V-2.4).
RESERVED_NAME = "INPUT"
# The index has the whole value of a variable of these types (07/V-5).
INDEXED_TYPES = (VariableType.STR, VariableType.BOOL, VariableType.INT, VariableType.DOUBLE)
# Number of stored WfSpecs whose declarations are cached.
SPECS_CACHED = 512


@dataclass(frozen=True)
class Version:
    """A WfSpec as a run shard stores it."""

    uid: int
    is_deleted: bool
    wf_spec: WfSpec

    @cached_property
    def values(self) -> dict[str, DeclaredValue]:
        """The variables and fields that filters can name."""
        return declared_values(self.wf_spec)


class WorkflowVersions:
    """The versions of one workflow, as of one search."""

    def __init__(self, keys: KeyLayout, index: RunIndex, name: str, requested: WfSpec | None) -> None:
        """`requested` is the version that the search names, or else the latest; None if that has been deleted."""
        self.name = name
        self._keys = keys
        self._index = index
        self._requested = requested
        self._by_shard: dict[int, list[Version]] = {}

    def declared(self, name: str) -> DeclaredValue | None:
        """Returns a variable or field as the requested version declares it, or else the latest version that has it."""
        found = self._requested_values.get(name) or next(self._earlier_declarations(name), None)
        if found is None:
            return None
        versions = self._in_shard(self._index.shards[0])
        kinds = {version.values[name].kind for version in versions if name in version.values}
        return found if kinds <= {found.kind} else replace(found, is_kind_certain=False)

    def choices(self, value: DeclaredValue) -> set[str] | None:
        """Returns the texts that an enum or `Literal` has in any version; None if runs may have other values."""
        choices = choices_at(value.schema, value.keys)
        if not choices:
            return None
        versions = {version.uid: version for shard in self._index.shards for version in self._in_shard(shard)}
        for version in versions.values():
            if variable := version.values.get(value.variable):
                allowed = choices_at(variable.schema, value.keys)
                if allowed is None:
                    return None
                choices |= allowed
        return choices

    def searchable_names(self) -> list[str]:
        """Returns the searchable variables and fields of the requested version."""
        return [name for name, value in self._requested_values.items() if value.is_searchable]

    def searchable(self, shard: int, uid: int) -> list[DeclaredValue]:
        """Returns what is searchable in the version of a run or in the requested version."""
        own = next((version.values for version in self._in_shard(shard) if version.uid == uid), {})
        both = itertools.chain(self._requested_values.values(), own.values())
        return list({value.name: own.get(value.name, value) for value in both if value.is_searchable}.values())

    def is_indexed(self, shard: int, value: DeclaredValue, *, with_items: bool) -> bool:
        """Returns whether the index of a shard has this value of every run. `with_items` accepts indexes of lists."""
        # A run keeps a variable when it migrates to a later version without it, but loses the index entry. So
        # every version from the first one with the variable on must index it.
        versions = itertools.dropwhile(lambda version: value.variable not in version.values, self._in_shard(shard))
        return all(_is_indexed(version.values.get(value.name), with_items) for version in versions)

    @cached_property
    def _requested_values(self) -> dict[str, DeclaredValue]:
        return {} if self._requested is None else _declared_in(self._requested.SerializeToString(deterministic=True))

    def _in_shard(self, shard: int) -> list[Version]:
        """Returns the versions, the oldest first. Deleted versions name no tenant, so they may be another tenant's."""
        if shard not in self._by_shard:
            stored = map(_read_version, self._index.wf_specs(shard, self.name))
            named = (version for version in stored if version.wf_spec.id.name == self.name)
            self._by_shard[shard] = sorted(named, key=_creation_order)
        return self._by_shard[shard]

    def _earlier_declarations(self, name: str) -> Iterator[DeclaredValue]:
        versions = [version for shard in self._index.shards for version in self._in_shard(shard)]
        for version in sorted(versions, key=_creation_order, reverse=True):
            if name in version.values and (not version.is_deleted or version.uid in self._used_uids):
                yield version.values[name]

    @cached_property
    def _used_uids(self) -> set[int]:
        """The versions of the oldest and newest runs in each status, which certainly belong to this tenant."""
        uids = set()
        for shard, status, is_newest in itertools.product(self._index.shards, LHStatus.values(), (False, True)):
            prefix = self._index.prefix(Index.WF_RUN, self.name, str(status))
            found = next(self._index.entries_in(shard, [prefix], TimeRange(), None, newest_first=is_newest), None)
            record = found and self._index.run_record(shard, WfRunId.FromString(decode(found.value).id))
            if record:
                uids.add(RunRecord.FromString(self._keys.run_excerpt(record, [])).spec_uid)
        return uids


@lru_cache(maxsize=SPECS_CACHED)
def _read_version(stored: bytes) -> Version:
    record = SpecRecord.FromString(stored.removeprefix(FORMAT))
    return Version(record.uid, record.hidden, WfSpec.FromString(record.wf_spec))


@lru_cache(maxsize=SPECS_CACHED)
def _declared_in(wf_spec: bytes) -> dict[str, DeclaredValue]:
    return declared_values(WfSpec.FromString(wf_spec))


def _creation_order(version: Version) -> tuple[int, int, int]:
    wf_spec = version.wf_spec
    return wf_spec.created_at.ToMilliseconds(), wf_spec.id.major_version, wf_spec.id.revision


def _is_indexed(value: DeclaredValue | None, with_items: bool) -> bool:
    if value is None or not value.is_searchable or value.is_wrapped:
        return False
    if value.definition.access_level == INHERITED_VAR or value.variable == RESERVED_NAME:
        return False
    declared = primitive_type_of(value.definition)
    return bool(value.keys) or declared in INDEXED_TYPES or (with_items and declared == VariableType.JSON_ARR)
