"""Access tokens, and retries that an overloaded server requests (spec 09 section 4)."""

import asyncio
import base64
import json
import struct
import threading
import time
from collections.abc import Iterator
from concurrent import futures
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import grpc
import grpc.aio
import pytest
from google.protobuf.any_pb2 import Any as AnyMessage
from google.protobuf.duration_pb2 import Duration
from google.rpc.error_details_pb2 import ErrorInfo, RetryInfo
from google.rpc.status_pb2 import Status

from littlehorse.client_interceptors import (
    STATUS_DETAILS_HEADER,
    AccessToken,
    OAuthCredentialsProvider,
    retry_delay_seconds,
)
from littlehorse.config import LHConfig
from littlehorse.exceptions import OAuthException
from littlehorse.model import (
    LittleHorseServicer,
    RunWfRequest,
    WfRun,
    add_LittleHorseServicer_to_server,
)

# ---- tokens


def test_access_token() -> None:
    """09 section 4: text, expiration in local time, whether it has expired."""
    soon = int((datetime.now(UTC) + timedelta(hours=1)).timestamp())
    token = AccessToken({"access_token": "secret", "expires_at": soon})
    assert (token.token, str(token)) == ("secret", "secret")
    assert token.expiration == datetime.fromtimestamp(soon)
    assert not token.is_expired()
    assert AccessToken({"access_token": "secret", "expires_at": 100}).is_expired()


def test_expiration_as_text_with_a_fraction() -> None:
    """09 section 4: the format of some token endpoints."""
    token = AccessToken({"access_token": "secret", "expires_at": "1797777000.25"})
    assert token.expiration == datetime.fromtimestamp(1797777000.25)


def zone_set_back_at(moment_s: int) -> bytes:
    """Returns a TZif file that changes from UTC+1 to UTC. The yearly rules of `TZ` cannot do that around New Year."""
    names = b"SUM\0WIN\0"
    offsets = struct.pack(">iBB", 3600, 0, 0) + struct.pack(">iBB", 0, 0, 4)

    def block(*transitions: bytes) -> bytes:
        header = struct.pack(">5s27x3I", b"TZif2", len(transitions), 2, len(names))
        return b"".join([header, *transitions, offsets, names])

    # Readers skip the first block, whose times have 32 bits.
    return block() + block(struct.pack(">qB", moment_s, 1)) + b"\nWIN0\n"


@pytest.fixture
def autumn(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[None]:
    """A time zone whose clocks were set back by an hour half an hour ago, so that the current hour occurs twice."""
    zone = tmp_path / "autumn"
    zone.write_bytes(zone_set_back_at(int(time.time()) - 1800))
    monkeypatch.setenv("TZ", f":{zone}")
    time.tzset()
    yield
    monkeypatch.undo()
    time.tzset()


@pytest.mark.usefixtures("autumn", "insecure_transport")
def test_tokens_expire_in_the_repeated_hour() -> None:
    """09/PY-13: a token that expired 45 minutes ago, when clocks showed a later time than now."""
    expired = AccessToken({"access_token": "old", "expires_at": time.time() - 2700})
    assert expired.expiration > datetime.now()
    assert expired.is_expired()
    assert not AccessToken({"access_token": "new", "expires_at": time.time() + 900}).is_expired()
    with TokenEndpoint(expires_in=3600).serving() as endpoint:
        provider = OAuthCredentialsProvider("id", "secret", endpoint.url)
        provider._token = expired
        assert str(provider.access_token()) == "t1"


@pytest.mark.usefixtures("insecure_transport")
def test_credentials_are_form_encoded_once() -> None:
    """RFC 6749, 2.3.1. Authlib encodes them itself from version 1.10 on, and did not before."""
    with TokenEndpoint(expires_in=3600).serving() as endpoint:
        OAuthCredentialsProvider("my:id", "a+b %c/ä", endpoint.url).access_token()
    assert endpoint.authorizations == [f"Basic {base64.b64encode(b'my%3Aid:a%2Bb+%25c%2F%C3%A4').decode()}"]


@pytest.mark.parametrize(
    ("arguments", "key"),
    [
        ((None, None, None), "LHC_OAUTH_ACCESS_TOKEN_URL"),
        ((None, None, "https://x"), "LHC_OAUTH_CLIENT_ID"),
        (("id", None, "https://x"), "LHC_OAUTH_CLIENT_SECRET"),
    ],
)
def test_missing_settings(arguments: tuple[str | None, str | None, str | None], key: str) -> None:
    """09/PY-13: reported one after the other: address, id, secret."""
    with pytest.raises(OAuthException, match=key):
        OAuthCredentialsProvider(*arguments).access_token()


class TokenEndpoint:
    """An HTTP server that returns the next number as a token for each request."""

    def __init__(self, expires_in: int) -> None:
        self.requests: list[str] = []
        self.authorizations: list[str] = []
        endpoint = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                endpoint.requests.append(self.rfile.read(int(self.headers["Content-Length"])).decode())
                endpoint.authorizations.append(self.headers["Authorization"])
                answer = {
                    "access_token": f"t{len(endpoint.requests)}",
                    "expires_in": expires_in,
                    "token_type": "Bearer",
                }
                self.send_response(200)
                self.send_header("Content-Type", "application/json")
                self.end_headers()
                self.wfile.write(json.dumps(answer).encode())

            def log_message(self, format: str, *args: Any) -> None:
                pass

        self._server = HTTPServer(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self._server.server_port}/token"

    @contextmanager
    def serving(self) -> Iterator["TokenEndpoint"]:
        thread = threading.Thread(target=self._server.serve_forever)
        thread.start()
        try:
            yield self
        finally:
            self._server.shutdown()
            self._server.server_close()
            thread.join()


@pytest.fixture
def insecure_transport(monkeypatch: pytest.MonkeyPatch) -> None:
    """The OAuth library requires https otherwise."""
    monkeypatch.setenv("AUTHLIB_INSECURE_TRANSPORT", "1")


@pytest.mark.usefixtures("insecure_transport")
def test_tokens_are_cached_until_shortly_before_they_expire() -> None:
    """09/PY-13: client-credentials flow; one request for many calls; a token about to expire is replaced."""
    with TokenEndpoint(expires_in=3600).serving() as endpoint:
        provider = OAuthCredentialsProvider("id", "secret", endpoint.url)
        assert {str(provider.access_token()) for _ in range(3)} == {"t1"}
        assert "grant_type=client_credentials" in endpoint.requests[0]
    with TokenEndpoint(expires_in=5).serving() as endpoint:
        provider = OAuthCredentialsProvider("id", "secret", endpoint.url)
        assert [str(provider.access_token()) for _ in range(2)] == ["t1", "t2"]


@pytest.mark.usefixtures("insecure_transport")
def test_calls_carry_the_token() -> None:
    """09/PY-13: in `authorization`; an error is passed to the call."""
    results: list[tuple[Any, Any]] = []
    context: Any = None
    record: Any = lambda metadata, error: results.append((metadata, error))  # noqa: E731
    with TokenEndpoint(expires_in=3600).serving() as endpoint:
        provider = OAuthCredentialsProvider("id", "secret", endpoint.url)
        provider(context, record)
    OAuthCredentialsProvider(None, None, None)(context, record)
    assert results[0] == ((("authorization", "Bearer t1"),), None)
    assert isinstance(results[1][1], OAuthException)


# ---- retries


def details(*messages: Any) -> bytes:
    """Returns the content of the trailer with these details."""
    packed = []
    for message in messages:
        detail = AnyMessage()
        detail.Pack(message)
        packed.append(detail)
    return bytes(Status(code=8, details=packed).SerializeToString())


WAIT = details(RetryInfo(retry_delay=Duration(nanos=1_000_000)))


class Overloaded(LittleHorseServicer):
    """Rejects the first calls of RunWf."""

    def __init__(self, refusals: int, trailer: bytes | None, code: grpc.StatusCode) -> None:
        self.refusals = refusals
        self.trailer = trailer
        self.code = code
        self.calls = 0

    def RunWf(self, request: RunWfRequest, context: Any) -> WfRun:
        self.calls += 1
        if self.calls <= self.refusals:
            if self.trailer is not None:
                context.set_trailing_metadata(((STATUS_DETAILS_HEADER, self.trailer), ("other", "x")))
            context.abort(self.code, "busy")
        return WfRun()


@contextmanager
def overloaded(
    refusals: int,
    trailer: bytes | None = WAIT,
    code: grpc.StatusCode = grpc.StatusCode.RESOURCE_EXHAUSTED,
    **settings: Any,
) -> Iterator[tuple[Overloaded, LHConfig]]:
    """Yields such a server and a configuration of its client."""
    servicer = Overloaded(refusals, trailer, code)
    server = grpc.server(futures.ThreadPoolExecutor(2))
    add_LittleHorseServicer_to_server(servicer, server)
    port = server.add_insecure_port("localhost:0")
    server.start()
    config = LHConfig()
    config.load({"LHC_API_PORT": port, **settings})
    try:
        yield servicer, config
    finally:
        config.close()
        server.stop(None).wait()


def run(config: LHConfig, is_async: bool) -> WfRun:
    """Calls RunWf once, synchronously or with asyncio."""
    if not is_async:
        return config.stub().RunWf(RunWfRequest())

    async def call() -> WfRun:
        try:
            return await config.stub(async_channel=True).RunWf(RunWfRequest())
        finally:
            await config.aclose()

    return asyncio.run(call())


@pytest.mark.parametrize("is_async", [False, True])
def test_retries_when_requested(is_async: bool) -> None:
    """09/PY-14, PY-15: as often as the server requests it, on both types of channel, with a tenant or without."""
    variants: list[dict[str, Any]] = [{}, {"LHC_TENANT_ID": "acme"}]
    for settings in variants:
        with overloaded(3, **settings) as (servicer, config):
            assert run(config, is_async) == WfRun()
            assert servicer.calls == 4


NOT_TO_BE_REPEATED: list[tuple[bytes | None, grpc.StatusCode]] = [
    (None, grpc.StatusCode.RESOURCE_EXHAUSTED),
    (WAIT, grpc.StatusCode.UNAVAILABLE),
    (details(), grpc.StatusCode.RESOURCE_EXHAUSTED),
    (details(ErrorInfo(reason="x")), grpc.StatusCode.RESOURCE_EXHAUSTED),
    (details(RetryInfo(retry_delay=Duration())), grpc.StatusCode.RESOURCE_EXHAUSTED),
    (b"\xff\xff no status", grpc.StatusCode.RESOURCE_EXHAUSTED),
]


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize(("trailer", "code"), NOT_TO_BE_REPEATED)
def test_other_errors_go_to_the_caller(trailer: bytes | None, code: grpc.StatusCode, is_async: bool) -> None:
    """09/PY-14: without RetryInfo, with a zero delay, with another status."""
    with overloaded(1, trailer, code) as (servicer, config):
        with pytest.raises(grpc.RpcError) as error:
            run(config, is_async)
        assert error.value.code() is code
        assert servicer.calls == 1
        assert retry_delay_seconds(error.value) is None


@pytest.mark.parametrize("is_async", [False, True])
def test_repeating_can_be_switched_off(is_async: bool) -> None:
    """09 section 3.1: LHC_GRPC_RESOURCE_EXHAUSTED_RETRY=false; callers can still read the delay."""
    with overloaded(1, LHC_GRPC_RESOURCE_EXHAUSTED_RETRY="false") as (servicer, config):
        with pytest.raises(grpc.RpcError) as error:
            run(config, is_async)
        assert servicer.calls == 1
        assert retry_delay_seconds(error.value) == 0.001
