"""Implements EraseWfRuns: deletes runs, then their changes in the change feed (07/T-10)."""

from __future__ import annotations

import time
from collections import defaultdict

from littlehorse._connection.admin.admin_pb2 import EraseWfRunsRequest, EraseWfRunsResponse
from littlehorse._server.data_services import Call
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.errors import Code, RpcError, invalid
from littlehorse._server.internal.command_pb2 import Command, EraseChanges
from littlehorse._server.internal.record_pb2 import Changes
from littlehorse._server.rpc.runs.erasure import recording, server_records
from littlehorse._server.rpc.runs.erasure.blobs import erasures_of_blobs
from littlehorse._server.rpc.runs.erasure.feed_records import feed_records, runs_in
from littlehorse._server.rpc.runs.erasure.matching import Subject
from littlehorse._server.rpc.runs.erasure.signed_cases import signed_roots
from littlehorse._server.rpc.runs.legal_holds import require_no_hold
from littlehorse._server.rpc.runs.signatures import delete_kept
from littlehorse._server.search.run_index import open_index
from littlehorse._server.search.store_views import SEARCH_SECONDS, refuse_if_stopped
from littlehorse._server.search.tree_lookup import count_shards_with_runs, shards_of_tree
from littlehorse._server.services import Services
from littlehorse._text.run_ids import is_signature_record, run_name
from littlehorse.model import DeleteWfRunRequest, OutputTopicRecord, WfRunId

# Runs that one call may erase. All changes that the server retains are read for each call.
ERASED_MAX = 5_000
# Large runs are deleted in several steps, which take longer than the command.
DELETION_SECONDS = 40.0
DELETION_POLL_SECONDS = 0.05
COMMAND_TIMEOUT_MS = 30_000
# Commands that are proposed together.
COMMANDS_AT_ONCE = 500
# Bytes of replaced changes in one command.
COMMAND_BYTES = 1 << 20


def erase(services: Services, call: Call, request: EraseWfRunsRequest) -> EraseWfRunsResponse:
    """Deletes the runs, their signatures and files, and their changes in the feed, where a notice replaces them."""
    for field in ("wf_runs", "correlated_events", "schedules"):
        if len(getattr(request, field)) > ERASED_MAX:
            raise invalid(f"{field} must contain at most {ERASED_MAX} ids.")
    refuse_if_stopped(services.stopped_shards(), "Nothing was erased")
    if not all(id.id for id in request.wf_runs):
        raise invalid("wf_runs contains an empty id.")
    # A restore lifts the holds from before this time, so it must precede their check.
    time_ms = services.clock_ms()
    require_no_hold(services, call.tenant, request.wf_runs)
    _check_signatures(services, call, request)
    subject = Subject(request.variable, request.value) if request.variable or request.value else None
    entries = [] if subject is None else [*server_records.quoting_values(services, call.tenant, subject)]
    recording.record(services, call.tenant, request, entries, time_ms)
    if subject is not None:
        server_records.clear(services, call.tenant, subject)
    return EraseWfRunsResponse(changes=delete(services, call.tenant, request))


def delete(services: Services, tenant: str, request: EraseWfRunsRequest) -> int:
    """Deletes the objects of a request that has passed its checks. Returns the number of removed changes."""
    by_shard: defaultdict[int, list[WfRunId]] = defaultdict(list)
    runs = [id for id in request.wf_runs if not is_signature_record(id)]
    for id in runs:
        by_shard[_shard_of(services, tenant, id)].append(id)
    for shard, ids in by_shard.items():
        propose(services, shard, [Command(tenant=tenant, delete_wf_run=DeleteWfRunRequest(id=id)) for id in ids])
    for id in _wait_for_deletion(services, tenant, runs):
        command = Command(tenant=tenant, erase_changes=EraseChanges(early_events=id))
        propose(services, _shard_of(services, tenant, id), [command])
    delete_kept(services, tenant, request.wf_runs)
    for shard, commands in erasures_of_blobs(services, tenant, by_shard).items():
        propose(services, shard, commands)
    # A run that has moved has changes in the feeds of several shards.
    shards = range(count_shards_with_runs(services))
    removed = sum(_erase_changes(services, tenant, shard, request) for shard in shards)
    # The notices come last: a reader that gets a notice finds no older change of the run. Each shard gets the
    # command, because it makes the servers compact their files, and any shard may have lost schedules and events.
    for shard in shards:
        propose(services, shard, [Command(tenant=tenant, erase_changes=EraseChanges(erased_runs=by_shard[shard]))])
    # The metadata group gets the command too, because it reaches every server. That includes a server whose replicas
    # have moved away, but whose log still has their entries.
    propose(services, METADATA_SHARD, [Command(tenant=tenant, erase_changes=EraseChanges())])
    return removed


def _check_signatures(services: Services, call: Call, request: EraseWfRunsRequest) -> None:
    if request.overrides_signatures:
        if not call.profile.may_override_signatures:
            raise RpcError(Code.PERMISSION_DENIED, "Erasing a signed case needs the right override-signatures.")
    elif roots := signed_roots(services, call.tenant, request.wf_runs):
        text = f"WfRun {roots[0]} has signatures whose retention has not ended. Override the signatures to erase it."
        raise RpcError(Code.FAILED_PRECONDITION, text)


def _shard_of(services: Services, tenant: str, id: WfRunId) -> int:
    return next(shards_of_tree(services, tenant, id))


def propose(services: Services, shard: int, commands: list[Command]) -> None:
    """Has a shard apply commands. Raises UNAVAILABLE."""
    for start in range(0, len(commands), COMMANDS_AT_ONCE):
        serialized = [it.SerializeToString() for it in commands[start : start + COMMANDS_AT_ONCE]]
        for error in filter(None, services.engine.propose(shard, serialized, COMMAND_TIMEOUT_MS)):
            raise RpcError(Code.UNAVAILABLE, f"Not everything could be erased, so repeat the call: {error}")


def _wait_for_deletion(services: Services, tenant: str, ids: list[WfRunId]) -> list[WfRunId]:
    """Waits until none of the runs is left. Raises TimeoutError.

    Returns the ids that still have a record, for child runs or for events that were posted in advance.
    """
    until = time.monotonic() + DELETION_SECONDS
    with_record: list[WfRunId] = []
    while True:
        left: list[WfRunId] = []
        with open_index(services, tenant) as index:
            for id in ids:
                if (record := index.find_run_record(id)) is not None:
                    (with_record if services.keys.run_row(record) is None else left).append(id)
        if not left:
            return with_record
        if time.monotonic() > until:
            raise TimeoutError
        ids = left
        time.sleep(DELETION_POLL_SECONDS)


def _erase_changes(services: Services, tenant: str, shard: int, request: EraseWfRunsRequest) -> int:
    """Removes the changes of the runs and events in the feed of a shard. Returns their number."""
    runs = {run_name(id) for id in request.wf_runs}
    events = {(id.external_event_def_id.name, id.key) for id in request.correlated_events}
    if not runs and not events:
        return 0

    def is_erased(change: OutputTopicRecord) -> bool:
        event = change.correlated_event.id
        is_of_event = change.HasField("correlated_event") and (event.external_event_def_id.name, event.key) in events
        return is_of_event or any(run_name(id) in runs for id in runs_in(change))

    removed = command_bytes = 0
    command = EraseChanges()
    with services.stores[shard].view(time.monotonic() + SEARCH_SECONDS) as view:
        for number, serialized in feed_records(services, view, tenant):
            changes = Changes.FromString(serialized).changes
            kept = [change for change in changes if not is_erased(change.execution)]
            if len(kept) == len(changes):
                continue
            removed += len(changes) - len(kept)
            command_bytes += command.records.add(
                number=number, changes=Changes(changes=kept).SerializeToString()
            ).ByteSize()
            if command_bytes > COMMAND_BYTES:
                propose(services, shard, [Command(tenant=tenant, erase_changes=command)])
                command, command_bytes = EraseChanges(), 0
    if command.records:
        propose(services, shard, [Command(tenant=tenant, erase_changes=command)])
    return removed
