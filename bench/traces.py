"""Runs the case `traced`: the cost of tracing a tenth of the runs, with a collector and with a dead one."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from bench.cases.throughput import alternate, drive_case
from bench.server import running_server
from bench.setting import Setting
from bench.summary import Summary, ratio, single_server, summarize

RATIO = 0.1


def traced(setting: Setting) -> Summary:
    """Measures `chain10` on three servers, alternately: without a collector, with one, and with a dead one."""
    out, received = setting.out, list[int]()
    with _collector(received) as port, socket.socket() as closed, ExitStack() as stack:
        closed.bind(("127.0.0.1", 0))
        environments = {
            "plain": {"OTEL_SDK_DISABLED": "true"},
            "traced": _environment(port),
            "dead": _environment(closed.getsockname()[1]),
        }
        sides = {}
        for side, environment in environments.items():
            data, log = out / f"traced-{side}-data", out / f"traced-{side}.log"
            server = stack.enter_context(running_server(data, setting.shards, log, setting.lh, environment=environment))
            sides[side] = partial(drive_case, "chain10", setting, server)
        drives = alternate(sides, setting)
    summaries = {side: summarize(found, single_server(setting.shards)) for side, found in drives.items()}
    problems = [problem for summary in summaries.values() for problem in summary["problems"]]
    return summaries["traced"] | {
        "problems": problems + ([] if received else ["the collector has received no span"]),
        "ratio_to_plain": ratio(drives["traced"], drives["plain"]),
        "dead_ratio_to_plain": ratio(drives["dead"], drives["plain"]),
        "exported_bytes": sum(received),
    }


def _environment(port: int) -> dict[str, str]:
    return {
        "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": f"http://127.0.0.1:{port}/v1/traces",
        "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL": "http/protobuf",
        "OTEL_TRACES_SAMPLER": "parentbased_traceidratio",
        "OTEL_TRACES_SAMPLER_ARG": str(RATIO),
    }


@contextmanager
def _collector(received: list[int]) -> Iterator[int]:
    """Accepts requests without decoding them, and appends their sizes to the list. Yields its port."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_POST(self) -> None:
            received.append(len(self.rfile.read(int(self.headers["Content-Length"]))))
            self.send_response(200)
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, format: str, *args: Any) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.server_port
        finally:
            server.shutdown()
