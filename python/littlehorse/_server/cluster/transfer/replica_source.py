"""Sends copies of single shards to servers that shall store them."""

from __future__ import annotations

import shutil
import threading
import time
from pathlib import Path
from typing import Protocol

from littlehorse._server.cluster.membership.groups import GroupEngine, GroupStatus
from littlehorse._server.cluster.transfer.file_chunks import read_chunk
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.server_calls_pb2 import (
    FinishReplicaRequest,
    FinishReplicaResponse,
    GroupMembersRequest,
    GroupMembersResponse,
    PrepareReplicaRequest,
    PrepareReplicaResponse,
    ReadReplicaRequest,
    ReadReplicaResponse,
)
from littlehorse._server.storage.data_copy import checkpoint_store
from littlehorse._server.storage.shard_stores import ShardStores

IDLE_SECONDS = 60.0
"""After this time without a request a copy is deleted: its links would keep old tables on the disk."""


class SourceEngine(GroupEngine, Protocol):
    """Methods of `littlehorse._core.Engine` that are used here."""

    def applied_erasures(self, /) -> int: ...


class ReplicaSource:
    """Makes checkpoints of this server's stores for other servers, each in a folder of its own."""

    def __init__(self, stores: ShardStores, engine: SourceEngine) -> None:
        """Deletes the leftovers of a killed server."""
        self._stores = stores
        self._engine = engine
        self._copies = stores.directory.path / "replicas"
        self._last_requests: dict[Path, float] = {}
        self._lock = threading.Lock()
        self.this = 0
        """Number of this server, once it is known."""
        shutil.rmtree(self._copies, ignore_errors=True)

    def prepare(self, request: PrepareReplicaRequest) -> PrepareReplicaResponse:
        """Makes a new copy, in place of the previous one, for a member of the group. Raises RpcError."""
        group = self._group(request.shard)
        if request.server not in group.members:
            # Waiting here would occupy a thread that other calls need.
            raise RpcError(Code.UNAVAILABLE, f"Server {request.server} is not a member of shard {request.shard} yet.")
        # The flush brings the addition of a learner to the store. It needs a majority, which a group may lack until
        # an outdated voter has its copy.
        if request.server not in group.voters:
            self._engine.flush(request.shard)
        store = self._stores.get(request.shard)
        if store is None:
            raise RpcError(Code.UNAVAILABLE, f"This server does not store shard {request.shard}.")
        copy = self._path(request)
        with self._lock:
            self._last_requests[copy] = time.monotonic()
            shutil.rmtree(copy, ignore_errors=True)
            copy.parent.mkdir(parents=True, exist_ok=True)
            checkpoint_store(store, copy, self._engine.applied_erasures)
            return PrepareReplicaResponse(files={path.name: path.stat().st_size for path in copy.iterdir()})

    def _group(self, shard: int) -> GroupStatus:
        return next(group for group in self._engine.group_statuses() if group.shard == shard)

    def _path(self, request: PrepareReplicaRequest | ReadReplicaRequest | FinishReplicaRequest) -> Path:
        return self._copies / f"{request.shard}-{request.server}"

    def read(self, request: ReadReplicaRequest) -> ReadReplicaResponse:
        """Returns a chunk of a file. Raises RpcError."""
        copy = self._path(request)
        path = copy / request.name
        if path.parent != copy or not path.is_file():
            raise RpcError(Code.NOT_FOUND, f"There is no file {request.name!r} in this copy: start it again.")
        self._last_requests[copy] = time.monotonic()
        return ReadReplicaResponse(chunk=read_chunk(path, request.offset, self._stores.get(request.shard)))

    def finish(self, request: FinishReplicaRequest) -> FinishReplicaResponse:
        """Deletes a copy."""
        self._delete(self._path(request))
        return FinishReplicaResponse()

    def members(self, request: GroupMembersRequest) -> GroupMembersResponse:
        """Returns the members of a group that this server leads, as a majority has confirmed. Raises RpcError."""
        # A flush succeeds only on a shard whose leader has a majority, so it confirms the members.
        self._engine.flush(request.shard)
        group = self._group(request.shard)
        if group.leader != self.this or group.is_changing:
            raise RpcError(Code.UNAVAILABLE, f"Shard {request.shard} is changing its leader or its members.")
        return GroupMembersResponse(servers=sorted(group.members))

    def delete_idle(self) -> None:
        """Deletes the copies that their receivers have abandoned."""
        idle = [copy for copy, last in list(self._last_requests.items()) if time.monotonic() - last > IDLE_SECONDS]
        for copy in idle:
            self._delete(copy)

    def _delete(self, copy: Path) -> None:
        with self._lock:
            self._last_requests.pop(copy, None)
            shutil.rmtree(copy, ignore_errors=True)
