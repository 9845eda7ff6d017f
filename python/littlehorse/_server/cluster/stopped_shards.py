"""Finds the run shards that have lost their majority, so that searches and deployments need not wait for them."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable

from littlehorse._connection.admin.cluster_view import ClusterView
from littlehorse._server.cluster.cluster_status import cluster_status
from littlehorse._server.cluster.local_member import Membership
from littlehorse._server.cluster.membership.group_plan import VOTERS_MIN
from littlehorse._server.cluster.membership.groups import shard_name
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.internal.cluster_pb2 import SERVER_REMOVED

SILENT_MIN = VOTERS_MIN // 2 + 1
"""Fewer silent servers stop no shard."""
GRACE_SECONDS = 3.0
"""How long a majority must be missing: busy servers also fall silent for a moment."""
POLL_SECONDS = 0.25
"""Time between two checks of which servers are silent, while no shard is known to have stopped."""
STATUS_SECONDS = 10.0
"""How long the status of the other servers is used while the same ones are silent."""
FORGET_SECONDS = 60.0
"""After so long without a check, the silent servers may have been back in between."""


class StoppedShards:
    """The stopped shards as this server sees them. Other servers are asked only while several are silent."""

    def __init__(
        self,
        cluster: Membership,
        clock: Callable[[], float] = time.monotonic,
        sleep: Callable[[float], None] = time.sleep,
    ) -> None:
        self._cluster = cluster
        self._clock = clock
        self._sleep = sleep
        self._lock = threading.Lock()
        self._silent: set[int] = set()
        # Shard without a majority -> since when, and whether this server stores it.
        self._shards: dict[int, tuple[float, bool]] = {}
        self._checked_at = self._asked_at = -math.inf

    def __call__(self, *, only_remote: bool = False) -> list[int]:
        """Returns the stopped run shards; with `only_remote`, those that this server does not store. Raises RpcError.

        It waits until the majority of each has been missing for GRACE_SECONDS, or is back. It returns none if the
        metadata group has stopped, too: this server itself may be cut off.
        """
        while self._cluster.has_peers:
            with self._lock:
                self._check()
                found = {
                    shard: since for shard, (since, stored) in self._shards.items() if not (only_remote and stored)
                }
            if all(self._clock() - since >= GRACE_SECONDS for since in found.values()):
                return sorted(found)
            self._sleep(POLL_SECONDS)
        return []

    def _check(self) -> None:
        now = self._clock()
        if not self._shards and now - self._checked_at < POLL_SECONDS:
            return
        cluster = self._cluster
        members = {number for number, entry in cluster.known_servers().items() if entry.state != SERVER_REMOVED}
        silent = members - cluster.responding_servers() - {cluster.this.number}
        if len(silent) < SILENT_MIN:
            self._shards = {}
        elif silent != self._silent or now - self._asked_at >= STATUS_SECONDS:
            known = self._shards if now - self._checked_at < FORGET_SECONDS else {}
            self._shards = {
                shard: (known[shard][0] if shard in known else now, is_stored)
                for shard, is_stored in self._without_majority().items()
            }
            self._asked_at = self._clock()
        self._silent, self._checked_at = silent, self._clock()

    def _without_majority(self) -> dict[int, bool]:
        """Returns the run shards of which most voters are silent, and whether this server stores each."""
        status = cluster_status(self._cluster, with_others=True)
        view = ClusterView(status, status.others)
        # A shard that is being added has no voters yet.
        found = [it for it in status.shards if view.voters[it.shard] and not view.has_majority(it.shard)]
        if any(it.shard == shard_name(METADATA_SHARD) for it in found):
            return {}
        return {int(it.shard): bool(it.voters) for it in found}
