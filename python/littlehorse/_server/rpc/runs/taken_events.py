"""Deletes the correlation keys that only remember the ids of removed events, which no search finds (05/E-8151)."""

from __future__ import annotations

from collections import defaultdict
from itertools import batched

from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.command_pb2 import Command
from littlehorse._server.internal.record_pb2 import RunRecord
from littlehorse._server.search.run_index import Index, open_index, read
from littlehorse._server.services import Services
from littlehorse.model import CorrelatedEventId, DeleteCorrelatedEventRequest, WfRunId
from littlehorse.shard.scan import TimeRange

COMMANDS_AT_ONCE = 500
COMMAND_TIMEOUT_MS = 30_000


def forget_taken_events(services: Services, tenant: str, definition: str) -> None:
    """Deletes such keys of an ExternalEventDef, so that a later definition of that name begins without them."""
    by_shard: defaultdict[int, list[bytes]] = defaultdict(list)
    with open_index(services, tenant) as index:
        for found in index.entries([index.prefix(Index.TAKEN_EVENTS, definition)], TimeRange()):
            id = CorrelatedEventId.FromString(read(found).id)
            key = services.keys.run_key(tenant, WfRunId(id=f"{definition}/{id.key}").SerializeToString())
            if not RunRecord.FromString(index.message(found.shard, key)).correlation.HasField("event"):
                command = Command(tenant=tenant, delete_correlated_event=DeleteCorrelatedEventRequest(id=id))
                by_shard[found.shard].append(command.SerializeToString())
    for shard, commands in by_shard.items():
        for part in batched(commands, COMMANDS_AT_ONCE, strict=False):
            for error in filter(None, services.engine.propose(shard, list(part), COMMAND_TIMEOUT_MS)):
                raise RpcError(Code.UNAVAILABLE, f"The definition was not deleted, so repeat the call: {error}")
