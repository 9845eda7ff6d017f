"""Receives spans like a collector, and decodes them with the published messages of OpenTelemetry."""

from __future__ import annotations

import gzip
import ssl
import threading
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import grpc
from google.protobuf.unknown_fields import UnknownFieldSet
from opentelemetry.proto.collector.trace.v1 import trace_service_pb2_grpc
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import (
    ExportTraceServiceRequest,
    ExportTraceServiceResponse,
)
from opentelemetry.proto.trace.v1 import trace_pb2

from tests.support.driver import DEADLINE_SECONDS, eventually

QUICK_EXPORT = {"OTEL_BSP_SCHEDULE_DELAY": "20"}


@dataclass(frozen=True)
class Span:
    """A received span, with its ids as hexadecimal text."""

    name: str
    trace: str
    id: str
    parent: str
    attributes: dict[str, Any]
    resource: dict[str, Any]
    message: trace_pb2.Span

    @property
    def outcome(self) -> tuple[str | None, str | None]:
        """The status, and the type of the error."""
        assert (self.message.status.code == trace_pb2.Status.STATUS_CODE_ERROR) == ("error.type" in self.attributes)
        return self.attributes.get("littlehorse.status"), self.attributes.get("error.type")

    @property
    def links(self) -> list[tuple[str, str]]:
        """Trace and span of each link."""
        return [(link.trace_id.hex(), link.span_id.hex()) for link in self.message.links]


def _attributes(pairs: Any) -> dict[str, Any]:
    return {it.key: getattr(it.value, it.value.WhichOneof("value")) for it in pairs}


class Collector:
    """What a collector has received, and how it answers."""

    def __init__(self) -> None:
        self.endpoint = ""
        self.spans: list[Span] = []
        self.bodies: list[bytes] = []
        self.requests: list[tuple[str, dict[str, str]]] = []
        """Path and headers of each request, including the refused ones."""
        self.refusals: list[Any] = []
        """HTTP statuses or gRPC codes for the next requests."""
        self.refusal_headers: dict[str, Any] = {}
        """Headers or trailers of a refusal."""
        self.answer = ExportTraceServiceResponse()
        self.may_answer = threading.Event()
        self.may_answer.set()

    @property
    def environment(self) -> dict[str, str]:
        """The variables of a server that exports to this collector."""
        return {"OTEL_EXPORTER_OTLP_ENDPOINT": self.endpoint, **QUICK_EXPORT}

    def receive(self, path: str, headers: Mapping[str, str], body: bytes) -> Any:
        """Records a request; returns its refusal, if any."""
        self.requests.append((path, {name.lower(): value for name, value in headers.items()}))
        if self.refusals:
            return self.refusals.pop(0)
        self.bodies.append(body)
        for group in ExportTraceServiceRequest.FromString(body).resource_spans:
            resource = _attributes(group.resource.attributes)
            for it in (span for scope in group.scope_spans for span in scope.spans):
                assert not len(UnknownFieldSet(it))
                assert it.start_time_unix_nano <= it.end_time_unix_nano
                assert (len(it.trace_id), len(it.span_id)) == (16, 8)
                ids = it.trace_id.hex(), it.span_id.hex(), it.parent_span_id.hex()
                self.spans.append(Span(it.name, *ids, _attributes(it.attributes), resource, it))
        self.may_answer.wait(2 * DEADLINE_SECONDS)
        return None

    def wait_for(self, name: str, run_id: str, count: int = 1) -> Span:
        """Returns the last of `count` spans with this name of a run."""

        def find() -> Span | None:
            found = [it for it in self.spans if (it.name, it.attributes.get("littlehorse.run.id")) == (name, run_id)]
            return found[count - 1] if len(found) >= count else None

        return eventually(find, f"the span {name} of {run_id} arrives")

    def of_trace(self, trace: str) -> list[Span]:
        """Returns the spans of a trace, none of which may be doubled."""
        spans = [span for span in self.spans if span.trace == trace]
        assert len({span.id for span in spans}) == len(spans)
        return spans

    def tree(self, root: Span) -> list[str]:
        """Returns a line for the span and each one below it, indented, with its error or unusual status."""
        status, error = root.outcome
        note = error or ("" if status in (None, "COMPLETED", "TASK_SUCCESS") else status)
        children = [span for span in self.of_trace(root.trace) if span.parent == root.id]
        return [f"{root.name} {note}".strip(), *(f"  {line}" for child in children for line in self.tree(child))]


@contextmanager
def http_collector(tls: ssl.SSLContext | None = None) -> Iterator[Collector]:
    """Runs a collector for OTLP over HTTP."""
    collector = Collector()

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["Content-Length"]))
            body = gzip.decompress(body) if self.headers["Content-Encoding"] == "gzip" else body
            status = collector.receive(self.path, dict(self.headers), body) or 200
            answer = collector.answer.SerializeToString()
            with suppress(ConnectionError):  # the request has timed out
                self.send_response(status)
                for name, value in collector.refusal_headers.items():
                    self.send_header(name, value)
                self.send_header("Content-Type", "application/x-protobuf")
                self.send_header("Content-Length", str(len(answer)))
                self.end_headers()
                self.wfile.write(answer)

        def log_message(self, format: str, *args: Any) -> None:
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        collector.endpoint = f"{'https' if tls else 'http'}://127.0.0.1:{server.server_port}"
        thread = threading.Thread(target=server.serve_forever, args=(0.02,))
        thread.start()
        try:
            yield collector
        finally:
            collector.may_answer.set()
            server.shutdown()
            thread.join()


@contextmanager
def grpc_collector(credentials: grpc.ServerCredentials | None = None) -> Iterator[Collector]:
    """Runs a collector for OTLP over gRPC."""
    collector = Collector()

    class Service(trace_service_pb2_grpc.TraceServiceServicer):
        def Export(self, request: Any, context: Any) -> Any:
            if code := collector.receive("", dict(context.invocation_metadata()), request.SerializeToString()):
                context.set_trailing_metadata(tuple(collector.refusal_headers.items()))
                context.abort(code, "refused")
            return collector.answer

    with ThreadPoolExecutor(2) as threads:
        server = grpc.server(threads)
        trace_service_pb2_grpc.add_TraceServiceServicer_to_server(Service(), server)  # type: ignore[no-untyped-call]
        address = "127.0.0.1:0"
        port = server.add_secure_port(address, credentials) if credentials else server.add_insecure_port(address)
        collector.endpoint = f"{'https' if credentials else 'http'}://127.0.0.1:{port}"
        server.start()
        try:
            yield collector
        finally:
            collector.may_answer.set()
            server.stop(0).wait()
