"""Reads the change feed of a tenant (07 section 11) from the stores of the run shards.

A position names the next record of each shard: `12.0.7`. A server restored from a backup continues the numbers of that
backup, so its positions also identify the copy (`12-3f2a.0.7`): records that the original has written since the backup
do not exist there. A position from before shards were added has fewer parts: the new shards are read from the start.

Runs can move from one shard to another. The feed of the new shard then gets a record whose field `follows` names a
position in the feed of the old shard. A reader passes that record only after it has reached this position, so that the
changes of a run stay in order.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass

from littlehorse._connection.admin.admin_pb2 import Change
from littlehorse._server.data_services import DataServices
from littlehorse._server.definitions import CLUSTER_SCOPE, Kind
from littlehorse._server.errors import Code, RpcError, invalid
from littlehorse._server.internal.record_pb2 import Changes, ChangesKept
from littlehorse._server.search.store_views import open_stores
from littlehorse._server.storage.stored_state import recovery_number
from littlehorse.model import Tenant
from littlehorse.shard.scan import FORMAT, View

# Names for positions: the oldest retained change, and the present end of the feed.
OLDEST, NOW = "oldest", "now"
# A page ends after the record of a shard that exceeds this size.
PAGE_BYTES = 1 << 20
POSITION_PATTERN = re.compile(r"(\d{1,18})(?:-([0-9a-f]{1,8}))?")


@dataclass(frozen=True, slots=True)
class ShardPosition:
    """Next record of one shard, in this copy of the data (0 = the original)."""

    number: int
    copy: int = 0

    def __str__(self) -> str:
        return f"{self.number}-{self.copy:x}" if self.copy else str(self.number)


@dataclass(frozen=True, slots=True)
class ChangePage:
    """A page of the feed, and whether more changes follow `position`.

    Changes with the same `Change.key`, such as the changes of one run, are in order. Other changes need not be.
    """

    changes: list[Change]
    position: str
    has_more: bool


class PositionExpired(RpcError):
    """The changes after a position are no longer retained, or do not exist in this copy of the data."""

    def __init__(self, message: str) -> None:
        super().__init__(Code.FAILED_PRECONDITION, message)


def is_followed(services: DataServices, tenant: str) -> bool:
    """Returns whether the tenant has a change feed (07/T-1)."""
    stored = services.definitions.get(Kind.TENANT, CLUSTER_SCOPE, tenant)
    return stored is not None and Tenant.FromString(stored.value).HasField("output_topic_config")


def read(services: DataServices, tenant: str, position: str, limit: int, without: Collection[int] = ()) -> ChangePage:
    """Returns about `limit` changes after a position, as of about a second ago. It reads the stores only.

    The shards in `without` keep their part of the position, so a later call returns their changes. `position` must not
    be NOW then, because the end of their feeds is unknown.

    Raises INVALID_ARGUMENT if the position is not valid, and PositionExpired.
    """
    changes: list[Change] = []
    with open_stores(services, is_exact=False, without=without) as views:
        requested = _parse_position(position, len(views) + len(without))
        retained = {shard: _retention(services, view, tenant) for shard, view in views.items()}
        starts = [
            _resolve_start(position, start, retained[shard]) if shard in retained else start or ShardPosition(0)
            for shard, start in enumerate(requested)
        ]
        positions = list(starts)
        for shard, view in views.items():
            found, positions[shard] = _read_shard(
                services, view, tenant, starts[shard], retained[shard], 1 + limit // len(views), positions
            )
            changes += found
        has_more = any(positions[shard].number < it.next for shard, it in retained.items())
    return ChangePage(changes, ".".join(map(str, positions)), has_more)


def _parse_position(position: str, shards: int) -> list[ShardPosition | None]:
    """Returns the requested position in each shard; None for a shard that the position does not name."""
    if position in ("", OLDEST, NOW):
        return [None] * shards
    found = [POSITION_PATTERN.fullmatch(part) for part in position.split(".")]
    positions = [ShardPosition(int(match[1]), int(match[2] or "0", 16)) for match in found if match]
    if len(positions) > shards or len(found) != len(positions):
        raise invalid(
            f"{position[:100]!r} is not a position of this server: use one that the server gave you, {OLDEST!r} or "
            f"{NOW!r}."
        )
    return [*positions, *[None] * (shards - len(positions))]


def _retention(services: DataServices, view: View, tenant: str) -> ChangesKept:
    """Returns which records of the feed a shard retains.

    In the result, `copy` identifies this copy of the data, and `copy_start` is the number of the first record that
    the copy does not share with its original.
    """
    stored = view.get(services.keys.change_retention_key(tenant))
    retention = ChangesKept() if stored is None else ChangesKept.FromString(stored.removeprefix(FORMAT))
    # A recovered shard numbers its changes again from `copy_start` on, like another copy of the data. XOR gives it
    # a different `copy`, and changes nothing for a shard that was never recovered, whose recovery number is 0.
    retention.copy ^= recovery_number(view)
    return retention


def _resolve_start(position: str, requested: ShardPosition | None, retention: ChangesKept) -> ShardPosition:
    """Returns the position at which to continue in one shard. Raises PositionExpired."""
    first = retention.groups[0].first if retention.groups else retention.next
    if position == NOW:
        return ShardPosition(retention.next, retention.copy)
    if requested is None:
        return ShardPosition(first, retention.copy)
    if requested.copy != retention.copy and requested.number > retention.copy_start:
        raise PositionExpired(
            "This server was restored from a backup, or one of its shards was recovered, to a state older than the "
            f"position, so the changes in between are missing. Start again with {OLDEST!r} or {NOW!r}."
        )
    if requested.number < first:
        raise PositionExpired(
            f"The server no longer keeps the changes at this position. Continue with {OLDEST!r} or {NOW!r}."
        )
    return ShardPosition(requested.number, retention.copy)


def _read_shard(
    services: DataServices,
    view: View,
    tenant: str,
    start: ShardPosition,
    retention: ChangesKept,
    limit: int,
    positions: list[ShardPosition],
) -> tuple[list[Change], ShardPosition]:
    """Returns whole records with about `limit` changes. `positions` says how far each shard has been read."""
    keys = services.keys
    changes: list[Change] = []
    number, size = start.number, 0
    for _, value in view.scan(keys.change_key(tenant, number), keys.change_key(tenant, max(number, retention.next))):
        record = Changes.FromString(value.removeprefix(FORMAT))
        if record.HasField("follows") and positions[record.follows.shard].number < record.follows.number:
            break
        # The stored message has the same fields as Change, so its bytes convert it.
        changes += [Change.FromString(it.SerializeToString()) for it in record.changes]
        number, size = number + 1, size + len(value)
        if len(changes) >= limit or size >= PAGE_BYTES:
            break
    return changes, ShardPosition(number, start.copy)
