"""Reads variables from the records of runs, to test conditions and to fill the rows of a list."""

from __future__ import annotations

from collections.abc import Sequence

from littlehorse._connection.admin.run_query_pb2 import RunSummary
from littlehorse._runs.search.declared import DeclaredValue
from littlehorse._runs.search.kinds import Kind
from littlehorse._server.data_services import Call, DataServices
from littlehorse._server.internal.record_pb2 import RunRecord
from littlehorse._server.search.definition_lookup import resolve
from littlehorse._server.search.run_index import RunIndex
from littlehorse._server.search.values.conditions import Condition
from littlehorse._server.search.values.contents import part_of
from littlehorse._server.search.values.locations import Location
from littlehorse._server.search.values.offsets import times_with_offsets
from littlehorse._server.search.values.workflow_versions import WorkflowVersions
from littlehorse.model import INHERITED_VAR, VariableValue, WfRunId

ENTRYPOINT_THREAD = 0


class RunValues:
    """The variables of runs as of one search. With `has_masks`, they are what a client would read."""

    def __init__(self, services: DataServices, index: RunIndex, *, has_masks: bool) -> None:
        self._keys = services.keys
        self._index = index
        self.has_masks = has_masks
        self.read_bytes = 0
        """The size of the records that have been tested."""

    def satisfy(self, shard: int, id: WfRunId, conditions: Sequence[Condition], versions: WorkflowVersions) -> bool:
        """Returns whether the variables of a run satisfy all conditions."""
        record = self._index.run_record(shard, id) if conditions else None
        self.read_bytes += len(record or b"")
        for condition in conditions:
            location = versions.common_location(shard, condition.declared)
            if location is None:
                uid = 0 if record is None else RunRecord.FromString(self._keys.run_excerpt(record, [])).spec_uid
                location = versions.location(shard, uid, condition.declared)
            variable = self.variable(shard, id, record, condition.declared, location)
            if variable is None and record is None:  # a deleted run has neither defaults nor nulls
                return False
            if not condition.holds_for(variable, location, has_masks=self.has_masks):
                return False
        return True

    def variable(
        self, shard: int, id: WfRunId, record: bytes | None, declared: DeclaredValue, location: Location
    ) -> VariableValue | None:
        """Returns a variable of a run, or of the nearest ancestor if it is inherited; None if there is none."""
        value = self._value_in(record, location.variable.names[0])
        while value is None and declared.definition.access_level == INHERITED_VAR and id.HasField("parent_wf_run_id"):
            id = id.parent_wf_run_id
            value = self._value_in(self._index.run_record(shard, id), declared.variable)
        return value

    def _value_in(self, record: bytes | None, name: str) -> VariableValue | None:
        if record is None:
            return None
        if self.has_masks:
            excerpt = RunRecord.FromString(self._keys.run_excerpt(record, [name]))
            return next((variable.value for variable in excerpt.variables), None)
        value = self._keys.variable_in(record, ENTRYPOINT_THREAD, name)
        return None if value is None else VariableValue.FromString(value)


class RunSummaries:
    """Describes runs by their status, times, key and searchable values, with masks applied (07/E-5212)."""

    def __init__(self, services: DataServices, call: Call, index: RunIndex) -> None:
        self._services = services
        self._call = call
        self._index = index
        self._values = RunValues(services, index, has_masks=True)
        self._versions: dict[str, WorkflowVersions] = {}

    def find(self, id: WfRunId) -> RunSummary | None:
        """Returns the summary of a run wherever it is; None if there is no such run."""
        return next(filter(None, (self.of_run(shard, id) for shard in self._index.shards_of(id))), None)

    def of_run(self, shard: int, id: WfRunId) -> RunSummary | None:
        """Returns the summary of a run in this shard; None if there is no such run."""
        record = self._index.run_record(shard, id)
        if record is None:
            return None
        run = RunRecord.FromString(self._services.keys.run_excerpt(record, []))
        key = "" if id.HasField("parent_wf_run_id") else run.history.key or id.id
        summary = RunSummary(wf_run=run.wf_run, key=key, given_key=run.history.given_key if key else "")
        versions = self._versions_of(run.wf_run.wf_spec_id.name)
        searchable = versions.searchable(shard, run.spec_uid)
        locations = [versions.location(shard, run.spec_uid, declared) for declared in searchable]
        excerpt = self._services.keys.run_excerpt(record, [location.variable.names[0] for location in locations])
        own = {variable.id.name: variable.value for variable in RunRecord.FromString(excerpt).variables}
        for declared, location in zip(searchable, locations, strict=True):
            variable = own.get(location.variable.names[0]) or self._values.variable(shard, id, None, declared, location)
            value = part_of(variable, location)
            kind = versions.own_declaration(shard, run.spec_uid, declared).kind
            times = None if value is None else times_with_offsets(value)
            summary.values.add(name=declared.name, value=times or value, kind=Kind.TIME if times else kind)
        summary.DiscardUnknownFields()  # type notes name classes that the reader may lack
        return summary

    def _versions_of(self, workflow: str) -> WorkflowVersions:
        if workflow not in self._versions:
            latest = resolve(self._services, self._call, workflow, None, None)
            self._versions[workflow] = WorkflowVersions(self._services.keys, self._index, workflow, latest)
        return self._versions[workflow]
