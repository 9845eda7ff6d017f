"""Records an erasure for the backups that still have its objects (10/E-9300)."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace

from littlehorse._connection.admin.admin_pb2 import EraseWfRunsRequest
from littlehorse._server.backup.erasures import search_key
from littlehorse._server.backup.erasures.record import ErasureRecord, entry_digest, name_of, object_digest
from littlehorse._server.backup.erasures.search_key import ErasureSearch
from littlehorse._server.definitions import Kind, MetadataChange
from littlehorse._server.services import Services
from littlehorse.model import CorrelatedEventId, ScheduledWfRunId, WfRunId


def path_of_key(id: CorrelatedEventId) -> tuple[str]:
    """Returns the path of the record of a correlation key."""
    return (f"{id.external_event_def_id.name}/{id.key}",)


def path_of_run(id: WfRunId) -> tuple[str, ...]:
    """Returns the ids from the root of a tree down to a run."""
    return (*path_of_run(id.parent_wf_run_id), id.id) if id.HasField("parent_wf_run_id") else (id.id,)


def path_of_schedule(services: Services, tenant: str, id: ScheduledWfRunId) -> tuple[str, ...]:
    """Returns the path of the record of a schedule."""
    return tuple(services.keys.run_path_of(services.keys.schedule_key(tenant, id.id)))


def record(
    services: Services, tenant: str, request: EraseWfRunsRequest, entries: Iterable[bytes], time_ms: int
) -> None:
    """Stores the record in the metadata, and beside the backups of this server.

    `entries` are the values in the metadata that the erasure rewrites. The other servers copy the record by themselves.
    """
    this = services.require_cluster().this
    schedules = (path_of_schedule(services, tenant, id) for id in request.schedules)
    paths = [*map(path_of_run, request.wf_runs), *map(path_of_key, request.correlated_events), *schedules]
    clusters = [it.hex() for it in (this.cluster, this.copy_of) if it]
    erasure = ErasureRecord(time_ms, clusters, tenant, [*map(object_digest, paths)], [*map(entry_digest, entries)])
    has_search = request.HasField("repeated_search") and bool(request.variable)
    if not (erasure.objects or erasure.entries or has_search):
        return

    def evaluate() -> MetadataChange[None]:
        change: MetadataChange[None] = MetadataChange(None)
        content = erasure.to_bytes()
        if has_search:
            key = search_key.advance(services.definitions, change)
            search = ErasureSearch(request.variable, request.value, list(request.repeated_search.kept_roots))
            content = replace(erasure, search=key.encrypt(search), key_number=key.number).to_bytes()
        if services.definitions.get(Kind.ERASURE, tenant, name_of(content)) is None:
            change.put(services.definitions.key(Kind.ERASURE, tenant, name_of(content)), content, None)
        return change

    services.definitions.change(evaluate)
    if services.erasures is not None:
        services.erasures.publish()
