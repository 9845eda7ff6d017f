"""Reads which workers have registered for a task, and which of them are strays."""

from __future__ import annotations

from littlehorse._connection.admin.owners import APPLICATION_PREFIX
from littlehorse._server.services import Services
from littlehorse.model import TaskDefId, TaskWorkerGroup

_TIMEOUT_MS = 5_000


def workers_of(services: Services, tenant: str, group: str) -> list[str]:
    """Returns the ids of the workers that have sent a heartbeat recently. A moved group may be in two shards."""
    request = TaskDefId(name=group).SerializeToString()
    workers: set[str] = set()
    for shard in set(range(len(services.stores))).difference(services.unreadable_shards()):
        found = services.engine.read_run(shard, tenant, "GetTaskWorkerGroup", request, _TIMEOUT_MS)
        workers.update(TaskWorkerGroup.FromString(found or b"").task_workers)
    return sorted(workers)


def stray_workers(services: Services, tenant: str, application: str) -> list[str]:
    """Returns the workers that serve an application without its key or a grant (08/E-5412)."""
    return workers_of(services, tenant, APPLICATION_PREFIX + application)
