"""Takes masked values and titles out of the indexes, whose keys are not encrypted (10/E-9310).

The leader of the metadata creates the *index key*, which every later run takes at its start. It then hands that key to
all earlier runs, and records the end of this pass.
"""

from __future__ import annotations

import itertools
import secrets
from collections.abc import Iterator

from littlehorse._server.definitions import CLUSTER_SCOPE, Kind, MetadataChange
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.command_pb2 import Command, DigestMaskedValues
from littlehorse._server.search.store_views import open_stores
from littlehorse._server.services import Services
from littlehorse._server.storage.tree_keys import without_blobs
from littlehorse.model import WfRunId

MACHINE_VERSION = 23
"""Servers with an earlier one would index the values as before."""
COMPLETE = "complete"
INDEX_KEY_BYTES = 32
# Records that one step reads.
RECORDS_PER_STEP = 200
PROPOSAL_TIMEOUT_MS = 30_000


class MaskedValues:
    """Methods raise RpcError."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._pass: Iterator[bool] | None = None
        self.obstacle = ""
        """Why the pass cannot begin, if that needs an operator."""

    def is_complete(self) -> bool:
        """Returns whether all runs of the cluster have the index key."""
        is_complete = self._services.definitions.get(Kind.INDEX_KEY, CLUSTER_SCOPE, COMPLETE) is not None
        if is_complete:
            self.obstacle = ""
        return is_complete

    def step(self) -> bool:
        """Advances the pass; returns False if this server has to wait."""
        earlier = self._services.earlier_members(MACHINE_VERSION)
        self.obstacle = f"server {earlier[0]} has an earlier release: upgrade it" if earlier else ""
        steps, self._pass = self._pass or self._steps(), None
        if earlier or not self._services.require_cluster().leads_metadata():
            return False
        # After an error or a change of the leader, the pass begins again.
        if has_advanced := next(steps, False):
            self._pass = steps
        return has_advanced

    def _steps(self) -> Iterator[bool]:
        services, cluster = self._services, self._services.require_cluster()
        self._create("", secrets.token_bytes(INDEX_KEY_BYTES))
        # A tree that moves between shards could escape the pass.
        table = cluster.slot_table()
        if table.HasField("move"):
            return
        tenants = [stored.name for stored in services.definitions.all(Kind.TENANT, CLUSTER_SCOPE)]
        with open_stores(services, is_exact=True):
            pass  # the stores now have all runs that began without the key
        for tenant, shard in itertools.product(tenants, range(table.shards)):
            start = prefix = services.keys.trees_prefix(tenant)
            while keys := self._record_keys(shard, start, prefix + b"\xff"):
                self._hand_out(tenant, shard, keys)
                start = keys[-1] + b"\0"
                yield True
        if cluster.slot_table() == table:
            self._create(COMPLETE, b"1")
            yield True

    def _record_keys(self, shard: int, start: bytes, end: bytes) -> list[bytes]:
        others = [other for other in range(len(self._services.stores)) if other != shard]
        with open_stores(self._services, is_exact=False, without=others) as views:
            return [key for key, _ in itertools.islice(without_blobs(views[shard], start, end), RECORDS_PER_STEP)]

    def _hand_out(self, tenant: str, shard: int, record_keys: list[bytes]) -> None:
        paths = dict.fromkeys(tuple(path) for key in record_keys if (path := self._services.keys.run_path_of(key)))
        commands = [
            Command(tenant=tenant, digest_masked_values=DigestMaskedValues(wf_run_id=_run_id(path))).SerializeToString()
            for path in paths
        ]
        if rejection := next(filter(None, self._services.engine.propose(shard, commands, PROPOSAL_TIMEOUT_MS)), None):
            raise RpcError(Code.UNAVAILABLE, rejection)

    def _create(self, name: str, value: bytes) -> None:
        """Stores an entry unless it exists, and waits until all run shards have it."""
        definitions = self._services.definitions

        def evaluate() -> MetadataChange[None]:
            change: MetadataChange[None] = MetadataChange(None)
            if definitions.get(Kind.INDEX_KEY, CLUSTER_SCOPE, name) is None:
                change.put(definitions.key(Kind.INDEX_KEY, CLUSTER_SCOPE, name), value, None)
            return change

        definitions.change(evaluate)


def _run_id(path: tuple[str, ...]) -> WfRunId:
    return WfRunId(id=path[-1], parent_wf_run_id=_run_id(path[:-1]) if path[:-1] else None)
