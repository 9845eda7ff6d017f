"""Finds what the versions of a workflow declare, including deleted versions whose runs are retained (07/E-5203)."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import cached_property, lru_cache

from littlehorse._runs.search.declared import DeclaredValue, choices_at, declared_values, primitive_type_of
from littlehorse._server.engine_port import KeyLayout
from littlehorse._server.internal.record_pb2 import RunRecord, SpecRecord
from littlehorse._server.search.run_index import Index, RunIndex, decode
from littlehorse._server.search.values.locations import Location, has_alias, locate, own_location
from littlehorse.model import INHERITED_VAR, LHStatus, VariableType, WfRunId, WfSpec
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
        self._located: dict[tuple[int, int], tuple[DeclaredValue, dict[int, Location]]] = {}
        self._common_locations: dict[tuple[int, int], Location | None] = {}

    def declared(self, name: str) -> DeclaredValue | None:
        """Returns a variable or field as the requested version declares it, or else the latest version that has it."""
        found = self._requested_values.get(name) or next(self._earlier_declarations(name), None)
        found = found or next((it for it in self._requested_values.values() if has_alias(it, name)), None)
        if found is None:
            return None
        shard = self._index.shards[0]
        kinds = {self.own_declaration(shard, version.uid, found).kind for version in self._in_shard(shard)}
        return found if kinds <= {found.kind} else replace(found, is_kind_certain=False)

    def choices(self, value: DeclaredValue) -> set[str] | None:
        """Returns the texts that an enum or `Literal` has in any version; None if runs may have other values."""
        choices = choices_at(value.schema, value.keys)
        if not choices:
            return None
        versions = {version.uid: (shard, version) for shard in self._index.shards for version in self._in_shard(shard)}
        for shard, version in versions.values():
            location = self.location(shard, version.uid, value)
            if location.own_name is not None:
                variable = version.values[location.variable.names[0]]
                allowed = choices_at(variable.schema, [step.names[0] for step in location.fields])
                if allowed is None:
                    return None
                choices |= allowed
        return choices

    def searchable_names(self) -> list[str]:
        """Returns the searchable variables and fields of the requested version."""
        return [name for name, value in self._requested_values.items() if value.is_searchable]

    def searchable(self, shard: int, uid: int) -> list[DeclaredValue]:
        """Returns what is searchable in the requested version or in the version of a run."""
        own = self._values_of(shard, uid)
        found = {name: value for name, value in self._requested_values.items() if value.is_searchable}
        return [*found.values(), *(value for name, value in own.items() if value.is_searchable and name not in found)]

    def own_declaration(self, shard: int, uid: int, value: DeclaredValue) -> DeclaredValue:
        """Returns a value as the version of a run declares it, which may be with another type."""
        return self._values_of(shard, uid).get(self.location(shard, uid, value).own_name or "", value)

    def location(self, shard: int, uid: int, value: DeclaredValue) -> Location:
        """Returns where the runs of a version have a value."""
        return self._locations(shard, value).get(uid) or own_location(value)

    def common_location(self, shard: int, value: DeclaredValue) -> Location | None:
        """Returns the location of a value if it is the same in all versions, as it usually is."""
        key = shard, id(value)
        if key not in self._common_locations:
            first, *others = self._locations(shard, value).values() or [own_location(value)]
            self._common_locations[key] = first if all(other == first for other in others) else None
        return self._common_locations[key]

    def is_indexed(self, shard: int, value: DeclaredValue, *, with_items: bool) -> bool:
        """Returns whether the index of a shard has this value of every run that has its variable.

        `with_items` accepts indexes of lists. A renamed value is not indexed: an older parent or continuation passes
        it under its former name even to a run of the latest version, and no entry has that name.
        """
        locations = self._locations(shard, value)
        # A run keeps a variable when it migrates to a later version without it, but loses the index entry. So
        # every version from the first one with the variable on must index it.
        versions = itertools.dropwhile(lambda version: _lacks_variable(version, locations), self._in_shard(shard))
        return all(
            locations[version.uid].own_name == value.name and _is_indexed(version.values.get(value.name), with_items)
            for version in versions
        )

    def variable_names(self, value: DeclaredValue) -> set[str]:
        """Returns the names that the variable of a value has in all versions."""
        locations = (location for shard in self._index.shards for location in self._locations(shard, value).values())
        return {value.variable, *(location.variable.names[0] for location in locations)}

    def absent_locations(self, shard: int, value: DeclaredValue) -> list[Location]:
        """Returns the locations of a value in the versions that lack its variable."""
        locations = self._locations(shard, value)
        return [locations[version.uid] for version in self._in_shard(shard) if _lacks_variable(version, locations)]

    def _values_of(self, shard: int, uid: int) -> dict[str, DeclaredValue]:
        return next((version.values for version in self._in_shard(shard) if version.uid == uid), {})

    def _locations(self, shard: int, value: DeclaredValue) -> dict[int, Location]:
        """Returns the location of a value by the `uid` of each version."""
        key = shard, id(value)
        if key not in self._located:
            locations = {}
            later: dict[str, DeclaredValue] = {}
            for version in reversed(self._in_shard(shard)):
                location = locations[version.uid] = locate(value, version.values, reversed(later.values()))
                if location.own_name is not None and not version.is_deleted:
                    keys = tuple(step.names[0] for step in location.fields)
                    later[location.own_name] = replace(version.values[location.variable.names[0]], keys=keys)
            # The versions after the last one that declares the value have removed it, and get no default for it.
            removed = list(itertools.takewhile(lambda uid: locations[uid].own_name is None, locations))
            if len(removed) < len(locations):
                locations |= {uid: locations[uid].after_removal() for uid in removed}
            self._located[key] = value, locations  # the value is kept, so that no other one gets its id
        return self._located[key][1]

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


def _lacks_variable(version: Version, locations: dict[int, Location]) -> bool:
    return locations[version.uid].variable.names[0] not in version.values


def _is_indexed(value: DeclaredValue | None, with_items: bool) -> bool:
    if value is None or not value.is_searchable or value.is_wrapped:
        return False
    if value.definition.access_level == INHERITED_VAR or value.variable == RESERVED_NAME:
        return False
    declared = primitive_type_of(value.definition)
    return bool(value.keys) or declared in INDEXED_TYPES or (with_items and declared == VariableType.JSON_ARR)
