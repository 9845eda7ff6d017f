"""Describes the health of a worker (spec 09 section 7.1).

A *heartbeat* is here the worker's periodic RegisterTaskWorker call, and not the heartbeat of an attempt.
"""

from __future__ import annotations

from enum import Enum

from littlehorse.model.service_pb2 import RegisterTaskWorkerResponse


class TaskWorkerHealthReason(Enum):
    """The reason for the health of a worker."""

    HEALTHY = "HEALTHY"
    UNHEALTHY = "UNHEALTHY"
    SERVER_REBALANCING = "SERVER_REBALANCING"


class LHTaskWorkerHealth:
    """The health of a worker. Instances are equal if their values are."""

    def __init__(self, healthy: bool, reason: TaskWorkerHealthReason) -> None:
        self.healthy = healthy
        self.reason = reason

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, LHTaskWorkerHealth):
            return NotImplemented
        return self.healthy == other.healthy and self.reason is other.reason

    def __hash__(self) -> int:
        return hash((self.healthy, self.reason))

    def __repr__(self) -> str:
        return f"LHTaskWorkerHealth(healthy={self.healthy}, reason={self.reason.value})"


class LHLivenessController:
    """Determines the health of a worker and of the cluster from the responses to heartbeats."""

    def __init__(self) -> None:
        self._is_worker_healthy = True
        self._is_cluster_healthy = True
        self._keep_running = True

    def notify_worker_failure(self) -> None:
        """Records a failed heartbeat."""
        self._is_worker_healthy = False

    def notify_success_call(self, reply: RegisterTaskWorkerResponse) -> None:
        """Records a successful heartbeat. Without information about the cluster, the cluster counts as healthy."""
        self._is_worker_healthy = True
        self._is_cluster_healthy = reply.is_cluster_healthy if reply.HasField("is_cluster_healthy") else True

    @property
    def is_worker_healthy(self) -> bool:
        """Whether the latest heartbeat succeeded."""
        return self._is_worker_healthy

    @property
    def is_cluster_healthy(self) -> bool:
        """Whether the cluster reported that it is healthy."""
        return self._is_cluster_healthy

    @property
    def keep_worker_running(self) -> bool:
        """Whether the worker has not been stopped."""
        return self._keep_running

    def stop(self) -> None:
        """Stops the worker."""
        self._keep_running = False

    def health(self) -> LHTaskWorkerHealth:
        """Returns the health of the worker. Problems of the cluster take precedence."""
        if not self._is_cluster_healthy:
            return LHTaskWorkerHealth(False, TaskWorkerHealthReason.SERVER_REBALANCING)
        if not self._is_worker_healthy:
            return LHTaskWorkerHealth(False, TaskWorkerHealthReason.UNHEALTHY)
        return LHTaskWorkerHealth(True, TaskWorkerHealthReason.HEALTHY)
