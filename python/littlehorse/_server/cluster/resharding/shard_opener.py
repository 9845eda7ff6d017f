"""Adds run shards to a running server, on request of the leader of the metadata group."""

from __future__ import annotations

from collections.abc import Callable
from weakref import WeakSet

from littlehorse._server.cluster.placement.replica_service import ReplicaService
from littlehorse._server.cluster.resharding import shard_growth
from littlehorse._server.engine import Engine, stored_identity
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.record_pb2 import SlotTable
from littlehorse._server.internal.server_calls_pb2 import AddShardsRequest, AddShardsResponse
from littlehorse._server.monitoring import open_files
from littlehorse._server.storage.shard_stores import ShardStores
from littlehorse._server.storage.stored_state import conf_state, load_applied
from littlehorse.shard.store import StoreMemory

COPY_TIMEOUT = 2.0
"""How long a request waits for a copy of the stores. The leader repeats it."""


class ShardOpener:
    """Handles the `AddShardsRequest` of the metadata group's leader."""

    def __init__(
        self,
        stores: ShardStores,
        engine: Engine,
        replicas: ReplicaService,
        *,
        memory_bytes: int,
        files_in_use: int,
        has_space: Callable[[], bool],
    ) -> None:
        """The engine must not run yet. All stores share `memory_bytes`. `files_in_use` is the number of open files that
        the present parts of the server may need. `has_space` returns whether the disk has space for another store."""
        self._stores = stores
        self._engine = engine
        self._replicas = replicas
        self._memory_bytes = memory_bytes
        self._files_in_use = files_in_use
        self._has_space = has_space
        # A store that was just opened has only what is on the disk, so a slot table in it is durable.
        self._with_durable_table = WeakSet(store for store in stores if load_applied(store).HasField("slot_table"))

    def add_shards(self, request: AddShardsRequest) -> AddShardsResponse:
        """Opens the shards that this server lacks. Raises RpcError, whose message continues a sentence about it."""
        try:
            with self._stores.growing(COPY_TIMEOUT):
                for shard in range(len(self._replicas.run_stores), request.run_shards):
                    # The directory has the shard already if the engine has failed to open it.
                    if shard == self._stores.directory.run_shards:
                        self._add_to_directory(shard, list(request.first_voters))
                    self._engine.add_shard(shard, self._stores.get(shard))
                    self._replicas.add_run_store()
        except TimeoutError as error:
            raise RpcError(Code.UNAVAILABLE, "it is making a backup or a copy of its data") from error
        except OSError as error:
            raise RpcError(Code.FAILED_PRECONDITION, error.strerror or str(error)) from error
        return AddShardsResponse()

    def _add_to_directory(self, shard: int, first_voters: list[int]) -> None:
        if not self._has_space():
            raise RpcError(Code.FAILED_PRECONDITION, "its disk is nearly full")
        files = open_files.reserve_for_store(self._files_in_use, shard)
        table = self._persist_slot_table()
        identity = stored_identity(str(self._stores.directory.path))
        assert identity is not None, "the engine has made one"
        # Other servers get a copy later, as the plan says.
        is_stored = identity.server in first_voters
        self._stores.make_room_for_next(StoreMemory.buffer_bytes(self._memory_bytes, shard + 2), files)
        shard_growth.add_shard(self._stores, table, conf_state(identity.cluster, first_voters) if is_stored else None)
        self._files_in_use += files

    def _persist_slot_table(self) -> SlotTable:
        """Writes the slot table of every store to the disk. Returns the table for a new shard, which owns no slot.

        The leader has sent the table to all shards before its request.
        """
        table = SlotTable()
        for shard, store in self._stores.each_in_use():
            if shard == METADATA_SHARD or not load_applied(store).HasField("slot_table"):
                self._engine.flush(shard)
            if not load_applied(store).HasField("slot_table"):
                raise RpcError(Code.UNAVAILABLE, "it has not caught up with the other servers")
            if store not in self._with_durable_table:
                store.persist()
                self._with_durable_table.add(store)
            if shard == METADATA_SHARD:
                table.shards = load_applied(store).slot_table.shards
        return table
