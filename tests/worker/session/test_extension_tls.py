"""TLS and tokens in the extension's connections, against a server of grpcio and compared with its client."""

from __future__ import annotations

import asyncio
import importlib
import os
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import grpc
import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID

from littlehorse.client import AsyncClient, Client, NotAllowed, Unreachable
from littlehorse.client_interceptors import AccessToken, OAuthCredentialsProvider
from littlehorse.config import LHConfig
from littlehorse.exceptions import OAuthException
from littlehorse.model import RunWfRequest
from littlehorse.worker.session.worker_session import WorkerSession
from littlehorse.worker.transport import extension_settings
from tests.server.security.certificates import Authority

pytestmark = pytest.mark.extension

SECONDS = 60
OAUTH = dict.fromkeys(("LHC_OAUTH_CLIENT_ID", "LHC_OAUTH_CLIENT_SECRET", "LHC_OAUTH_ACCESS_TOKEN_URL"), "x")
Pair = tuple[Path, Path]


class Recorder(grpc.GenericRpcHandler):  # type: ignore[type-arg]  # generic in the stubs only
    """Answers each RPC with an empty message. `calls` has the library and the token of each, `names` its client."""

    def __init__(self) -> None:
        self.calls: list[tuple[str, str | None]] = []
        self.names: list[bytes] = []
        self.revoked: set[str] = set()
        self.port = 0

    def service(self, details: Any) -> Any:
        return grpc.stream_stream_rpc_method_handler(self._answer)

    def _answer(self, requests: Iterator[bytes], context: Any) -> Iterator[bytes]:
        headers = dict(context.invocation_metadata())
        token = headers.get("authorization", "").removeprefix("Bearer ") or None
        self.calls.append(("extension" if "tonic" in headers["user-agent"] else "grpc", token))
        self.names += context.auth_context().get("x509_common_name", ())
        if token in self.revoked:
            context.abort(grpc.StatusCode.UNAUTHENTICATED, "revoked")
        return (b"" for _ in requests)

    def config(self, authority: Authority | None, host: str = "localhost", **settings: Any) -> LHConfig:
        """Returns a configuration with TLS for this server."""
        config = LHConfig()
        config.load({"LHC_API_HOST": host, "LHC_API_PORT": self.port, "LHC_API_PROTOCOL": "TLS"} | settings)
        config.load({"LHC_CA_CERT": authority.certificate} if authority else {})
        return config


@contextmanager
def serving(files: Pair | None, clients: Authority | None = None) -> Iterator[Recorder]:
    """Starts a server with this certificate and key, which may demand certificates of an authority."""
    recorder = Recorder()
    server = grpc.server(ThreadPoolExecutor(4), [recorder])
    if files is None:
        recorder.port = server.add_insecure_port("127.0.0.1:0")
    else:
        roots, pair = (
            clients.certificate.read_bytes() if clients else None,
            (files[1].read_bytes(), files[0].read_bytes()),
        )
        recorder.port = server.add_secure_port("127.0.0.1:0", grpc.ssl_server_credentials([pair], roots, bool(roots)))
    server.start()
    try:
        yield recorder
    finally:
        server.stop(None).wait()


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    """The authority that clients trust."""
    return Authority(tmp_path / "trusted")


@pytest.fixture
def tokens(monkeypatch: pytest.MonkeyPatch) -> list[AccessToken]:
    """The tokens that have been fetched: t0, t1 and so on."""
    fetched: list[AccessToken] = []

    def fetch(_: object) -> AccessToken:
        fetched.append(AccessToken({"access_token": f"t{len(fetched)}", "expires_at": time.time() + 3600}))
        return fetched[-1]

    monkeypatch.setattr(OAuthCredentialsProvider, "_fetch", fetch)
    return fetched


@pytest.fixture(params=["synchronous", "asyncio"])
def starter(request: pytest.FixtureRequest) -> Iterator[Callable[[LHConfig], Callable[[], Any]]]:
    """Returns a function that creates a client of each kind, and returns a function that starts a run with it."""
    with asyncio.Runner() as runner:

        def create(config: LHConfig) -> Callable[[], Any]:
            if request.param == "synchronous":
                return lambda: Client(config).start("any")
            return lambda: runner.run(AsyncClient(config).start("any"))

        yield create


def error_of_extension(config: LHConfig) -> str:
    """Makes a call without gRPC's first one. Returns its error, or nothing."""
    client = importlib.import_module("littlehorse._core").UnaryClient(
        config.bootstrap_server, **extension_settings(config)
    )
    (result,) = client.call_all("/littlehorse.LittleHorse/RunWf", [b""], (), SECONDS)
    if isinstance(result, bytes):
        return ""
    assert result[0] == grpc.StatusCode.UNAVAILABLE.value[0]
    return str(result[1])


def is_accepted_by_grpc(config: LHConfig) -> bool:
    """Returns whether a call of grpcio's client succeeds."""
    with config:
        return config.stub().RunWf.future(RunWfRequest(), timeout=SECONDS).exception() is None


def open_sessions(config: LHConfig, count: int) -> list[str]:
    """Opens a worker's session several times. Returns the error of each attempt, or nothing."""

    async def open_one() -> str:
        session = WorkerSession.acquire(config.bootstrap_server, config)
        try:
            return str(await session.open() or "")
        finally:
            session.release()

    return [asyncio.run(open_one()) for _ in range(count)]


def reissued(authority: Authority, days: int = 1, is_ca: bool = True) -> Pair:
    """Replaces the authority's own certificate. Returns it with its key."""
    certificate = authority._sign(authority._name, authority._key, x509.BasicConstraints(is_ca, None), days)
    key = authority._key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return authority._write("ca.pem", certificate.public_bytes(Encoding.PEM)), authority._write("ca.key", key)


SERVERS: dict[str, tuple[Callable[[Authority], Pair], str, str]] = {
    "name": (lambda it: it.issue("s", "s"), "localhost", ""),
    "address": (lambda it: it.issue("s", "s"), "127.0.0.1", ""),
    "other name": (lambda it: it.issue("s", "s", host="other.example"), "localhost", "not valid for name"),
    "other address": (lambda it: it.issue("s", "s", host="localhost,b"), "127.0.0.1", "not valid for name"),
    "expired": (lambda it: it.issue("s", "s", days=-1), "localhost", "expired"),
    "unknown authority": (lambda it: Authority(it.folder / "b", "b").issue("s", "s"), "localhost", "UnknownIssuer"),
    "forged authority": (lambda it: Authority(it.folder / "b").issue("s", "s"), "localhost", "BadSignature"),
    "expired authority": (lambda it: reissued(it, days=-1) and it.issue("s", "s"), "localhost", "UnknownIssuer"),
    "no authority": (lambda it: reissued(it, is_ca=False) and it.issue("s", "s"), "localhost", "UnknownIssuer"),
    "for clients": (lambda it: it.issue("s", "s", uses=(ExtendedKeyUsageOID.CLIENT_AUTH,)), "localhost", "usage"),
}


@pytest.mark.parametrize("case", SERVERS)
def test_a_server_is_verified_as_by_grpc(authority: Authority, case: str) -> None:
    """09/E-1870"""
    issue, host, cause = SERVERS[case]
    with serving(issue(authority)) as server:
        error = error_of_extension(server.config(authority, host))
        assert cause in error
        assert (bool(error), len(server.calls)) == ((True, 0) if cause else (False, 1))
        if case != "no authority":  # gRPC lets any listed certificate sign
            assert is_accepted_by_grpc(server.config(authority, host)) == (not cause)


def test_roots_are_those_of_grpc(authority: Authority, monkeypatch: pytest.MonkeyPatch) -> None:
    """09/E-1870: LHC_CA_CERT replaces the default ones, and OpenSSL's variable means nothing."""
    with serving(authority.issue("s", "s")) as server:
        monkeypatch.setenv("SSL_CERT_FILE", str(authority.certificate))
        assert "UnknownIssuer" in error_of_extension(server.config(None))
        monkeypatch.setenv("GRPC_DEFAULT_SSL_ROOTS_FILE_PATH", str(authority.certificate))
        assert not error_of_extension(server.config(None))
        assert "UnknownIssuer" in error_of_extension(server.config(Authority(authority.folder / "b", "b")))
        monkeypatch.setenv("GRPC_SSL_CIPHER_SUITES", "ECDHE-ECDSA-AES256-GCM-SHA384")
        with pytest.raises(ValueError, match="GRPC_SSL_CIPHER_SUITES"):
            extension_settings(server.config(authority))


def test_client_certificates(authority: Authority, starter: Any) -> None:
    """09/E-1870: a renewed one is used from the next call on."""
    certificate, key = authority.issue("client", "first")
    with serving(authority.issue("s", "s"), clients=authority) as server:
        assert error_of_extension(server.config(authority))
        with pytest.raises(Unreachable):
            starter(server.config(authority))()
        assert not server.calls
        config = server.config(authority, LHC_CLIENT_CERT=certificate, LHC_CLIENT_KEY=key)
        start = starter(config)
        start(), start()
        authority.issue("client", "second")
        os.utime(key, (1, 1))
        start(), start()
        assert open_sessions(config, 1) == [""]
    assert [library for library, _ in server.calls] == ["grpc", "extension", "grpc", "extension", "extension"]
    assert server.names == [b"first"] * 2 + [b"second"] * 3


def test_grpc_takes_a_certificate_that_the_extension_refuses(authority: Authority, starter: Any) -> None:
    """09/E-1871: `openssl req -x509` creates one that is its own authority."""
    with serving(reissued(authority)) as server:
        start = starter(config := server.config(authority))
        start(), start(), start()
        assert list(config._tls_pauses) == [config.bootstrap_server]
        refused, opened = open_sessions(server.config(authority), 2)
    assert ("CaUsedAsEndEntity" in refused, opened) == (True, "")
    assert server.calls == [("grpc", None)] * 4


def test_own_credentials_stay_with_grpc(authority: Authority, monkeypatch: pytest.MonkeyPatch) -> None:
    """09/E-1871"""
    credentials = grpc.access_token_call_credentials("own")
    monkeypatch.setattr(
        LHConfig, "_credentials", lambda self: grpc.composite_channel_credentials(self._tls_credentials(), credentials)
    )
    with serving(authority.issue("s", "s")) as server, Client(config := server.config(authority)) as client:
        client.start("any"), client.start("any"), open_sessions(config, 1)
    assert server.calls == [("grpc", "own")] * 3


def test_tokens_of_clients_are_refreshed(authority: Authority, tokens: list[AccessToken], starter: Any) -> None:
    """09/E-1872: gRPC makes the call that needs a new one, and repeats one whose token was refused."""
    with serving(authority.issue("s", "s")) as server:
        start = starter(server.config(authority, **OAUTH))
        start(), start()
        tokens[0].data["expires_at"] = time.time() + 5
        start(), start()
        assert server.calls == [("grpc", "t0"), ("extension", "t0"), ("grpc", "t1"), ("extension", "t1")]
        server.revoked.add("t1")
        for _ in range(2):
            with pytest.raises(NotAllowed, match="revoked"):
                start()
        assert server.calls[4:] == [("extension", "t1"), ("grpc", "t1"), ("grpc", "t1")]


def test_tokens_of_sessions(authority: Authority, tokens: list[AccessToken], monkeypatch: pytest.MonkeyPatch) -> None:
    """09/E-1872: a refused one is replaced, and the event loop does not wait for the provider."""

    def fail(_: object) -> AccessToken:
        raise OAuthException(f"no token in {threading.current_thread().name}")

    with serving(authority.issue("s", "s")) as server:
        config = server.config(authority, **OAUTH)
        assert open_sessions(config, 2) == ["", ""]
        server.revoked.add("t0")
        assert open_sessions(config, 2) == ["UNAUTHENTICATED: revoked", ""]
        monkeypatch.setattr(OAuthCredentialsProvider, "_fetch", fail)
        assert open_sessions(server.config(authority, **OAUTH), 1) == ["UNAVAILABLE: no token in lh-token"]
    assert server.calls == [("extension", "t0")] * 3 + [("extension", "t1")]


def test_no_token_without_tls(tokens: list[AccessToken], starter: Any) -> None:
    """09/E-1872"""
    with serving(None) as server:
        start = starter(config := server.config(None, LHC_API_PROTOCOL="PLAINTEXT", **OAUTH))
        start(), start(), open_sessions(config, 1)
    assert (server.calls, tokens) == ([("grpc", None), ("extension", None), ("extension", None)], [])
