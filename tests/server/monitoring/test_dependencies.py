"""Problems of certificates, webhooks and the identity provider are reported in `/status` and `lh_problems`."""

from __future__ import annotations

import json
import re
import socket
from datetime import timedelta
from pathlib import Path

import grpc
import pytest
from google.protobuf.empty_pb2 import Empty

from littlehorse._server import engine
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.monitoring.dependencies import CertificateExpiry, MonitoredIdentityProvider
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from littlehorse.testing import clock
from tests.faults.backups import run_lh
from tests.server.cluster.live.servers import fetch_probe
from tests.server.security.certificates import Authority
from tests.support.driver import DEADLINE_SECONDS, Client, EventLoopThread, ServerProcess, eventually
from tests.support.ports import free_port


def test_certificates_are_reported_before_they_expire(tmp_path: Path) -> None:
    """A missing file is no problem here, because the engine keeps the previous certificate."""
    authority = Authority(tmp_path / "tls")
    files = [authority.issue(name, name, days=days)[0] for name, days in (("old", -1), ("soon", 13), ("fresh", 15))]
    expiry = CertificateExpiry([*files, tmp_path / "missing"], engine.certificate_valid_until)
    assert [round(seconds / 86_400) for _, _, seconds in expiry.samples()] == [15, -1, 13]
    old, soon = expiry.problems()
    assert "old.pem has expired on" in old
    assert "soon.pem expires on" in soon


def test_a_silent_identity_provider_is_reported() -> None:
    """Until it responds again, also if it rejects the token."""
    outcomes: list[RpcError | tuple[str, int]] = [
        RpcError(Code.UNAVAILABLE, "The identity provider cannot be reached."),
        RpcError(Code.UNAUTHENTICATED, "Token is not active"),
        RpcError(Code.UNAVAILABLE, "The identity provider answers with status 500."),
        ("ada", 1),
    ]

    def provider(_token: str) -> tuple[str, int]:
        outcome = outcomes.pop(0)
        if isinstance(outcome, RpcError):
            raise outcome
        return outcome

    monitored = MonitoredIdentityProvider(provider)
    found = [monitored.problems()]
    for _ in range(3):
        with pytest.raises(RpcError):
            monitored("token")
        found.append(monitored.problems())
    assert monitored("token") == ("ada", 1)
    found.append(monitored.problems())
    assert found == [
        [],
        ["the identity provider cannot be reached"],
        [],
        ["the identity provider answers with status 500"],
        [],
    ]


def test_a_server_reports_both(tmp_path: Path) -> None:
    """08/H-1: `/status` names them, and alerts can use their number."""
    authority, health = Authority(tmp_path / "tls"), f"127.0.0.1:{free_port()}"
    certificate, key = authority.issue("server", "server", days=3)
    tls = ("--tls-cert", str(certificate), "--tls-key", str(key))
    provider = (
        "--oauth-introspect-url",
        f"http://127.0.0.1:{free_port()}",
        "--oauth-client-id",
        "lh",
        "--oauth-audience",
        "lh",
        "--admin",
        "ann",
    )
    server = ServerProcess(tmp_path / "data", "--health", health, *tls, *provider)
    server.environment = {"LHS_OAUTH_CLIENT_SECRET": "secret"}
    credentials = grpc.ssl_channel_credentials(authority.certificate.read_bytes())
    try:
        with grpc.secure_channel(server.start(), credentials) as channel, pytest.raises(grpc.RpcError):
            LittleHorseStub(channel).Whoami(Empty(), metadata=[("authorization", "Bearer token")])
        problems = json.loads(fetch_probe(health, "status")[1])["problems"]
        assert [problem for problem in problems if "server.pem expires on" in problem]
        assert [problem for problem in problems if "the identity provider cannot be reached" in problem]
        # A slow disk is a third problem for a moment.
        counted = re.compile(r"^lh_problems\{.*\} 2\.0$", re.MULTILINE)
        eventually(lambda: counted.search(fetch_probe(health, "metrics")[1]), "the metric counts both")
        assert "\nlh_certificate_valid_seconds{" in fetch_probe(health, "metrics")[1]
    finally:
        server.kill()


@pytest.mark.slow
def test_a_server_reports_a_failing_webhook(tmp_path: Path) -> None:
    """After ten failures, whose delays the clock skips."""
    health, loop = f"127.0.0.1:{free_port()}", EventLoopThread()
    server = ServerProcess(tmp_path / "data", "--health", health, "--shards", "1", "--movable-clock")

    def is_reported() -> bool:
        clock.skip(server.address, timedelta(minutes=1), None)
        problems = json.loads(fetch_probe(health, "status")[1])["problems"]
        return any("webhook shop of tenant default has failed" in problem for problem in problems)

    try:
        with socket.socket() as refusing, Client(server.start(), loop, "webhook") as client:
            refusing.bind(("127.0.0.1", 0))
            run_lh("put", "tenant", "default", "--changes", address=server.address)
            run_lh("webhooks", "put", "shop", f"http://127.0.0.1:{refusing.getsockname()[1]}", address=server.address)
            client.run(client.deploy("empty", lambda _thread: None))
            eventually(is_reported, "the webhook is a problem", 2 * DEADLINE_SECONDS)
    finally:
        server.kill()
        loop.close()
