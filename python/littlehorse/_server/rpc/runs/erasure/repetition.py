"""Repeats on restored data the erasures that came after their backup (10/E-9300).

The records have only digests, so the server reads the ids of all objects of the tenant, and its change feed.
"""

from __future__ import annotations

import math
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from itertools import batched, groupby
from pathlib import Path

from littlehorse._connection.admin.admin_pb2 import EraseWfRunsRequest
from littlehorse._process.loggers import logger_of
from littlehorse._server.backup.erasures import places, search_key
from littlehorse._server.backup.erasures.record import ErasureRecord, object_digest
from littlehorse._server.errors import Code, CopyError, RpcError
from littlehorse._server.internal.command_pb2 import ChangeLegalHold, Command
from littlehorse._server.internal.record_pb2 import Changes, RunRecord
from littlehorse._server.rpc.runs.erasure import deletion, server_records
from littlehorse._server.rpc.runs.erasure.feed_records import feed_records, runs_in
from littlehorse._server.rpc.runs.erasure.recording import path_of_key, path_of_run, path_of_schedule
from littlehorse._server.rpc.runs.erasure.repeated_search import found_again
from littlehorse._server.rpc.runs.erasure.search import id_of, object_in
from littlehorse._server.search.legal_holds import held_roots, open_case
from littlehorse._server.search.run_index import open_index, whole_record
from littlehorse._server.search.store_views import refuse_if_stopped
from littlehorse._server.search.tree_lookup import count_shards_with_runs, shards_of_tree
from littlehorse._server.services import Services
from littlehorse._server.storage.tree_keys import without_blobs
from littlehorse.model import (
    CorrelatedEventId,
    DeleteCorrelatedEventRequest,
    DeleteScheduledWfRunRequest,
    ScheduledWfRunId,
    WfRunId,
)
from littlehorse.shard.scan import View

logger = logger_of(__name__)

# Pause while the other members of a restored cluster are starting.
RETRY_SECONDS = 1.0
# Time for reading one shard. It is generous, because a further attempt would begin again.
SHARD_SECONDS = 6 * 3600.0
# Time for which clients wait for the repeated searches. Each reads all runs, so together they may take hours.
SEARCH_WAIT_SECONDS = 60.0
LIFTING_REASON = "The case was erased after the backup from which it was restored."

RunPath = tuple[str, ...]
ObjectId = WfRunId | CorrelatedEventId | ScheduledWfRunId


class ErasureRepeater:
    """Applies the records in the data directory of this server, and then deletes them."""

    def __init__(self, data_dir: Path, set_erasing: Callable[[bool], None]) -> None:
        """Makes the engine, which must not be running yet, refuse its clients while there are records."""
        self._data_dir = data_dir
        self._set_erasing = set_erasing
        self.obstacle = "it is repeating erasures" if places.has_pending(data_dir) else ""
        """Why the server does not serve yet; empty once it does."""
        set_erasing(bool(self.obstacle))
        # By tenant: the erased schedules that have come back, with the times of their erasure.
        self._schedules: defaultdict[str, dict[str, int]] = defaultdict(dict)
        self._searches: Iterator[None] | None = None
        self._has_key = False

    def step(self, services: Services) -> float | None:
        """Repeats the pending erasures. Returns the seconds until the next step if some are left."""
        if not places.has_pending(self._data_dir):
            self._create_key(services)
            return None
        searches, self._searches = self._searches, None  # after an error, everything begins again
        try:
            if searches is None:
                records = places.read(str(self._data_dir))
                self._erase(services, records)
                searches = self._search_again(services, records)
            until = time.monotonic() + SEARCH_WAIT_SECONDS
            if any(time.monotonic() > until for _ in searches):
                if self.obstacle:
                    logger.warning("the server now serves, but still repeats the searches of erasures")
                self._searches = searches
            else:
                places.clear_pending(self._data_dir)
        except (RpcError, CopyError, OSError) as error:
            if self.obstacle != (obstacle := f"it cannot repeat the erasures yet: {error}"):
                logger.warning("the server has restored data, but %s", obstacle)
            self.obstacle = self.obstacle and obstacle
            return RETRY_SECONDS
        self.obstacle = ""
        self._set_erasing(False)
        return 0.0

    def _create_key(self, services: Services) -> None:
        """Gives the metadata its first search key, which every backup needs. The next step tries again."""
        if not self._has_key:
            try:
                if not services.earlier_members(search_key.MACHINE_VERSION):
                    search_key.require_key(services.definitions)
                    self._has_key = True
            except RpcError as error:
                logger.debug("the key for the records of erasures cannot be stored yet: %s", error)

    def _erase(self, services: Services, records: Iterable[ErasureRecord]) -> None:
        by_tenant: defaultdict[str, list[ErasureRecord]] = defaultdict(list)
        for record in records:
            by_tenant[record.tenant].append(record)
        for tenant, own in by_tenant.items():
            # The searches go on until one finds nothing, because objects move, and schedules start runs.
            while erased := _Repetition(services, tenant, own, self._schedules[tenant]).erase():
                logger.info("erased %d objects again, which the restore had brought back", erased)

    def _search_again(self, services: Services, records: list[ErasureRecord]) -> Iterator[None]:
        """Erases what the searches of the erasures find now. Yields after each page."""
        key = search_key.stored_key(services.definitions)
        later = [(it, search) for it in records if key and (search := key.decrypt(it))]
        for record, search in later:
            found = []
            for page in found_again(services, record, search):
                found += [page] if page.objects else []
                yield
            self._erase(services, found)
        if later:
            # This server's own backups must not be able to read these searches. A deletion compacts the old key away.
            search_key.require_key(services.definitions, max(it.key_number for it, _ in later) + 1)
            deletion.delete(services, later[0][0].tenant, EraseWfRunsRequest())


class _Repetition:
    """One search for the erased objects of a tenant."""

    def __init__(
        self, services: Services, tenant: str, records: list[ErasureRecord], schedules: dict[str, int]
    ) -> None:
        """`schedules` has those that earlier searches have found, and gets those of this one."""
        self._schedules = schedules
        self._services = services
        self._tenant = tenant
        self._entries = {digest for record in records for digest in record.entries}
        in_order = sorted(records, key=lambda record: record.time_ms)
        self._erased_ms = {digest: record.time_ms for record in in_order for digest in record.objects}
        self._found: dict[RunPath, ObjectId] = {}
        # The objects that have got the id of an erased one.
        self._successors: set[RunPath] = set()

    def erase(self) -> int:
        """Erases what the search finds, and returns the number of objects."""
        services, tenant = self._services, self._tenant
        refuse_if_stopped(services.stopped_shards(), "Nothing was erased")
        for shard in range(count_shards_with_runs(services)):
            services.engine.flush(shard)
            with services.stores[shard].view(time.monotonic() + SHARD_SECONDS) as view:
                self._add_objects(view)
                self._add_changes(view)
        doomed = {path: id for path, id in self._found.items() if path not in self._successors}
        kept = {root for root in self._held_roots() & {path[0] for path in doomed} if not self._lift(root, doomed)}
        ids = [id for path, id in doomed.items() if path[0] not in kept]
        # Schedules go first, so that they start no more runs.
        for part in batched(sorted(ids, key=lambda id: isinstance(id, WfRunId)), deletion.ERASED_MAX, strict=False):
            self._delete(part)
        return len(ids) + server_records.delete_recorded(services, tenant, self._entries)

    def _time_of(self, path: RunPath) -> int:
        """Returns when an object or one of its ancestors was last erased; 0 if never."""
        return max(self._erased_ms.get(object_digest(path[:end]), 0) for end in range(1, len(path) + 1))

    def _add_objects(self, view: View) -> None:
        keys = self._services.keys
        prefix = keys.trees_prefix(self._tenant)
        # Ids are text without the byte 0xFF.
        stored = without_blobs(view, prefix, prefix + b"\xff")
        for path, records in groupby(stored, lambda it: tuple(keys.run_path_of(it[0]))):
            erased_ms, is_below_found = self._time_of(path), path[:-1] in self._found
            if not (erased_ms or is_below_found or self._schedules):
                continue
            for record in self._run_records(view, records):
                if (found := object_in(record, id_of(path))) is None:
                    continue
                began_ms = _began_ms(record)
                # Timers run on a restored server, so an erased run or schedule may already have started other runs.
                is_started_since = began_ms > self._schedules.get(record.history.scheduled.schedule_id, math.inf)
                if (erased_ms and began_ms <= erased_ms) or is_below_found or is_started_since:
                    self._found[path] = found[1]
                    if isinstance(found[1], ScheduledWfRunId):
                        self._schedules[found[1].id] = erased_ms
                else:
                    self._successors.add(path)

    def _run_records(self, view: View, records: Iterable[tuple[bytes, bytes]]) -> Iterator[RunRecord]:
        keys = self._services.keys
        for key, stored in records:
            message = keys.message_in(key, whole_record(keys, view, key, stored))
            if message is not None and message[0] == RunRecord.DESCRIPTOR.full_name:
                yield RunRecord.FromString(message[1])

    def _add_changes(self, view: View) -> None:
        """Adds the objects of which only the change feed knows, because they were deleted before the backup."""
        for _, record in feed_records(self._services, view, self._tenant):
            for change in (it.execution for it in Changes.FromString(record).changes):
                ids: dict[RunPath, ObjectId] = (
                    {path_of_key(change.correlated_event.id): change.correlated_event.id}
                    if change.HasField("correlated_event")
                    else {path_of_run(id): id for id in runs_in(change)}
                )
                for path, id in ids.items():
                    if path not in self._found and change.timestamp.ToMilliseconds() <= self._time_of(path) != 0:
                        self._found[path] = id

    def _held_roots(self) -> set[str]:
        with open_index(self._services, self._tenant) as index:
            return held_roots(index)

    def _lift(self, root: str, doomed: Iterable[RunPath]) -> bool:
        """Lifts the holds of a case, which had been lifted before its erasure. Returns False if one is more recent."""
        erased_ms = max(self._time_of(path) for path in doomed if path[0] == root)
        with open_case(self._services, self._tenant, root) as case:
            holds = [] if case is None else case.in_force
        if any(hold.placed.time_ms >= erased_ms for hold in holds):
            return False
        for hold in holds:
            change = ChangeLegalHold(
                root_id=root, principal="restore", reason=LIFTING_REASON, lifted_number=hold.number
            )
            self._propose(root, Command(change_legal_hold=change))
        return True

    def _delete(self, ids: Iterable[ObjectId]) -> None:
        request = EraseWfRunsRequest()
        for id in ids:
            if isinstance(id, WfRunId):
                request.wf_runs.append(id)
            elif isinstance(id, CorrelatedEventId):
                request.correlated_events.append(id)
                self._propose(path_of_key(id)[0], Command(delete_correlated_event=DeleteCorrelatedEventRequest(id=id)))
            else:
                [root] = path_of_schedule(self._services, self._tenant, id)
                self._propose(root, Command(delete_scheduled_wf_run=DeleteScheduledWfRunRequest(id=id)))
        try:
            deletion.delete(self._services, self._tenant, request)
        except TimeoutError as error:
            raise RpcError(Code.UNAVAILABLE, "Some runs are still being deleted.") from error

    def _propose(self, root: str, command: Command) -> None:
        command.tenant = self._tenant
        deletion.propose(
            self._services, next(shards_of_tree(self._services, self._tenant, WfRunId(id=root))), [command]
        )


def _began_ms(record: RunRecord) -> int:
    """Returns when the object of a record came into being."""
    if record.HasField("schedule"):
        return record.schedule.created_ms
    if record.HasField("correlation"):
        return record.correlation.event.created_at.ToMilliseconds()
    if record.spec_uid:
        return record.wf_run.start_time.ToMilliseconds()
    if record.external_events:
        return min(it.event.created_at.ToMilliseconds() for it in record.external_events)
    return min((it.kept_ms for it in record.signature_ledger.changes), default=record.kept_signature.kept_ms)
