"""Implements ExportSignatures and DeleteSignatures (06/E-5770, E-6522)."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Collection
from itertools import islice

from littlehorse._connection.admin.admin_pb2 import ExportSignaturesResponse
from littlehorse._connection.admin.signed_forms_pb2 import (
    DeleteSignaturesRequest,
    DeleteSignaturesResponse,
    ExportSignaturesRequest,
)
from littlehorse._server.data_services import Call
from littlehorse._server.errors import Code, RpcError, invalid, not_found
from littlehorse._server.internal.command_pb2 import Command, DeleteSignatures
from littlehorse._server.permissions import granting_principal
from littlehorse._server.rpc.runs.legal_holds import require_no_hold
from littlehorse._server.search.inbox.rows import TaskReader
from littlehorse._server.search.run_index import RunIndex, open_index
from littlehorse._server.search.signatures import records
from littlehorse._server.search.signatures.pages import SignatureSearch
from littlehorse._server.search.store_views import open_stores
from littlehorse._server.search.tree_lookup import shards_of_tree
from littlehorse._server.services import Services
from littlehorse._text.run_ids import is_signature_record, run_name
from littlehorse.model import WfRunId
from littlehorse.shard.scan import PAGE_BYTES_MAX, TIME_MS_MAX, InvalidPage, TimeRange, result_bytes

LIMIT_DEFAULT = 100
LIMIT_MAX = 1000
PAGE_SECONDS = 10.0
"""A page ends after this time even if it is not full, because many forms of an earlier release are not signed."""
RECORDS_PER_COMMAND = 16
"""The shard reads each record that it deletes, and a record may have large files."""
COMMAND_TIMEOUT_MS = 30_000


def export(services: Services, call: Call, request: ExportSignaturesRequest) -> ExportSignaturesResponse:
    """Returns a page of the export. NOT_FOUND for a run that neither exists nor has left a signature."""
    if not 0 <= request.limit <= LIMIT_MAX:
        raise invalid(f"The limit is {request.limit}; it can be from 1 to {LIMIT_MAX}.")
    run = _checked(request.wf_run_id) if request.HasField("wf_run_id") else None
    granting_principal(services, call, "GetWfRun", run or WfRunId())
    period = TimeRange(max(request.earliest_ms, 0), request.latest_ms if request.HasField("latest_ms") else TIME_MS_MAX)
    response, page_bytes, until = ExportSignaturesResponse(), 0, time.monotonic() + PAGE_SECONDS
    with open_stores(services, is_exact=True) as views:
        tasks = TaskReader(services, call.tenant, views)
        if run is not None and not request.bookmark:
            _require_run_or_signature(tasks.index, run)
        search = SignatureSearch(services, tasks, run, period)
        try:
            for number, candidate in enumerate(search.candidates(request.bookmark)):
                is_full = len(response.signatures) >= (request.limit or LIMIT_DEFAULT)
                if is_full or (number and time.monotonic() > until):
                    response.bookmark = candidate.bookmark
                    break
                found = search.read(candidate)
                if found is None:
                    continue
                page_bytes += result_bytes(found.ByteSize())
                if response.signatures and page_bytes > PAGE_BYTES_MAX:
                    response.bookmark = candidate.bookmark
                    break
                response.signatures.append(found)
        except InvalidPage as error:
            raise invalid(str(error)) from error
    return response


def delete(services: Services, call: Call, request: DeleteSignaturesRequest) -> DeleteSignaturesResponse:
    """Deletes what a deleted run has left. PERMISSION_DENIED without the right; FAILED_PRECONDITION if it exists."""
    run = _checked(request.wf_run_id)
    if not call.profile.may_override_signatures:
        raise RpcError(
            Code.PERMISSION_DENIED, "Deleting signatures before their time needs the right override-signatures."
        )
    require_no_hold(services, call.tenant, [run])
    with open_index(services, call.tenant) as index:
        if index.find_run(run) is not None:
            raise RpcError(Code.FAILED_PRECONDITION, f"WfRun {run_name(run)} exists. Delete it first.")
    return DeleteSignaturesResponse(deleted=delete_kept(services, call.tenant, [run]))


def delete_kept(services: Services, tenant: str, ids: Collection[WfRunId]) -> int:
    """Deletes the kept signatures of these runs and of their descendants, and returns their number.

    An id may also be that of a signature's own record, or of a ledger, which then loses the values of its changes.
    """
    names, doomed = {run_name(id) for id in ids}, defaultdict[str, set[str]](set)
    for id in filter(is_signature_record, ids):
        doomed[records.root_name(id)].add(id.id)
    with open_index(services, tenant) as index:
        for root in set(map(records.root_name, ids)):
            for found in records.kept_signatures(index, root):
                path = records.run_of_entry(found).split("_")
                if any("_".join(path[:end]) in names for end in range(1, len(path) + 1)):
                    doomed[root].add(records.location_of(found).kept.id)
    for root, record_ids in doomed.items():
        shard, remaining = next(shards_of_tree(services, tenant, WfRunId(id=root))), iter(sorted(record_ids))
        while part := list(islice(remaining, RECORDS_PER_COMMAND)):
            command = Command(tenant=tenant, delete_signatures=DeleteSignatures(root_id=root, records=part))
            for error in filter(
                None, services.engine.propose(shard, [command.SerializeToString()], COMMAND_TIMEOUT_MS)
            ):
                raise RpcError(Code.UNAVAILABLE, f"Not all signatures could be deleted, so repeat the call: {error}")
    return sum(map(len, doomed.values()))


def _checked(id: WfRunId) -> WfRunId:
    if not all(run_name(id).split("_")) or is_signature_record(id):
        raise invalid("wf_run_id must be the id of a run.")
    return id


def _require_run_or_signature(index: RunIndex, run: WfRunId) -> None:
    left = (records.is_in_run(found, run) for found in index.entries(records.index_prefixes(index, run), TimeRange()))
    if index.find_run(run) is None and not any(left):
        raise not_found(f"Couldn't find WfRun {run_name(run)}, or a signature that it has left.")
