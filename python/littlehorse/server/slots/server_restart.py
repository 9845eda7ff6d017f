"""Starts a server again in its process, with more run shards, on request of the leader of the metadata group."""

from __future__ import annotations

from collections.abc import Callable

from littlehorse.server.errors import Code, RpcError
from littlehorse.server.internal.server_calls_pb2 import RestartRequest, RestartResponse
from littlehorse.server.monitoring import open_files
from littlehorse.server.replicas.replica_service import ReplicaService
from littlehorse.server.replicas.server_calls import CallingEngine, call


class ServerRestart:
    """Sends such requests to any server, and receives those for this one."""

    def __init__(
        self,
        engine: CallingEngine,
        replicas: ReplicaService,
        stop_server: Callable[[], None],
        has_space: Callable[[], bool],
    ) -> None:
        """`has_space` returns whether the disk has space for another store."""
        self.requested: RestartRequest | None = None
        """The shards with which the next server of this process must start; None = no restart is due."""
        self.has_plan = False
        """Whether servers store only some shards, so that only the first voters create the new ones."""
        self._engine = engine
        self._replicas = replicas
        self._stop_server = stop_server
        self._has_space = has_space
        replicas.calls.offer(RestartRequest, self._on_request)

    def request(self, this: int, server: int, request: RestartRequest) -> None:
        """Makes a server restart; `this` is the number of this one. Raises RpcError if it cannot."""
        if server == this:
            self._on_request(request)
        else:
            call(self._engine, server, request, RestartResponse)

    def _on_request(self, request: RestartRequest) -> RestartResponse:
        if self.requested is None and request.run_shards > len(self._replicas.run_stores):
            if not self._has_space():
                raise RpcError(Code.FAILED_PRECONDITION, "its disk is nearly full")
            if request.run_shards > open_files.shards_max():
                raise RpcError(Code.FAILED_PRECONDITION, "its hard limit of open files (`ulimit -Hn`) is too low")
            self.has_plan = bool(self._replicas.plan())
            self.requested = request
            self._stop_server()
        return RestartResponse()
