"""Records an erasure for the backups that still have its objects (10/E-9300)."""

from __future__ import annotations

from collections.abc import Iterable

from littlehorse._connection.admin.admin_pb2 import EraseWfRunsRequest
from littlehorse._server.backup.erasures.record import ErasureRecord, entry_digest, name_of, object_digest
from littlehorse._server.definitions import Kind, MetadataChange
from littlehorse._server.services import Services
from littlehorse.model import CorrelatedEventId, WfRunId


def path_of_key(id: CorrelatedEventId) -> tuple[str]:
    """Returns the path of the record of a correlation key."""
    return (f"{id.external_event_def_id.name}/{id.key}",)


def path_of_run(id: WfRunId) -> tuple[str, ...]:
    """Returns the ids from the root of a tree down to a run."""
    return (*path_of_run(id.parent_wf_run_id), id.id) if id.HasField("parent_wf_run_id") else (id.id,)


def record(
    services: Services, tenant: str, request: EraseWfRunsRequest, entries: Iterable[bytes], time_ms: int
) -> None:
    """Stores the record in the metadata, and beside the backups of this server.

    `entries` are the values in the metadata that the erasure rewrites. The other servers copy the record by themselves.
    """
    keys, this = services.keys, services.require_cluster().this
    schedules = (keys.run_path_of(keys.schedule_key(tenant, id.id)) for id in request.schedules)
    paths = [*map(path_of_run, request.wf_runs), *map(path_of_key, request.correlated_events), *schedules]
    clusters = [it.hex() for it in (this.cluster, this.copy_of) if it]
    erasure = ErasureRecord(time_ms, clusters, tenant, [*map(object_digest, paths)], [*map(entry_digest, entries)])
    if not erasure.objects and not erasure.entries:
        return
    content = erasure.to_bytes()

    def evaluate() -> MetadataChange[None]:
        change: MetadataChange[None] = MetadataChange(None)
        if services.definitions.get(Kind.ERASURE, tenant, name_of(content)) is None:
            change.put(services.definitions.key(Kind.ERASURE, tenant, name_of(content)), content, None)
        return change

    services.definitions.change(evaluate)
    if services.erasures is not None:
        services.erasures.publish()
