"""Answers the requests for probes, status and metrics (08 section 10)."""

from __future__ import annotations

import json
import os
import time
from collections.abc import Callable
from datetime import UTC, datetime
from http import HTTPStatus
from pathlib import Path

from littlehorse._connection.admin.admin_pb2 import ArchiveStatus
from littlehorse._connection.http_server import TEXT_TYPE, Response
from littlehorse._process.own_version import own_commit, own_version
from littlehorse._server.monitoring.metrics import Exposition
from littlehorse._server.monitoring.server_status import Status

_JSON = "application/json"
_PROBES = frozenset(("/liveness", "/readiness"))

HttpResponse = Response


class Health:
    """Handlers of the HTTP paths."""

    def __init__(
        self,
        status: Callable[[], Status],
        metrics: Exposition,
        data_dir: Path,
        archive: Callable[[], ArchiveStatus] = ArchiveStatus,
        *,
        has_only_probes: bool = False,
    ) -> None:
        self._status = status
        self._archive = archive
        self._metrics = metrics
        self._data_dir = data_dir
        self.paths: dict[str, Callable[[], HttpResponse]] = {
            "/liveness": self._liveness,
            "/readiness": self._readiness,
            "/status": self._status_response,
            "/standby-status": self._standbys_response,
            "/metrics": self._metrics_response,
            "/diskUsage": self._disk_usage,
        }
        if has_only_probes:
            self.paths |= dict.fromkeys(self.paths.keys() - _PROBES, _refusal)

    def _liveness(self) -> HttpResponse:
        status = self._status()
        if status.state.is_alive:
            return HttpResponse(HTTPStatus.OK, TEXT_TYPE, b"OK!")
        return HttpResponse(HTTPStatus.INTERNAL_SERVER_ERROR, TEXT_TYPE, b"The server has failed and must be restarted")

    def _readiness(self) -> HttpResponse:
        status = self._status()
        if status.is_ready:
            return HttpResponse(HTTPStatus.OK, TEXT_TYPE, "\n".join(["OK!", *status.problems]).encode())
        state = f"The server is {status.state.lower()}{', but not ready' if status.obstacle else ''}"
        reasons = "\n".join(filter(None, [status.obstacle, *status.problems]))
        text = f"{state}: {reasons}" if reasons else state
        return HttpResponse(HTTPStatus.INTERNAL_SERVER_ERROR, TEXT_TYPE, text.encode())

    def _status_response(self) -> HttpResponse:
        status = self._status()
        host, _, port = status.address.rpartition(":")
        shards = {labels["shard"]: int(applied) for labels, applied in status.samples.by_name("lh_shard_applied_index")}
        lags = {labels["shard"]: int(lag) for labels, lag in status.samples.by_name("lh_shard_recovery_lag")}
        content = {
            "host": host,
            "port": int(port or 0),
            "instanceId": os.getpid(),
            "version": own_version(),
            "commit": own_commit() or None,
            "coreState": status.state,
            "problems": status.problems,
            "openToAll": status.open_to_all,
            "archive": _archive_content(self._archive()),
            "activeTasks": [
                {"partition": shard, "processingLag": lags[shard], "changelogEndOffset": applied + lags[shard]}
                for shard, applied in shards.items()
            ],
            "standbyTasks": [],
            "restorations": [{"partition": shard, "remaining": lag} for shard, lag in lags.items() if lag],
        }
        return HttpResponse(HTTPStatus.OK, _JSON, json.dumps(content, indent=2).encode())

    def _standbys_response(self) -> HttpResponse:
        samples = self._status().samples
        content = {
            labels["shard"]: {
                "position": int(applied),
                "lag": int(samples.total("lh_shard_recovery_lag", shard=labels["shard"])),
            }
            for labels, applied in samples.by_name("lh_shard_applied_index")
        }
        return HttpResponse(HTTPStatus.OK, _JSON, json.dumps(content, indent=2).encode())

    def _metrics_response(self) -> HttpResponse:
        return HttpResponse(HTTPStatus.OK, *self._metrics.text())

    def _disk_usage(self) -> HttpResponse:
        return HttpResponse(HTTPStatus.OK, _JSON, json.dumps({"diskUsageBytes": _bytes_below(self._data_dir)}).encode())


def _refusal() -> HttpResponse:
    text = (
        "This port needs no login, and metrics have the names of tenants, workflows and tasks. To publish them, start "
        "the server with --health HOST:PORT, and an address that only your monitoring can reach."
    )
    return HttpResponse(HTTPStatus.FORBIDDEN, TEXT_TYPE, text.encode())


def _archive_content(archive: ArchiveStatus) -> dict[str, object] | None:
    """Returns which moments can be restored from this server's archive; None if its log is not archived."""
    if not archive.directory:
        return None
    first, last = (
        max((getattr(server, name) for server in archive.servers), default=0) for name in ("first_ms", "last_ms")
    )
    behind = max(time.time() - last / 1000, 0) if last else None
    return {
        "directory": archive.directory,
        "from": _utc_text(first),
        "until": _utc_text(last),
        "secondsBehind": None if behind is None else round(behind, 1),
    }


def _utc_text(ms: int) -> str | None:
    return datetime.fromtimestamp(ms / 1000, UTC).isoformat(timespec="milliseconds") if ms else None


def _bytes_below(folder: Path) -> int:
    """Returns the disk space of the files below a folder, some of which may be deleted meanwhile."""
    total = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            try:
                total += os.stat(os.path.join(parent, name)).st_blocks * 512
            except FileNotFoundError:
                continue
    return total
