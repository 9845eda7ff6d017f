"""The port between servers accepts certificates of servers only, although the same authority signs those of clients."""

from __future__ import annotations

import contextlib
import socket
import ssl
from pathlib import Path

from cryptography.x509.oid import ExtendedKeyUsageOID

from tests.server.cluster.live.servers import JOIN_SECONDS, MEMORY
from tests.server.security.certificates import Authority
from tests.support.driver import DEADLINE_SECONDS, ServerProcess, eventually

SERVER, CLIENT = ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH


def test_clients_cannot_connect_as_servers(tmp_path: Path) -> None:
    """They could read and change everything there."""
    authority = Authority(tmp_path / "ca")
    certificate, key = authority.issue("peer", "peer", uses=(SERVER, CLIENT))
    files = ("--peer-cert", str(certificate), "--peer-key", str(key), "--peer-ca", str(authority.certificate))
    first = ServerProcess(tmp_path / "first", *MEMORY, *files)
    second = ServerProcess(tmp_path / "second", *MEMORY, *files)
    second.start_seconds = JOIN_SECONDS
    try:
        second.arguments += ("--join", first.start())
        second.start()
        context = ssl.create_default_context(cafile=str(authority.certificate))
        context.load_cert_chain(*authority.issue("client", "client", uses=(CLIENT,)))
        host, _, port = (first.data_dir / "PEERS").read_text().strip().rpartition(":")

        def is_refused() -> bool:
            # In TLS 1.3, the client learns of a refusal only when it reads.
            with contextlib.suppress(OSError), socket_to(host, int(port), context) as stream:
                stream.sendall(b"lhpeers\n")
                assert stream.recv(1) == b""
            return "its certificate is that of a client" in first.log()

        # It retries as a server would: a handshake ends after a second, and the log has one refusal in ten seconds.
        eventually(is_refused, "the first server refuses it", pause=0.1)
    finally:
        first.kill()
        second.kill()


def socket_to(host: str, port: int, context: ssl.SSLContext) -> ssl.SSLSocket:
    """Connects to a server with TLS."""
    return context.wrap_socket(socket.create_connection((host, port), DEADLINE_SECONDS), server_hostname="localhost")
