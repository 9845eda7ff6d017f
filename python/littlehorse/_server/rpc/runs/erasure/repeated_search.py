"""Finds in restored data the objects of a person that had already been deleted at the erasure (10/E-9302)."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from littlehorse._connection.admin.admin_pb2 import FindWfRunsByValueRequest
from littlehorse._definitions.spec_extensions import may_continue_as_new
from littlehorse._server.backup.erasures.record import ErasureRecord, object_digest
from littlehorse._server.backup.erasures.search_key import ErasureSearch
from littlehorse._server.definitions import Kind
from littlehorse._server.rpc.runs.erasure.recording import path_of_key, path_of_run, path_of_schedule
from littlehorse._server.rpc.runs.erasure.search import next_page
from littlehorse._server.search.run_index import RunIndex, open_index
from littlehorse._server.services import Services
from littlehorse.model import COMPLETED, WfRun, WfRunId, WfSpec


def found_again(services: Services, record: ErasureRecord, search: ErasureSearch) -> Iterator[ErasureRecord]:
    """Yields each page of the search of an erasure, as a record that has these objects. Raises RpcError."""
    tenant, kept = record.tenant, set(search.kept_roots)
    request = FindWfRunsByValueRequest(variable=search.variable, value=search.value)
    while True:
        page = next_page(services, tenant, request)
        with open_index(services, tenant) as index:
            runs = [path_of_run(id) for id in page.wf_runs if not _may_have_moved_on(services, tenant, index, id)]
        paths = [path for path in runs if path[0] not in kept]
        paths += (path_of_schedule(services, tenant, id) for id in page.schedules)
        # A run that stays may still need the events of its keys.
        paths += () if kept else map(path_of_key, page.correlated_events)
        yield replace(record, objects=list(map(object_digest, paths)), entries=[])
        if not page.bookmark:
            return
        request.bookmark = page.bookmark


def _may_have_moved_on(services: Services, tenant: str, index: RunIndex, id: WfRunId) -> bool:
    """Returns whether a run can continue as new. By the erasure, it may have served only other people."""
    record = index.find_run_record(id)
    row = None if record is None else services.keys.run_row(record)
    if row is None or (run := WfRun.FromString(row.wf_run)).status == COMPLETED:
        return False
    version = run.wf_spec_id
    stored = services.definitions.get(Kind.WF_SPEC, tenant, version.name, version.major_version, version.revision)
    return stored is None or may_continue_as_new(WfSpec.FromString(stored.value))
