"""The server exports to the OpenTelemetry Collector, which forwards what it has understood to the test."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from littlehorse.client import AsyncClient
from littlehorse.testing import Server
from littlehorse.testing.plugin import set_environment
from tests.server.traces.collector import QUICK_EXPORT, Collector, http_collector
from tests.server.traces.functions import current_span
from tests.server.traces.test_spans import CHECKOUT_TREE, OUTAGES, TRACER, checkout, with_workers
from tests.support.driver import DEADLINE_SECONDS, eventually

# The collector takes minutes to compile. The other tests decode spans with the same published messages.
pytestmark = pytest.mark.slow


@dataclass(frozen=True)
class RealCollector:
    """A running OpenTelemetry Collector."""

    log: Path
    backend: Collector

    def endpoint(self, protocol: str) -> str:
        """Returns the address that it has printed for a value of OTEL_EXPORTER_OTLP_PROTOCOL."""
        line = re.compile(rf'Starting {protocol[:4].upper()} server.*"endpoint": "(127\.0\.0\.1:[1-9]\d*)"')
        return "http://" + eventually(lambda: line.search(self.log.read_text()), "the collector listens")[1]


@pytest.fixture(scope="module")
def real(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RealCollector]:
    """Runs the program that is built from tests/support/otel_collector."""
    program = shutil.which("otel_collector")
    if program is None:
        pytest.skip("needs otel_collector, which .ci/install builds with Go")
    log = tmp_path_factory.mktemp("collector") / "log"
    with http_collector() as backend, log.open("w") as output:
        config = {
            "receivers": {"otlp": {"protocols": {it: {"endpoint": "127.0.0.1:0"} for it in ("grpc", "http")}}},
            "exporters": {"otlp_http": {"endpoint": backend.endpoint}},
            "service": {
                "pipelines": {"traces": {"receivers": ["otlp"], "exporters": ["otlp_http"]}},
                "telemetry": {"metrics": {"level": "none"}},
            },
        }
        with subprocess.Popen([program, f"--config=yaml:{json.dumps(config)}"], stderr=output) as process:
            try:
                yield RealCollector(log, backend)
            finally:
                process.kill()


@pytest.mark.parametrize("compression", ["none", "gzip"])
@pytest.mark.parametrize("protocol", ["http/protobuf", "grpc"])
def test_a_whole_trace_passes_through_it(
    real: RealCollector, protocol: str, compression: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Parents, errors and attributes arrive, and the collector warns of nothing."""
    settings = {"ENDPOINT": real.endpoint(protocol), "PROTOCOL": protocol, "COMPRESSION": compression}
    for name, value in ({f"OTEL_EXPORTER_OTLP_{key}": it for key, it in settings.items()} | QUICK_EXPORT).items():
        monkeypatch.setenv(name, value)
    OUTAGES["b"] = 1

    async def scenario(client: AsyncClient) -> tuple[str, str]:
        with TRACER.start_as_current_span("POST /orders"):
            caller, run = current_span(), await client.start(checkout, "b")
        await run.result(timeout=DEADLINE_SECONDS)
        return caller, run.id

    with Server() as server:
        set_environment(server, monkeypatch)
        caller, run_id = with_workers(server, scenario, checkout)
        root = real.backend.wait_for("run checkout", run_id)
        # The collector forwards batches concurrently.
        eventually(lambda: len(real.backend.of_trace(root.trace)) >= len(CHECKOUT_TREE), "all spans arrive")
    assert f"{root.trace}-{root.parent}" == caller
    assert sorted(real.backend.tree(root)) == sorted(CHECKOUT_TREE)
    assert (root.resource["service.name"], root.outcome) == ("littlehorse", ("COMPLETED", None))
    assert not re.search(r"\t(warn|error)\t", real.log.read_text()), real.log.read_text()
