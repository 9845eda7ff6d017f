"""TLS connections, client certificates, and renewed certificates (08 sections 5 and 7)."""

from pathlib import Path
from typing import Any

import grpc
import pytest
from google.protobuf.empty_pb2 import Empty

from littlehorse.config import LHConfig
from littlehorse.model import Principal
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from tests.server.security.certificates import Authority
from tests.support.driver import DEADLINE_SECONDS, Client, EventLoopThread, ServerProcess, eventually


def settings(server: ServerProcess, authority: Authority, shown: "tuple[Path, Path] | None" = None) -> dict[str, str]:
    """Returns the settings of a client that trusts this authority and presents the certificate `shown`."""
    host, _, port = server.address.rpartition(":")
    found = {
        "LHC_API_HOST": host,
        "LHC_API_PORT": port,
        "LHC_API_PROTOCOL": "TLS",
        "LHC_CA_CERT": str(authority.certificate),
    }
    if shown is not None:
        found |= {"LHC_CLIENT_CERT": str(shown[0]), "LHC_CLIENT_KEY": str(shown[1])}
    return found


def whoami(settings: dict[str, str]) -> str:
    """Returns the principal that the server sees, over a new connection."""
    config = LHConfig()
    config.load(settings)
    channel = config.establish_channel(config.bootstrap_server)
    try:
        principal: Principal = LittleHorseStub(channel).Whoami(Empty(), timeout=DEADLINE_SECONDS)
        return principal.id.id
    finally:
        channel.close()


def refused(settings: dict[str, str]) -> grpc.StatusCode:
    """Returns the status of a call that fails with these settings."""
    with pytest.raises(grpc.RpcError) as error:
        whoami(settings)
    return error.value.code()


@pytest.fixture
def authority(tmp_path: Path) -> Authority:
    """The certificate authority that server and clients trust."""
    return Authority(tmp_path / "certificates")


def encrypted(server: ServerProcess, authority: Authority, *more: str) -> ServerProcess:
    """Starts the server with a certificate of this authority."""
    certificate, key = authority.issue("server", "server")
    server.arguments = ("--tls-cert", str(certificate), "--tls-key", str(key), *more)
    server.start()
    return server


def test_workers_and_callers_over_tls(
    fresh_server: ServerProcess, authority: Authority, loop_thread: EventLoopThread
) -> None:
    """08/L-4, W-2: definitions, runs, polls and reports, also at the address that the server advertises to workers."""

    async def greet(name: str) -> str:
        return f"hello {name}"

    server = encrypted(fresh_server, authority)
    with Client(server.address, loop_thread, "tls", settings(server, authority)) as client:
        task_def = client.work("greet", greet)

        def entrypoint(thread: Any) -> None:
            thread.execute(task_def, "ann")

        run = client.run(client.deploy("greeting", entrypoint))
        assert client.task_runs(run)[0].attempts[0].output.str == "hello ann"


def test_both_sides_must_trust_each_other(fresh_server: ServerProcess, authority: Authority) -> None:
    """08/L-6, L-7: the handshake fails without TLS, without trust in the server, and without a valid certificate of the
    right authority."""
    server = encrypted(fresh_server, authority, "--client-ca", str(authority.certificate), "--admin", "worker")
    trusted = settings(server, authority, authority.issue("ann", "ann"))
    assert whoami(trusted)
    assert refused(trusted | {"LHC_API_PROTOCOL": "PLAINTEXT"}) is grpc.StatusCode.UNAVAILABLE
    untrusted = Authority(authority.folder / "stranger")
    assert refused(trusted | {"LHC_CA_CERT": str(untrusted.certificate)}) is grpc.StatusCode.UNAVAILABLE
    for shown in (None, untrusted.issue("ann", "ann"), authority.issue("old", "ann", days=-1)):
        assert refused(settings(server, authority, shown)) is grpc.StatusCode.UNAVAILABLE


def test_a_new_certificate_needs_no_restart(fresh_server: ServerProcess, authority: Authority) -> None:
    """When the certificate files change, new connections get the new certificate."""
    server = encrypted(fresh_server, authority)
    successor = Authority(authority.folder / "successor")
    assert refused(settings(server, successor)) is grpc.StatusCode.UNAVAILABLE
    certificate, key = successor.issue("new", "server")
    certificate.replace(authority.folder / "server.pem")
    key.replace(authority.folder / "server.key")

    def is_trusted() -> bool:
        try:
            return bool(whoami(settings(server, successor)))
        except grpc.RpcError:
            return False

    eventually(is_trusted, "the new certificate is in use")


@pytest.mark.once
def test_workers_use_renewed_certificates(
    fresh_server: ServerProcess, authority: Authority, loop_thread: EventLoopThread
) -> None:
    """09/PY-12: certificates that are valid for hours are renewed while a worker runs for months."""

    async def greet() -> str:
        return "hello"

    server = encrypted(fresh_server, authority, "--client-ca", str(authority.certificate), "--admin", "worker")
    shown = authority.issue("worker", "worker")
    with Client(server.address, loop_thread, "renewed", settings(server, authority, shown)) as client:
        task_def = client.work("greet", greet)
        wf_spec = client.deploy("greeting", lambda thread: thread.execute(task_def) and None)
        client.run(wf_spec)
        # The server accepts only the new certificates after its restart.
        renewed = Authority(authority.folder, "Renewed CA")
        renewed.issue("server", "server")
        renewed.issue("worker", "worker")
        server.kill()
        server.start()
        client.stub = client.config.stub()
        eventually(client.is_reached, "the connection is renewed after the restart")
        client.run(wf_spec)


@pytest.mark.once
def test_a_client_keeps_its_last_pair_during_a_renewal(fresh_server: ServerProcess, authority: Authority) -> None:
    """09/E-6730: the certificate is replaced before its key, which is missing for a moment."""
    server = encrypted(fresh_server, authority, "--client-ca", str(authority.certificate), "--admin", "worker")
    certificate, key = authority.issue("client", "former")
    new_certificate, new_key = authority.issue("renewed", "renewed")
    with LHConfig() as config:
        config.load(settings(server, authority, (certificate, key)))
        config.stub().Whoami(Empty())
        names = []
        for step in (lambda: new_certificate.replace(certificate), key.unlink, lambda: new_key.replace(key)):
            step()
            names.append(config.stub().Whoami(Empty()).id.id)
    assert names == ["former", "former", "renewed"]
