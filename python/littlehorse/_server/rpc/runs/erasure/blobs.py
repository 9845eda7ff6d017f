"""Deletes the files of erased runs that would otherwise stay for the rest of their leases (03/E-9404)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

from littlehorse._server.internal.command_pb2 import Command, EraseBlob
from littlehorse._server.search.run_index import Index, open_index, read
from littlehorse._server.services import Services
from littlehorse.model import WfRunId
from littlehorse.shard.scan import TimeRange

DELIVERY_TIMEOUT_MS = 30_000


def erasures_of_blobs(services: Services, tenant: str, deleting_shards: Iterable[int]) -> dict[int, list[Command]]:
    """Returns the commands for each shard, once the runs that some shards have deleted have released their blobs."""
    deliveries = services.engine if services.cluster is None else services.cluster.replicas
    for shard in deleting_shards:
        deliveries.await_delivery(shard, DELIVERY_TIMEOUT_MS)
    commands: defaultdict[int, list[Command]] = defaultdict(list)
    with open_index(services, tenant) as index:
        for found in index.entries([index.prefix(Index.RELEASED_BLOB)], TimeRange()):
            erasure = EraseBlob(record_id=WfRunId.FromString(read(found).id))
            commands[found.shard].append(Command(tenant=tenant, erase_blob=erasure))
    return commands
