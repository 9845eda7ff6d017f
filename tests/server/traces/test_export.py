"""Sampling, the two protocols, and collectors that fail."""

from __future__ import annotations

import socket
import ssl
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import grpc
import pytest

from littlehorse._cli.main import main
from littlehorse._connection.admin.client import rpc_on
from littlehorse._server.server import Server
from littlehorse._server.settings.config import from_arguments
from littlehorse._server.traces import exporter
from littlehorse._web.in_process import serve
from littlehorse.model import WfRunId
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from tests.server.security.certificates import Authority
from tests.server.traces.calls import PARENT, TRACE, deploy, start
from tests.server.traces.collector import QUICK_EXPORT, grpc_collector, http_collector
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.web.dashboard.conftest import Browser

SAMPLED = f"00-{TRACE}-{PARENT}-01"
INVALID = [
    "",
    "nonsense",
    SAMPLED.upper(),
    SAMPLED + "-more",
    SAMPLED[:-1],
    "ff" + SAMPLED[2:],
    SAMPLED.replace(TRACE, "0" * 32),
    SAMPLED.replace(PARENT, "0" * 16),
    SAMPLED.replace(TRACE, "+" + TRACE[1:]),
]


@dataclass
class Running:
    """A server in this process."""

    server: Server
    address: str
    channel: grpc.Channel
    stub: Any

    def history(self, run_id: str) -> Any:
        return rpc_on(self.channel, "GetWfRunHistory")(WfRunId(id=run_id), timeout=DEADLINE_SECONDS)

    def trace_of(self, *metadata: tuple[str, str]) -> str:
        """Starts a run; returns the id of its trace."""
        return str(self.history(start(self.stub, "empty", *metadata)).trace_id)

    def counts(self) -> tuple[float, ...]:
        """Returns the numbers of spans that were exported, did not fit into the queue, and failed."""
        samples = self.server.lifecycle.samples()
        dropped = (samples.total("lh_spans_dropped_total", reason=it) for it in ("queue_full", "export_failed"))
        return samples.total("lh_spans_exported_total"), *dropped

    def wait_for_counts(self, *counts: int) -> None:
        eventually(lambda: self.counts() == counts, f"the counts are {counts}")


@contextmanager
def running(folder: Path, environment: Mapping[str, str], *flags: str) -> Iterator[Running]:
    """Runs a server with these variables."""
    with pytest.MonkeyPatch.context() as patch:
        for name, value in environment.items():
            patch.setenv(name, value)
        arguments = ["--data-dir", str(folder / "data"), "--listen", "127.0.0.1:0", "--shards", "1", *flags]
        server = Server(from_arguments(arguments, "test"))
    address = server.start()
    try:
        with grpc.insecure_channel(address) as channel:
            deploy(stub := LittleHorseStub(channel))
            yield Running(server, address, channel, stub)
    finally:
        assert server.stop() is None


def test_without_a_collector_nothing_is_traced(tmp_path: Path) -> None:
    """The header is harmless."""
    with running(tmp_path, {}) as server:
        assert server.trace_of(("traceparent", SAMPLED)) == ""


def test_the_caller_decides_and_invalid_headers_are_ignored(tmp_path: Path) -> None:
    """The cases are those of W3C Trace Context."""
    sampler = {"OTEL_TRACES_SAMPLER": "parentbased_always_off"}
    flags = ("--trace-url", "https://traces.example.com/trace/{trace_id}?a={b}")
    with http_collector() as collector, running(tmp_path, collector.environment | sampler, *flags) as server:
        assert [server.trace_of(("traceparent", header)) for header in INVALID] == [""] * len(INVALID)
        assert server.trace_of(("traceparent", SAMPLED[:-1] + "2")) == ""
        assert server.history(start(server.stub, "empty")).trace_url == ""
        assert server.trace_of(("traceparent", f"07-{TRACE}-{PARENT}-03-more")) == TRACE
        states = [("tracestate", f"a=1, long={'x' * 600}"), ("tracestate", "b=2,a=3,junk")]
        run_id = start(server.stub, "empty", ("traceparent", SAMPLED), *states)
        span = collector.wait_for("run empty", run_id)
        assert (span.trace, span.parent, span.message.trace_state) == (TRACE, PARENT, "a=1,b=2")
        assert server.history(run_id).trace_url == f"https://traces.example.com/trace/{TRACE}?a={{b}}"
        assert len(collector.of_trace(TRACE)) == len(collector.spans) == 4


def test_the_dashboard_and_describe_link_to_the_trace(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Both get the address from the server."""
    flags, url = ("--trace-url", "https://traces.example.com/{trace_id}"), f"https://traces.example.com/{TRACE}"
    with http_collector() as collector, running(tmp_path, collector.environment, *flags) as server:
        traced, untraced = (start(server.stub, "empty", ("traceparent", SAMPLED[:-1] + flag)) for flag in "10")
        dashboard = serve("127.0.0.1:0", server.address)
        assert dashboard is not None
        with closing(dashboard):
            links = [Browser(dashboard.url).view("run", id=run_id)["trace"] for run_id in (traced, untraced)]
        assert links == [{"id": TRACE, "url": url}, None]
        host, _, port = server.address.rpartition(":")
        monkeypatch.setenv("LHC_API_HOST", host)
        monkeypatch.setenv("LHC_API_PORT", port)
        assert main(["runs", "describe", traced]) == 0
    assert f"Trace: {url}" in "".join(capsys.readouterr())


def test_a_ratio_samples_that_share(tmp_path: Path) -> None:
    """Without `parentbased_`, it also overrides the caller. A share outside the bounds has a chance below 1e-9."""
    sampler = {"OTEL_TRACES_SAMPLER": "traceidratio", "OTEL_TRACES_SAMPLER_ARG": "0.25"}
    with http_collector() as collector, running(tmp_path, collector.environment | sampler) as server:
        traces = {server.trace_of() for _ in range(150)} - {""}
        assert 6 < len(traces) < 75
        server.wait_for_counts(2 * len(traces), 0, 0)
        assert {span.trace for span in collector.spans} == traces
        assert server.trace_of(("traceparent", f"00-{'f' * 32}-{PARENT}-00")) == "f" * 32
        assert server.trace_of(("traceparent", f"00-{'1' * 32}-{PARENT}-01")) == ""


@pytest.mark.parametrize("protocol", ["http/protobuf", "grpc"])
def test_export_with_certificates_headers_and_failures(tmp_path: Path, protocol: str) -> None:
    """A request is repeated only if that may help, and each span is counted as exported or dropped."""
    authority = Authority(tmp_path / "certificates")
    certificate, key = authority.issue("both", "both")
    refusals: list[Any]
    if protocol == "grpc":
        pairs = [(key.read_bytes(), certificate.read_bytes())]
        receiver = grpc_collector(grpc.ssl_server_credentials(pairs, authority.certificate.read_bytes(), True))
        refusals = [grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.INVALID_ARGUMENT]
    else:
        tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=authority.certificate)
        tls.load_cert_chain(certificate, key)
        tls.verify_mode = ssl.CERT_REQUIRED
        receiver, refusals = http_collector(tls), [503, 400]
    environment = {
        "OTEL_EXPORTER_OTLP_PROTOCOL": protocol,
        "OTEL_EXPORTER_OTLP_CERTIFICATE": str(authority.certificate),
        "OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE": str(certificate),
        "OTEL_EXPORTER_OTLP_CLIENT_KEY": str(key),
        "OTEL_EXPORTER_OTLP_HEADERS": "Authorization=Bearer%20a=b",
        "OTEL_EXPORTER_OTLP_COMPRESSION": "gzip",
        "OTEL_RESOURCE_ATTRIBUTES": "deployment.environment.name=staging,service.name=ignored",
        "OTEL_SERVICE_NAME": "engine",
    }
    with receiver as collector, running(tmp_path, collector.environment | environment) as server:
        collector.refusals = refusals[:1]
        span = collector.wait_for("run empty", start(server.stub, "empty"))
        assert (span.resource["service.name"], span.resource["deployment.environment.name"]) == ("engine", "staging")
        server.wait_for_counts(2, 0, 0)
        collector.refusals = refusals[1:]
        start(server.stub, "empty")
        server.wait_for_counts(2, 0, 2)
        collector.answer.partial_success.rejected_spans = 1
        start(server.stub, "empty")
        server.wait_for_counts(3, 0, 3)
        path = "" if protocol == "grpc" else "/v1/traces"
        assert [(it, headers["authorization"]) for it, headers in collector.requests] == [(path, "Bearer a=b")] * 4


def test_a_hanging_collector_costs_only_the_spans_that_do_not_fit(tmp_path: Path) -> None:
    """Runs continue, and the export continues when the collector does."""
    limits = {"OTEL_BSP_MAX_QUEUE_SIZE": "10", "OTEL_EXPORTER_OTLP_TIMEOUT": "100000"}
    with http_collector() as collector, running(tmp_path, collector.environment | limits) as server:
        collector.may_answer.clear()
        collector.wait_for("run empty", start(server.stub, "empty"))
        for _ in range(20):
            start(server.stub, "empty")
        assert (server.counts(), server.server.lifecycle.samples().total("lh_spans_queued")) == ((0, 30, 0), 10)
        collector.may_answer.set()
        server.wait_for_counts(12, 30, 0)


def test_a_request_that_has_timed_out_is_not_repeated(tmp_path: Path) -> None:
    """The collector may have its spans."""
    timeout = {"OTEL_EXPORTER_OTLP_TIMEOUT": "500"}
    with http_collector() as collector, running(tmp_path, collector.environment | timeout) as server:
        collector.may_answer.clear()
        collector.wait_for("run empty", start(server.stub, "empty"))
        server.wait_for_counts(0, 0, 2)
        assert len(collector.requests) == 1


@pytest.mark.parametrize("protocol", ["http/protobuf", "grpc"])
def test_a_dead_collector_is_logged_once(
    tmp_path: Path, protocol: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """It is no problem of the server, and the log has no secret of its address."""
    monkeypatch.setattr(exporter, "RETRY_SECONDS", (0, 0))
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{closed.getsockname()[1]}"
        environment = {
            "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": f"http://user:secret@{address}/secret",
            "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL": protocol,
        }
        with running(tmp_path, environment | QUICK_EXPORT) as server:
            for _ in range(3):
                start(server.stub, "empty")
            server.wait_for_counts(0, 0, 6)
            assert not [it for it in server.server.lifecycle.status().problems if "collector" in it]
    [warning] = [line for line in caplog.messages if "collector" in line]
    assert f"the collector at {address} does not accept spans" in warning
    assert "refused" in warning
    assert "secret" not in warning


def test_a_stopping_server_sends_its_last_spans(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """They would have waited for an hour. No request has more spans than its limit."""
    monkeypatch.setattr(exporter, "STOP_SECONDS", DEADLINE_SECONDS)
    batches = {"OTEL_BSP_SCHEDULE_DELAY": "3600000", "OTEL_BSP_MAX_EXPORT_BATCH_SIZE": "3"}
    with http_collector() as collector:
        with running(tmp_path, collector.environment | batches) as server:
            for _ in range(4):
                start(server.stub, "empty")
            server.wait_for_counts(6, 0, 0)
        assert (len(collector.spans), len(collector.requests)) == (8, 3)
