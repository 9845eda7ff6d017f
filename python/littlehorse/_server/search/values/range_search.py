"""Answers a search with a range from the keys of a shard's indexes (07/E-6110).

It reads every entry of the range's variable, so it pays off only if many records would have to be read otherwise.
`wf_run_search.py` decides when that is the case.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property

from littlehorse._runs.search.declared import primitive_type_of
from littlehorse._server.search.run_index import Index, RunIndex
from littlehorse._server.search.values.conditions import Condition
from littlehorse._server.search.values.range_index import IndexedRuns, runs_within, suffixes_below
from littlehorse._server.search.values.value_index import ValueIndex
from littlehorse._server.search.values.workflow_versions import WorkflowVersions
from littlehorse.model import INHERITED_VAR, VariableType
from littlehorse.shard.scan import TIME


class RangeSearch:
    """The conditions of one search in one shard. `run_prefixes` select the runs with the wanted statuses."""

    def __init__(
        self,
        index: RunIndex,
        shard: int,
        values: ValueIndex,
        versions: WorkflowVersions,
        conditions: Sequence[Condition],
        run_prefixes: list[bytes],
    ) -> None:
        self._index = index
        self._shard = shard
        self._view = index.view(shard)
        self._values = values
        self._versions = versions
        self._run_prefixes = run_prefixes
        self.ranges = [it for it in conditions if it.bounds and (values.has_all_runs(it) or self._is_timestamp(it))]
        self._equalities = [it for it in conditions if values.covers(it)]
        self.untested = [it for it in conditions if it not in self.ranges and it not in self._equalities]
        """The conditions that need the record even of a certain run."""

    @cached_property
    def equal_runs(self) -> set[bytes] | None:
        """The runs that have the indexed values of the search; None if it asks for none."""
        found = []
        for condition in self._equalities:
            older = suffixes_below(self._view, self._values.prefixes(condition, Index.VARIABLE))
            found.append(suffixes_below(self._view, self._values.prefixes(condition)) | self._runs_of(older))
        return set.intersection(*found) if found else None

    def find(self, is_restricted: bool) -> IndexedRuns:
        """Returns the runs that may match. `is_restricted` says that `run_prefixes` exclude some of the workflow."""
        first, *others = map(self._within, self.ranges)
        if self.equal_runs is not None:
            others.append(IndexedRuns(self.equal_runs))
        if is_restricted:
            others.append(IndexedRuns(self._all_runs))
        for other in others:
            first = first.intersect(other)
        return first

    def _within(self, condition: Condition) -> IndexedRuns:
        name = condition.declared.index_name
        prefix, older_prefix = (
            self._index.prefix(kind, self._versions.name, name) for kind in (Index.RUN_VALUE, Index.VARIABLE)
        )
        if not self._values.has_all_runs(condition):
            # Runs from before machine version 22 have no entry for a TIMESTAMP, so only their records can tell.
            indexed: set[bytes] = set()
            runs = runs_within(self._view, prefix, condition.bounds, indexed)
            runs.uncertain |= self._all_runs - indexed
            return runs
        runs = runs_within(self._view, prefix, condition.bounds, None)
        older = runs_within(self._view, older_prefix, condition.bounds, None)
        runs.certain |= self._runs_of(older.certain)
        runs.uncertain |= self._runs_of(older.uncertain)
        return runs

    def _is_timestamp(self, condition: Condition) -> bool:
        """Returns whether the variable is a searchable TIMESTAMP of the run itself, with one name in all versions."""
        declared = condition.declared
        if primitive_type_of(declared.definition) != VariableType.TIMESTAMP or not declared.is_searchable:
            return False
        is_own = declared.definition.access_level != INHERITED_VAR
        return is_own and self._versions.variable_names(declared) == {declared.variable}

    @cached_property
    def _all_runs(self) -> set[bytes]:
        return suffixes_below(self._view, self._run_prefixes)

    @cached_property
    def _runs_by_id(self) -> dict[bytes, bytes]:
        return {suffix[TIME.size :]: suffix for suffix in self._all_runs}

    def _runs_of(self, variables: set[bytes]) -> set[bytes]:
        """Returns the runs of entries in `VARIABLE`, whose ids consist of a run, a thread and a name."""
        ids = (suffix[TIME.size :].split(b"/", 2) for suffix in variables)
        return {self._runs_by_id[run] for run, thread, _ in ids if thread == b"0" and run in self._runs_by_id}
