"""Sends batches of spans on a thread of its own, so that a slow or missing collector delays nothing else."""

from __future__ import annotations

import random
import threading
import time
from collections.abc import Callable, Mapping
from contextlib import closing

from littlehorse._process.loggers import logger_of
from littlehorse._server import engine
from littlehorse._server.monitoring.metric_samples import Sample
from littlehorse._server.traces.errors import ExportFailed
from littlehorse._server.traces.variables import read_trace_settings

logger = logger_of(__name__)

# Pauses between the attempts of one request. Together they outlast the restart of a collector.
RETRY_SECONDS = (0.25, 0.5, 1, 2, 4, 8, 15, 15, 15)
# Each pause varies by this share, so that the servers of a cluster do not return at the same moment.
RETRY_JITTER = 0.2
# A collector may request a longer pause, up to this one.
RETRY_SECONDS_MAX = 60
# Time that a stopping server spends on the last spans. It must fit between the drain and the kill of a container.
STOP_SECONDS = 2.0
# Shortest time between two warnings.
WARNING_INTERVAL_SECONDS = 60.0

Send = Callable[[bytes], tuple[int, str]]


class SpanExporter:
    """The export of one server. Without a collector in the environment, it has no tracer and does nothing."""

    def __init__(self, environment: Mapping[str, str], trace_url: str | None) -> None:
        self._settings = read_trace_settings(environment)
        self.tracer: engine.Tracer | None = None
        if self._settings is not None:
            self._settings.tracer.trace_url = trace_url or ""
            self.tracer = engine.Tracer(self._settings.tracer.SerializeToString())
        elif trace_url:
            logger.warning("--trace-url has no effect: OTEL_EXPORTER_OTLP_ENDPOINT names no collector")
        self._exported = self._failed = 0
        self._next_warning = 0.0
        self._stopping = threading.Event()
        self._is_abandoned = False
        self._thread = threading.Thread(target=self._run, name="spans", daemon=True)

    def start(self) -> None:
        """Starts the thread."""
        if self._settings is not None:
            address, ratio = self._settings.collector.address, self._settings.tracer.ratio
            logger.info("spans go to %s; the sampler's ratio is %g", address, ratio)
            self._thread.start()

    def stop(self) -> None:
        """Sends the remaining spans, for at most `STOP_SECONDS`. The engine must have stopped."""
        if self.tracer is None or self._thread.ident is None:
            return
        self._stopping.set()
        self.tracer.close()
        self._thread.join(STOP_SECONDS)
        if self._thread.is_alive():
            self._is_abandoned = True
            logger.warning("the last spans are lost: the collector did not accept them within %g s", STOP_SECONDS)

    def samples(self) -> list[Sample]:
        """Returns the metrics."""
        queued, overflowed = (0, 0) if self.tracer is None else self.tracer.counts()
        return [
            ("lh_spans_exported_total", [], self._exported),
            ("lh_spans_queued", [], queued),
            ("lh_spans_dropped_total", [("reason", "queue_full")], overflowed),
            ("lh_spans_dropped_total", [("reason", "export_failed")], self._failed),
        ]

    def _run(self) -> None:
        from littlehorse._server.traces import transports  # slow to import, and most servers do not need it

        assert self._settings is not None
        assert self.tracer is not None
        collector = self._settings.collector
        kind = transports.GrpcTransport if collector.uses_grpc else transports.HttpTransport
        with closing(kind(collector)) as transport:
            while not self._is_abandoned:
                is_last = self._stopping.is_set()
                request, spans = self.tracer.take_request(self._settings.delay_ms)
                if spans:
                    lost = self._export(transport.send, request, spans)
                    self._failed += lost
                    self._exported += spans - lost
                elif is_last:
                    return

    def _export(self, send: Send, request: bytes, spans: int) -> int:
        """Sends a request, repeatedly if that may help. Returns the number of its spans that are lost."""
        pauses = iter(RETRY_SECONDS)
        while True:
            try:
                rejected, reason = send(request)
            except ExportFailed as error:
                self._warn(str(error))
                if not error.may_retry or self._stopping.is_set():
                    return spans
                pause = next(pauses, None)
                backoff = (pause or 0) * random.uniform(1 - RETRY_JITTER, 1 + RETRY_JITTER)
                # After the last attempt, the requested delay applies to the next request.
                self._stopping.wait(min(max(backoff, error.delay_seconds), RETRY_SECONDS_MAX))
                if pause is None or self._is_abandoned:
                    return spans
            except Exception as error:  # a bug must not end the export of later spans
                self._warn(repr(error), error)
                return spans
            else:
                if rejected:
                    self._warn(f"it has rejected {rejected} of {spans}: {reason}")
                return min(rejected, spans)

    def _warn(self, reason: str, bug: Exception | None = None) -> None:
        assert self._settings is not None
        if time.monotonic() >= self._next_warning:
            self._next_warning = time.monotonic() + WARNING_INTERVAL_SECONDS
            address = self._settings.collector.address
            logger.warning("the collector at %s does not accept spans: %s", address, reason, exc_info=bug)
