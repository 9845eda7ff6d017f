"""Sends one request of the OpenTelemetry protocol, over HTTP or gRPC, and interprets the answer."""

from __future__ import annotations

import gzip
from http import HTTPStatus
from typing import Any

import grpc
import requests
from google.protobuf.empty_pb2 import Empty
from google.protobuf.message import DecodeError
from google.protobuf.unknown_fields import UnknownFieldSet

from littlehorse._connection.proxies import channel_options, request_proxies
from littlehorse._server.delivery.retry_after import retry_after_ms
from littlehorse._server.traces.errors import ExportFailed
from littlehorse._server.traces.variables import Collector
from littlehorse.client_interceptors import retry_info_seconds

# An answer has a number and one sentence.
ANSWER_BYTES_MAX = 64 << 10
REASON_LENGTH_MAX = 300
# gRPC would wait up to two minutes before it connects to a collector that is back.
RECONNECT_MS_MAX = 5_000

_EXPORT = "/opentelemetry.proto.collector.trace.v1.TraceService/Export"
_PROTOBUF = "application/x-protobuf"
# The answers that the specification of OTLP calls retryable. RESOURCE_EXHAUSTED is one only with a `RetryInfo`.
_TEMPORARY_STATUSES = (
    HTTPStatus.TOO_MANY_REQUESTS,
    HTTPStatus.BAD_GATEWAY,
    HTTPStatus.SERVICE_UNAVAILABLE,
    HTTPStatus.GATEWAY_TIMEOUT,
)
_TEMPORARY_CODES = (
    grpc.StatusCode.CANCELLED,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.ABORTED,
    grpc.StatusCode.OUT_OF_RANGE,
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.DATA_LOSS,
)


class HttpTransport:
    """Posts requests over one connection."""

    def __init__(self, collector: Collector) -> None:
        self._collector = collector
        self._session = requests.Session()
        self._session.headers.update({"User-Agent": "littlehorse-engine", **collector.headers})
        self._session.headers["Content-Type"] = _PROTOBUF
        if collector.uses_gzip:
            self._session.headers["Content-Encoding"] = "gzip"

    def send(self, request: bytes) -> tuple[int, str]:
        """Returns how many spans the collector has rejected, and why. Raises ExportFailed."""
        collector, files = self._collector, self._collector.client_files
        try:
            response = self._session.post(
                collector.url.geturl(),
                gzip.compress(request, compresslevel=1) if collector.uses_gzip else request,
                timeout=collector.timeout_seconds,
                proxies=request_proxies(collector.url.geturl()),
                verify=str(collector.certificate) if collector.certificate else True,
                cert=(str(files[0]), str(files[1])) if files else None,
                allow_redirects=False,  # the headers may have a secret
                stream=True,
            )
        except OSError as error:  # all errors of `requests` are among them
            # After a timeout the collector may have the spans, and would store them twice.
            raise ExportFailed(_first_cause(error), may_retry=not isinstance(error, requests.ReadTimeout)) from error
        with response:
            try:
                answer = next(response.iter_content(ANSWER_BYTES_MAX), b"")
            except OSError:  # the status decides
                answer = b""
        if HTTPStatus.OK <= response.status_code < HTTPStatus.MULTIPLE_CHOICES:
            return _rejected(answer) if response.headers.get("Content-Type") == _PROTOBUF else (0, "")
        raise ExportFailed(
            f"it answered {response.status_code}",
            may_retry=response.status_code in _TEMPORARY_STATUSES,
            delay_seconds=retry_after_ms(response.headers.get("Retry-After", "")) / 1000,
        )

    def close(self) -> None:
        """Closes the connection."""
        self._session.close()


class GrpcTransport:
    """Calls `Export` over one channel, which is replaced when its certificates are renewed."""

    def __init__(self, collector: Collector) -> None:
        self._collector = collector
        self._channel: grpc.Channel | None = None
        self._certificates: list[bytes | None] = []

    def send(self, request: bytes) -> tuple[int, str]:
        """Returns how many spans the collector has rejected, and why. Raises ExportFailed."""
        export = self._current_channel().unary_unary(_EXPORT, None, None)
        metadata = tuple(self._collector.headers.items())
        try:
            return _rejected(export(request, timeout=self._collector.timeout_seconds, metadata=metadata))
        except grpc.RpcError as error:
            code, delay = error.code(), retry_info_seconds(error.trailing_metadata())
            raise ExportFailed(
                f"{code.name}: {_one_line(error.details() or '')}",
                may_retry=code in _TEMPORARY_CODES
                or (code is grpc.StatusCode.RESOURCE_EXHAUSTED and delay is not None),
                delay_seconds=delay or 0,
            ) from error

    def close(self) -> None:
        """Closes the channel."""
        if self._channel is not None:
            self._channel.close()

    def _current_channel(self) -> grpc.Channel:
        collector = self._collector
        is_secure = collector.url.scheme == "https"
        chain, key = collector.client_files or (None, None)
        try:
            certificates = [it.read_bytes() if it and is_secure else None for it in (collector.certificate, key, chain)]
        except OSError as error:
            raise ExportFailed(f"{error.filename} cannot be read: {error.strerror}", may_retry=True) from error
        if self._channel is None or certificates != self._certificates:
            address = collector.address if collector.url.port else f"{collector.address}:{443 if is_secure else 80}"
            options = [*channel_options(address), ("grpc.max_reconnect_backoff_ms", RECONNECT_MS_MAX)]
            compression = grpc.Compression.Gzip if collector.uses_gzip else None
            if is_secure:
                channel = grpc.secure_channel(
                    address, grpc.ssl_channel_credentials(*certificates), options, compression
                )
            else:
                channel = grpc.insecure_channel(address, options, compression)
            self.close()
            self._channel, self._certificates = channel, certificates
        return self._channel


def _rejected(answer: bytes) -> tuple[int, str]:
    """Returns the number and the reason in the `partial_success` of an `ExportTraceServiceResponse`."""
    try:
        partial_success = _fields(_fields(answer).get(1, b""))
        return int(partial_success.get(1, 0)), _one_line(partial_success.get(2, b"").decode(errors="replace"))
    except (DecodeError, TypeError, ValueError, AttributeError) as error:
        raise ExportFailed("its response is not valid OTLP", may_retry=False) from error


def _fields(message: bytes) -> dict[int, Any]:
    fields: Any = UnknownFieldSet(Empty.FromString(message))
    return {field.field_number: field.data for field in fields}


def _first_cause(error: BaseException) -> str:
    """Returns the text of the error with which a chain began. Later ones quote the URL, which may have a secret."""
    while (earlier := error.__cause__ or error.__context__) is not None:
        error = earlier
    return _one_line(str(error)) or type(error).__name__


def _one_line(text: str) -> str:
    return " ".join(text[:REASON_LENGTH_MAX].split())
