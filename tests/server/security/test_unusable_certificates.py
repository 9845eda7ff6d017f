"""Certificates that cannot work are refused at the start, with the reason."""

from __future__ import annotations

from pathlib import Path

import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, ObjectIdentifier

from tests.server.security.certificates import Authority
from tests.support.driver import ServerProcess


def test_keys_of_an_unsupported_curve(tmp_path: Path) -> None:
    """The message names the curve, and those that work."""
    certificate, key = Authority(tmp_path / "ca").issue("server", "server", curve=ec.SECP521R1())
    server = ServerProcess(tmp_path / "data", "--tls-cert", str(certificate), "--tls-key", str(key))
    with pytest.raises(AssertionError, match=r"server.pem has a key of the curve P-521.*P-256 or P-384"):
        server.start()


def test_servers_are_clients_of_each_other(tmp_path: Path) -> None:
    """A certificate for servers alone would let the cluster start, and then every connection would fail."""
    authority = Authority(tmp_path / "ca")

    def server(*uses: ObjectIdentifier) -> ServerProcess:
        certificate, key = authority.issue("peer", "peer", uses=uses)
        files = ("--peer-cert", str(certificate), "--peer-key", str(key), "--peer-ca", str(authority.certificate))
        return ServerProcess(tmp_path / "data", "--peer-listen", "127.0.0.1:0", *files)

    with pytest.raises(AssertionError, match=r"peer.pem is not for client authentication.*certificate for both"):
        server(ExtendedKeyUsageOID.SERVER_AUTH).start()
    both = server(ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH)
    both.start()
    both.kill()
