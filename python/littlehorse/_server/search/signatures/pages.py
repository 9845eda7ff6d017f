"""Goes through the signatures of a selection in three stages (06/E-5772, E-6523).

The index of signatures has all that were given or kept from machine version 22 on. The first two stages find the older
ones without it. They read nothing for a period or a run that begins after the upgrade.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from enum import IntEnum

from littlehorse._connection.admin.admin_pb2 import FoundSignature, WfRunHistory
from littlehorse._definitions.spec_extensions import may_continue_as_new
from littlehorse._server.data_services import DataServices
from littlehorse._server.internal.record_pb2 import SpecRecord
from littlehorse._server.search.inbox.rows import TaskReader
from littlehorse._server.search.run_index import TEXT_END, Index, read
from littlehorse._server.search.signatures import records
from littlehorse._server.search.signatures.reading import SignatureReader
from littlehorse._server.storage.stored_state import read_applied
from littlehorse.model import DONE, UserTaskRunId, WfRun, WfRunId, WfSpec
from littlehorse.shard.scan import (
    FORMAT,
    FoundEntry,
    InvalidPage,
    Position,
    TimeRange,
    View,
    decode_position,
    encode_position,
)

_INDEXED_FROM_VERSION = 22
"""`LASTING_SIGNATURES` in rust/lh_machine/src/version/signatures.rs."""


class Stage(IntEnum):
    """What is being read. A bookmark begins with this number."""

    RENEWED_RUNS = 1
    """Runs that have continued as new under 0.4.0, which kept only who had signed."""
    ANSWERED_FORMS = 2
    """All forms that had opened by the upgrade."""
    INDEX = 3


@dataclass(frozen=True, slots=True)
class Candidate:
    """An index entry that may lead to signatures."""

    stage: Stage
    entry: FoundEntry

    @property
    def bookmark(self) -> bytes:
        """The bookmark of a page that begins here."""
        return bytes([self.stage]) + encode_position(self.entry.position)


class SignatureSearch:
    """The signatures of a period, in all runs or in one run and its descendants."""

    def __init__(self, services: DataServices, tasks: TaskReader, run: WfRunId | None, period: TimeRange) -> None:
        self._index = tasks.index
        self._reader = SignatureReader(services, tasks)
        self._run = run
        self._period = period
        self._unindexed_until_ms = max(map(_unindexed_until_ms, tasks.views.values()), default=0)

    def candidates(self, bookmark: bytes) -> Iterator[Candidate]:
        """Yields the candidates from a bookmark on. Raises InvalidPage."""
        first, start = _parse(bookmark)
        for stage in Stage:
            if stage >= first:
                entries = self._entries(stage, start if stage == first else None)
                yield from (Candidate(stage, entry) for entry in entries)

    def read(self, candidate: Candidate) -> FoundSignature | None:
        """Returns what a candidate has for the selection."""
        entry = candidate.entry
        if not records.is_in_run(entry, self._run):
            return None
        if candidate.stage == Stage.INDEX:
            return self._reader.at(entry.shard, records.location_of(entry))
        if candidate.stage == Stage.RENEWED_RUNS:
            return self._left_signers(entry)
        node = self._reader.form(entry.shard, UserTaskRunId.FromString(read(entry).id))
        if node is None or node.signing.is_indexed or not node.signing.HasField("signature"):
            return None
        is_in_period = self._period.earliest_ms <= node.signing.signature.time_ms <= self._period.latest_ms
        return self._reader.in_form(entry.shard, node) if is_in_period else None

    def _entries(self, stage: Stage, start: Position | None) -> Iterator[FoundEntry]:
        if stage == Stage.INDEX:
            return self._index.entries(records.index_prefixes(self._index, self._run), self._period, start)
        if self._period.earliest_ms > self._unindexed_until_ms:
            return iter(())
        # These indexes have the time at which a run or a form began, and one of any age may be signed in the period.
        times = TimeRange(self._tree_start_ms(), min(self._period.latest_ms, self._unindexed_until_ms))
        if times.is_empty or not self._unindexed_until_ms:
            return iter(())
        if stage == Stage.RENEWED_RUNS:
            return self._index.entries(sorted(set(self._prefixes_of_renewing_workflows())), times, start)
        return self._index.entries([self._index.prefix(Index.USER_TASK_RUN, "all", "", str(DONE))], times, start)

    def _tree_start_ms(self) -> int:
        """Returns a time before which nothing in the selected run has begun. A rerun has the forms of its origin."""
        if self._run is None:
            return 0
        for shard in self._index.shards_of(self._run):
            run = self._reader.record(shard, self._run)
            if run.spec_uid and not run.history.HasField("origin"):
                return run.wf_run.start_time.ToMilliseconds()
        return 0

    def _prefixes_of_renewing_workflows(self) -> Iterator[bytes]:
        """Yields the prefixes of the runs of workflows that have versions with forms and with `continue_as_new`."""
        everything = self._index.prefix(Index.WF_RUN)
        is_wanted: dict[str, bool] = {}
        for shard in self._index.shards:
            for prefix in self._index.run_prefixes(shard):
                name = prefix.removeprefix(everything).partition(TEXT_END)[0].decode()
                if name not in is_wanted:
                    is_wanted[name] = any(map(_asks_and_renews, self._index.wf_specs(shard, name)))
                if is_wanted[name]:
                    yield prefix

    def _left_signers(self, entry: FoundEntry) -> FoundSignature | None:
        run = self._reader.record(entry.shard, WfRunId.FromString(read(entry).id))
        signed = run.history.signed_values
        if not signed.deleted_signatures.latest:
            return None
        history = WfRunHistory(
            starter=run.history.starter,
            forced_changes=signed.forced_changes,
            deleted_signatures=signed.deleted_signatures,
        )
        if run.history.HasField("origin"):
            history.origin.wf_run_id.CopyFrom(run.history.origin.wf_run_id)
        return FoundSignature(renewed_run=WfRun(id=run.wf_run.id, wf_spec_id=run.wf_run.wf_spec_id), history=history)


def _parse(bookmark: bytes) -> tuple[Stage, Position | None]:
    if not bookmark:
        return Stage.RENEWED_RUNS, None
    if bookmark[0] not in list(Stage) or len(bookmark) == 1:
        raise InvalidPage("the bookmark does not come from an export of signatures")
    return Stage(bookmark[0]), decode_position(bookmark[1:])


def _unindexed_until_ms(view: View) -> int:
    applied = read_applied(view)
    is_upgraded = applied.machine_version >= _INDEXED_FROM_VERSION
    return applied.unindexed_signatures_until_ms if is_upgraded else applied.last_stamp_ms


def _asks_and_renews(stored: bytes) -> bool:
    wf_spec = WfSpec.FromString(SpecRecord.FromString(stored.removeprefix(FORMAT)).wf_spec)
    nodes = [node for thread in wf_spec.thread_specs.values() for node in thread.nodes.values()]
    return may_continue_as_new(wf_spec) and any(node.HasField("user_task") for node in nodes)
