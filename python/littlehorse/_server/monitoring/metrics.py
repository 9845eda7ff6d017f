"""Exposes metrics to Prometheus. `python -m littlehorse._server.monitoring.metrics` prints the table of all metrics.

The names `lh_*` and `grpc_server_*` are those that dashboards and alerts of LittleHorse use (08/M-1).
"""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from littlehorse._process.loggers import logger_of
from littlehorse._server.errors import RpcError
from littlehorse._server.monitoring.metric_samples import Sample
from littlehorse._server.monitoring.server_status import Status

if TYPE_CHECKING:
    from prometheus_client import Metric

logger = logger_of(__name__)

METRICS = {
    "lh_ready": ("gauge", "1 while the server serves its callers, as /readiness says"),
    "lh_problems": ("gauge", "Number of problems that need attention; /status names them"),
    "lh_commands_processed": (
        "counter",
        "Commands that the server has executed, for run shards (core) and for definitions (metadata)",
    ),
    "lh_subcommands_processed": ("counter", "The same commands by kind"),
    "lh_runs_ended": ("counter", "Runs that have ended, by workflow and status"),
    "lh_in_memory_task_queue_size": ("gauge", "Tasks that wait for a worker"),
    "lh_task_queue_age_seconds": ("gauge", "Time for which the oldest of these tasks has waited"),
    "lh_tasks_running": ("gauge", "Tasks that workers are executing"),
    "lh_task_workers": ("gauge", "Workers of the task that have registered in the last 90 seconds"),
    "lh_task_failing_calls": ("gauge", "Calls that need another attempt, if their task keeps failing; otherwise 0"),
    "lh_cache_size": ("gauge", "Entries held in memory: definitions, tenants and principals"),
    "lh_connections": ("gauge", "Open connections of clients"),
    "lh_disk_space": (
        "gauge",
        "0 = enough, 1 = the log is cut early, 2 = no new runs, 3 = only deletions, 4 = only reads",
    ),
    "lh_log_write_seconds": (
        "histogram",
        "Duration of each write of the log with its sync, which is the latency of the disk",
    ),
    "lh_log_write_pending_seconds": ("gauge", "Duration so far of the write in progress"),
    "lh_invariant_violations": ("counter", "Impossible states that the engine has met; each is a bug to report"),
    "lh_other_disk_space": ("gauge", "The value of lh_disk_space at another server, as this server last heard"),
    "lh_other_write_pending_seconds": ("gauge", "Duration so far of another server's write, as this server last heard"),
    "lh_other_responds": ("gauge", "1 while another server of the cluster responds to this one"),
    "lh_removed": ("gauge", "1 once the cluster has removed this server"),
    "lh_duplicate": ("gauge", "1 once the others have refused this server as a duplicate of a member"),
    "lh_clock_ahead_seconds": (
        "gauge",
        "How far the clock of this server is ahead of those of most servers of its cluster; below 0 = behind",
    ),
    "lh_shard_applied_index": ("gauge", "Last log entry that the shard has applied"),
    "lh_shard_recovery_lag": ("gauge", "Log entries that the shard must still apply again before it serves"),
    "lh_shard_recovered_entries": ("gauge", "Log entries that the last start had to apply again"),
    "lh_shard_leader": ("gauge", "Number of the server that leads the shard, as far as this server knows; 0 = none"),
    "lh_shard_leads": ("gauge", "1 while this server leads the shard"),
    "lh_shard_term": ("gauge", "Increases with every election of a leader"),
    "lh_shard_unapplied_entries": ("gauge", "Log entries that this server has and has not yet applied"),
    "lh_shard_stalled_seconds": ("gauge", "Time for which this server has had such entries without applying any"),
    "lh_shard_missing_replicas": ("gauge", "Replicas that the shard lacks or that do not work; only its leader has it"),
    "lh_shard_busy_seconds": ("counter", "Time for which the shard has occupied its thread"),
    "lh_backup_age_seconds": ("gauge", "Time since the latest backup that this server has made; absent without one"),
    "lh_archive_lag_seconds": ("gauge", "Age of the last moment in this server's archive; absent without an archive"),
    "lh_certificate_valid_seconds": ("gauge", "Time until the certificate in a file expires; below 0 = it has expired"),
    "lh_spans_exported": ("counter", "Spans of traced runs that the collector has accepted"),
    "lh_spans_queued": ("gauge", "Spans that wait for their export"),
    "lh_spans_dropped": ("counter", "Spans that are lost, by reason: queue_full or export_failed"),
    "grpc_server_requests_received_messages": ("counter", "Messages of clients"),
    "grpc_server_responses_sent_messages": ("counter", "Messages to clients"),
    "grpc_server_processing_duration_seconds": ("summary", "Calls by status, and their duration"),
    "grpc_server_processing_duration_seconds_max": (
        "gauge",
        "Longest call since the start, among those that were timed",
    ),
    "disk_free_bytes": ("gauge", "Free space on the disk of the data directory"),
    "disk_total_bytes": ("gauge", "Size of the disk of the data directory"),
}
"""Type and meaning by name. Prometheus appends `_total` to the names of counters."""

_SUFFIXES = ("", "_total", "_bucket", "_count", "_sum")


class Exposition:
    """Collects the metrics of one server for Prometheus."""

    def __init__(
        self,
        status: Callable[[], Status],
        work: Callable[[], Iterable[Sample]],
        data_dir: Path,
        cluster_id: str,
        gauges: Sequence[Callable[[], Iterable[Sample]]] = (),
    ) -> None:
        """`work` returns the metrics that only a ready server has, and `gauges` return further ones; `cluster_id` is
        a label of all metrics."""
        self._status = status
        self._work = work
        self._gauges = gauges
        self._data_dir = data_dir
        self._cluster = {"lh_cluster_id": cluster_id}

    def text(self) -> tuple[str, bytes]:
        """Returns content type and text."""
        # Imported on the first request: many installations have no Prometheus.
        from prometheus_client import CONTENT_TYPE_LATEST, CollectorRegistry, generate_latest

        registry = CollectorRegistry(auto_describe=False)
        registry.register(self)
        return CONTENT_TYPE_LATEST, generate_latest(registry)

    def collect(self) -> Iterator[Metric]:
        """Yields all metrics, including those of the process (`process_*`)."""
        from prometheus_client import Metric, ProcessCollector

        found: dict[str, Metric] = {}
        for name, labels, value in self._samples():
            family = _family(name)
            if family not in found:
                kind, meaning = METRICS[family]
                found[family] = Metric(family, meaning, kind)
            found[family].add_sample(name, dict(labels) | self._cluster, value)
        yield from found.values()
        for metric in ProcessCollector(registry=None).collect():
            metric.samples = [sample._replace(labels=sample.labels | self._cluster) for sample in metric.samples]
            yield metric

    def _samples(self) -> Iterable[Sample]:
        status = self._status()
        yield "lh_ready", [], float(status.is_ready)
        yield "lh_problems", [], float(len(status.problems))
        yield from status.samples
        for gauge in [*self._gauges, self._work] if status.is_ready else self._gauges:
            try:
                yield from gauge()
            except (RpcError, RuntimeError, OSError, ValueError) as error:  # the other metrics are still needed
                logger.warning("some metrics are missing: %s", error)
        disk = shutil.disk_usage(self._data_dir)
        yield "disk_free_bytes", [], float(disk.free)
        yield "disk_total_bytes", [], float(disk.total)


def _family(sample: str) -> str:
    """Returns the metric to which a sample belongs: the longest matching name."""
    names = (sample.removesuffix(suffix) for suffix in _SUFFIXES if sample.endswith(suffix))
    return next(name for name in names if name in METRICS)


def markdown() -> str:
    """Returns the table of metrics as Markdown."""
    lines = ["| Metric | Type | Meaning |", "|---|---|---|"]
    for name, (kind, meaning) in METRICS.items():
        exported = f"{name}_total" if kind == "counter" else name
        lines.append(f"| `{exported}` | {kind} | {meaning} |")
    return "\n".join(lines)


if __name__ == "__main__":
    print(markdown())
