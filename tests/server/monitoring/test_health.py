"""Tests probes and metrics."""

from __future__ import annotations

import http.client
import json
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import grpc
import pytest

from littlehorse._server.backup.backup_list import BackupEntry, BackupList
from littlehorse._server.monitoring import health_port, health_server
from littlehorse._server.monitoring.health import Health
from littlehorse._server.monitoring.metric_samples import MetricSamples
from littlehorse._server.monitoring.metrics import METRICS, Exposition, markdown
from littlehorse._server.monitoring.server_status import ServerLifecycle, State
from littlehorse._server.server import health_handlers
from littlehorse._server.settings.config import resolve_settings
from littlehorse.model import LittleHorseStub, PutTaskDefRequest, TaskDefId
from tests.server.processes import Start, address_of
from tests.support.driver import eventually

parser = pytest.importorskip("prometheus_client.parser", reason="a metric is what Prometheus reads")

DAY = [("lh_shard_applied_index", [("shard", "0")], 70.0), ("lh_shard_recovery_lag", [("shard", "0")], 30.0)]


def fetch(url: str, path: str, method: str = "GET") -> tuple[int, str, str]:
    """Sends a request; returns status, content type and body. Fails if the connection stays open."""
    connection = http.client.HTTPConnection(url.removeprefix("http://").rstrip("/"), timeout=10)
    connection.request(method, path)
    response = connection.getresponse()
    assert response.getheader("Connection") == "close"
    return response.status, response.getheader("Content-Type", ""), response.read().decode()


QUEUE = ("lh_in_memory_task_queue_size", [("tenant_id", "default"), ("task_name", "greet")], 5.0)


@pytest.fixture
def lifecycle() -> ServerLifecycle:
    """The state of a starting server."""
    return ServerLifecycle(lambda: MetricSamples(DAY))


@pytest.fixture
def url(lifecycle: ServerLifecycle, tmp_path: Path) -> Iterator[str]:
    """URL of its probes."""
    metrics = Exposition(lifecycle.status, lambda: [QUEUE], tmp_path, "shop")
    with health_port.serving("127.0.0.1:0", Health(lifecycle.status, metrics, tmp_path)) as opening:
        http = opening.result()
        assert http is not None
        yield http.url


def test_liveness_and_readiness_by_state(lifecycle: ServerLifecycle, url: str) -> None:
    """08/H-1: alive unless only a restart helps, ready only while it serves."""
    seen = []
    for state in State:
        lifecycle.set_state(state)
        seen.append((state, fetch(url, "/liveness")[0], fetch(url, "/readiness")[0]))
    assert seen == [
        (State.STARTING, 200, 500),
        (State.RUNNING, 200, 200),
        (State.STOPPING, 200, 500),
        (State.FAILED, 500, 500),
    ]
    lifecycle.set_state(State.RUNNING)
    assert fetch(url, "/liveness")[0] == 500, "a failure is for good"


def test_problems_are_named(lifecycle: ServerLifecycle, url: str) -> None:
    """A server with a problem stays ready, and reports the problem."""
    lifecycle.set_state(State.RUNNING)
    assert fetch(url, "/readiness") == (200, "text/plain; charset=utf-8", "OK!")
    lifecycle.sources.append(lambda: ["the disk is nearly full"])
    assert fetch(url, "/readiness") == (200, "text/plain; charset=utf-8", "OK!\nthe disk is nearly full")
    assert json.loads(fetch(url, "/status")[2])["problems"] == ["the disk is nearly full"]


def test_a_server_that_is_not_ready_names_all_problems(lifecycle: ServerLifecycle) -> None:
    """03/E-1515, 03/E-1516: a shard that waits for an election is none yet."""
    stalled = [("lh_shard_stalled_seconds", [("shard", shard)], it) for shard, it in (("0", 2), ("1", 9), ("2", 7))]
    lifecycle.samples, lifecycle.obstacle = lambda: MetricSamples(stalled), lambda: "it has no leader"
    lifecycle.set_state(State.RUNNING)
    health = Health(lifecycle.status, Exposition(lifecycle.status, list, Path(), "shop"), Path())
    assert health.paths["/readiness"]()[2].decode().splitlines() == [
        "The server is running, but not ready: it has no leader",
        "writes to shard 1 and 1 more have not been committed on this server for 9 s",
    ]


def test_a_failing_gauge_leaves_the_others(lifecycle: ServerLifecycle, tmp_path: Path) -> None:
    """03/E-1517: the age of a backup counts also after it was moved."""
    backups = BackupList(tmp_path)
    assert backups.samples(9_000) == []
    backups.add(BackupEntry(str(tmp_path / "moved"), 2_000))
    (tmp_path / "damaged").mkdir()
    (tmp_path / "damaged" / "backups.json").write_text("[")
    gauges = [lambda: BackupList(tmp_path / "damaged").samples(9_000), lambda: backups.samples(9_000)]
    assert (
        b'lh_backup_age_seconds{lh_cluster_id="a"} 7.0'
        in Exposition(lifecycle.status, list, tmp_path, "a", gauges).text()[1]
    )


def test_a_stuck_disk_is_a_problem() -> None:
    """No error would report it, because writers only wait."""
    stuck = ServerLifecycle(lambda: MetricSamples([("lh_log_write_pending_seconds", [], 12.4)]))
    assert stuck.status().problems == ["the disk has been busy with one write of the log for 12 s"]


def test_status_reports_the_progress_of_recovery(lifecycle: ServerLifecycle, url: str) -> None:
    """08/H-1, 08/F-5: entries that must still be applied are reported as a restoration."""
    lifecycle.set_state(State.STARTING, "127.0.0.1:2023")
    status, kind, body = fetch(url, "/status")
    content = json.loads(body)
    assert (status, kind) == (200, "application/json")
    assert (content["host"], content["port"], content["coreState"]) == ("127.0.0.1", 2023, "STARTING")
    assert content["version"]
    assert len(content["commit"]) == 8
    assert content["openToAll"] == []
    lifecycle.set_listening(["0.0.0.0:2023"])
    assert json.loads(fetch(url, "/status")[2])["openToAll"] == ["0.0.0.0:2023"]
    assert content["activeTasks"] == [{"partition": "0", "processingLag": 30, "changelogEndOffset": 100}]
    assert content["restorations"] == [{"partition": "0", "remaining": 30}]


def test_standby_status_reports_applied_entries(url: str) -> None:
    """08/H-1: each server reports its own replicas."""
    status, kind, body = fetch(url, "/standby-status")
    assert (status, kind, json.loads(body)) == (200, "application/json", {"0": {"position": 70, "lag": 30}})


def test_disk_usage(url: str, tmp_path: Path) -> None:
    """The size includes everything below the data directory."""
    (tmp_path / "log").mkdir()
    (tmp_path / "log" / "1").write_bytes(b"x" * 100_000)
    assert json.loads(fetch(url, "/diskUsage")[2])["diskUsageBytes"] >= 100_000


@pytest.mark.parametrize(
    ("method", "path", "status"),
    [("POST", "/liveness", 405), ("GET", "//liveness", 404), ("GET", "/", 404), ("GET", "/liveness?x=1", 404)],
)
def test_only_exact_paths_are_read(url: str, method: str, path: str, status: int) -> None:
    """08/H-1: other paths and methods are errors."""
    assert fetch(url, path, method)[0] == status


def test_head_gets_no_body(url: str) -> None:
    """08/H-1: load balancers probe with it."""
    host, _, port = url.removeprefix("http://").rstrip("/").rpartition(":")
    with socket.create_connection((host, int(port)), timeout=10) as connection:
        connection.sendall(b"HEAD /liveness HTTP/1.1\r\nHost: localhost\r\n\r\n")
        received = b"".join(iter(lambda: connection.recv(4096), b""))
    assert received.startswith(b"HTTP/1.1 200 ")
    assert received.endswith(b"Content-Length: 3\r\nConnection: close\r\n\r\n")


def test_a_failing_handler_is_logged(lifecycle: ServerLifecycle, url: str, caplog: pytest.LogCaptureFixture) -> None:
    """The response has no internal details."""

    def broken() -> list[str]:
        raise KeyError("a secret")

    lifecycle.sources.append(broken)
    assert fetch(url, "/status") == (500, "text/plain; charset=utf-8", "Internal server error")
    assert "a secret" in caplog.text


def test_the_server_starts_if_the_port_is_in_use(
    lifecycle: ServerLifecycle, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """A server must start even if the port for probes is in use."""
    metrics = Exposition(lifecycle.status, list, tmp_path, "shop")
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        with health_port.serving(address, Health(lifecycle.status, metrics, tmp_path)) as opening:
            assert opening.result() is None
    assert f"cannot listen on {address}" in caplog.text


def test_broken_probes_do_not_affect_the_server(
    lifecycle: ServerLifecycle, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """The log has the stack trace."""

    def fail(*_: object) -> None:
        raise AttributeError("a mistake of ours")

    monkeypatch.setattr(health_server, "serve", fail)
    with health_port.serving(
        "127.0.0.1:0", Health(lifecycle.status, Exposition(lifecycle.status, list, tmp_path, "a"), tmp_path)
    ):
        pass
    assert "a mistake of ours" in caplog.text


def test_the_default_address() -> None:
    """08/I-2: port 1822 on the host of the gRPC listener."""
    assert health_port.default_address("0.0.0.0:2023") == "0.0.0.0:1822"
    assert health_port.default_address("[::1]:0") == "[::1]:0"


@pytest.mark.parametrize(
    ("settings", "status"),
    [
        ("--listen 0.0.0.0:2023", 403),
        ("--listen 0.0.0.0:2023 --health 0.0.0.0:1822", 200),
        ("--listen 0.0.0.0:2023 --trusted-network", 200),
        ("--listen 127.0.0.1:2023", 200),
    ],
)
def test_other_machines_get_only_the_probes(
    lifecycle: ServerLifecycle, tmp_path: Path, settings: str, status: int
) -> None:
    """08/E-7903"""
    flags = f"{settings} --data-dir {tmp_path} --tls-cert c --tls-key k --client-ca ca"
    config = resolve_settings(flags.split(), "lh server start", {}).config
    paths = health_handlers(config, lifecycle).paths
    lifecycle.set_state(State.RUNNING, "127.0.0.1:2023")
    probes = {"/liveness": 200, "/readiness": 200}
    assert {path: respond().status for path, respond in paths.items()} == dict.fromkeys(paths, status) | probes


def samples(text: str) -> dict[tuple[str, frozenset[tuple[str, str]]], float]:
    """Parses metrics as Prometheus does."""
    families: Any = parser.text_string_to_metric_families(text)
    return {
        (sample.name, frozenset(sample.labels.items())): sample.value
        for family in families
        for sample in family.samples
    }


def test_metrics_carry_the_name_of_the_cluster(lifecycle: ServerLifecycle, url: str) -> None:
    """Metrics of the process have the label, too; the lengths of a queue in several shards are added up."""
    lifecycle.set_state(State.RUNNING)
    found = samples(fetch(url, "/metrics")[2])
    assert all(("lh_cluster_id", "shop") in labels for _, labels in found)
    queue = {("tenant_id", "default"), ("task_name", "greet"), ("lh_cluster_id", "shop")}
    assert found["lh_in_memory_task_queue_size", frozenset(queue)] == 5
    assert {"process_open_fds", "disk_free_bytes"} <= {name for name, _ in found}


def test_a_whole_server(start: Start) -> None:
    """08/M-1: the names that dashboards and alerts use, with plausible values; every documented metric exists."""
    process = start("--cluster-id", "shop")
    assert process.stderr is not None
    url = next(line for line in process.stderr if "probes and metrics are at" in line).split()[-1]
    address = address_of(process)
    eventually(lambda: fetch(url, "/readiness")[0] == 200, "the server is ready")
    with grpc.insecure_channel(address) as channel:
        stub = LittleHorseStub(channel)
        stub.PutTaskDef(PutTaskDefRequest(name="greet"))
        with pytest.raises(grpc.RpcError):
            stub.GetTaskDef(TaskDefId(name="nobody"))
        found = samples(fetch(url, "/metrics")[2])

    def value(name: str, **labels: str) -> float:
        return sum(
            sample_value
            for (found_name, has), sample_value in found.items()
            if found_name == name and labels.items() <= set(has)
        )

    ended = "grpc_server_processing_duration_seconds_count"
    assert value(ended, method="PutTaskDef", methodType="UNARY", statusCode="OK") == 1
    assert value(ended, method="GetTaskDef", service="littlehorse.LittleHorse", statusCode="NOT_FOUND") == 1
    assert value("grpc_server_requests_received_messages_total", method="GetTaskDef") == 1
    assert value("grpc_server_responses_sent_messages_total", method="GetTaskDef") == 0
    assert value("lh_commands_processed_total", type="metadata") > 0
    assert value("lh_subcommands_processed_total", type="MetaWrite") > 0
    assert value("lh_log_write_seconds_bucket", le="+Inf") == value("lh_log_write_seconds_count") > 0
    assert value("lh_ready") == 1
    assert value("lh_connections") == 1
    names = {name for name, _ in found}
    missing = {metric for metric in METRICS if not any(name.startswith(metric) for name in names)}
    alone = {"lh_clock_ahead_seconds", "lh_other_disk_space", "lh_other_responds", "lh_shard_missing_replicas"}
    alone.add("lh_other_write_pending_seconds")
    unused = {"lh_runs_ended", "lh_backup_age_seconds", "lh_archive_lag_seconds"}
    assert missing == {*unused, "lh_certificate_valid_seconds", *alone}, "there is no workflow, and no other server"


def test_the_documentation_has_every_metric(repository: Path) -> None:
    """docs/operating/metrics.md must contain the table as it is printed."""
    assert markdown() in (repository / "docs" / "operating" / "metrics.md").read_text("utf-8")
