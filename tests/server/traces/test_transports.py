"""Which answers of a collector are retried, and when, according to the specification of OTLP."""

from __future__ import annotations

import shutil
import time
from contextlib import closing
from email.utils import formatdate
from pathlib import Path
from urllib.parse import urlsplit

import grpc
import pytest
from google.rpc.error_details_pb2 import RetryInfo
from google.rpc.status_pb2 import Status

from littlehorse._server.traces.errors import ExportFailed
from littlehorse._server.traces.transports import GrpcTransport, HttpTransport
from littlehorse._server.traces.variables import Collector
from tests.server.security.certificates import Authority
from tests.server.traces.collector import grpc_collector, http_collector

RETRYABLE = {"CANCELLED", "DEADLINE_EXCEEDED", "ABORTED", "OUT_OF_RANGE", "UNAVAILABLE", "DATA_LOSS"}


def failure(transport: GrpcTransport | HttpTransport) -> ExportFailed:
    """Sends a request that is refused."""
    with pytest.raises(ExportFailed) as raised:
        transport.send(b"")
    return raised.value


@pytest.mark.parametrize("seconds", [None, 0, 30])
def test_grpc_codes_and_retry_info(seconds: int | None) -> None:
    """A `RetryInfo` sets the delay of any retryable code, and makes only RESOURCE_EXHAUSTED retryable."""
    with grpc_collector() as collector, closing(GrpcTransport(Collector(urlsplit(collector.endpoint)))) as transport:
        if seconds is not None:
            status = Status()
            status.details.add().Pack(RetryInfo(retry_delay={"seconds": seconds}))
            collector.refusal_headers = {"grpc-status-details-bin": status.SerializeToString()}
        codes = [code for code in grpc.StatusCode if code is not grpc.StatusCode.OK]
        collector.refusals = list(codes)
        delays = {code.name: it.delay_seconds for code in codes if (it := failure(transport)).may_retry}
    assert delays == dict.fromkeys(RETRYABLE | (set() if seconds is None else {"RESOURCE_EXHAUSTED"}), seconds or 0)


def test_retry_after_has_seconds_or_a_date() -> None:
    """The date may have an obsolete format. Other values request no delay."""
    day, now = 86400, time.time()
    days = {
        str(day): 1,
        formatdate(now + 2 * day, usegmt=True): 2,
        time.asctime(time.gmtime(now + 3 * day)): 3,
        formatdate(now - day, usegmt=True): 0,
        "soon": 0,
    }
    with http_collector() as collector, closing(HttpTransport(Collector(urlsplit(collector.endpoint)))) as transport:
        for header, expected in days.items():
            collector.refusals, collector.refusal_headers = [429], {"Retry-After": header}
            assert (header, round(failure(transport).delay_seconds / day)) == (header, expected)


def test_a_renewed_certificate_is_used_over_grpc(tmp_path: Path) -> None:
    """The collector trusts only the new one. The files are missing for a moment."""
    authority = Authority(tmp_path / "new")
    certificate, key = authority.issue("both", "both")
    files = Authority(tmp_path / "old", "Old CA").issue("both", "both")
    pairs = [(key.read_bytes(), certificate.read_bytes())]
    with grpc_collector(grpc.ssl_server_credentials(pairs, authority.certificate.read_bytes(), True)) as collector:
        settings = Collector(urlsplit(collector.endpoint), certificate=authority.certificate, client_files=files)
        with closing(GrpcTransport(settings)) as transport:
            assert failure(transport).may_retry
            files[0].unlink()
            assert failure(transport).may_retry
            for new, old in zip((certificate, key), files, strict=True):
                shutil.copy(new, old)
            assert transport.send(b"") == (0, "")
