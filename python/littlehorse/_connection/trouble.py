"""Explains problems with certificates, tokens and connections in one sentence that names the setting."""

from __future__ import annotations

from littlehorse._connection.proxies import proxy_of, without_password

NO_LEADER = "has no leader at the moment; nothing was done"
"""Part of the refusal of a server that has waited in vain for the leader of a shard."""

NOT_SENT = "failed to connect"
"""Beginning of the details of a call that has reached no server."""

_CLOSED = "Socket closed"
# Part of gRPC's error message for a failed connection -> its meaning.
_MEANINGS = (
    (
        NO_LEADER,
        "a shard has no leader that this server reaches, so nothing was done: servers are down, slow or cut off, and "
        "`lh cluster status` says which",
    ),
    ("WRONG_VERSION_NUMBER", "it does not speak TLS there: set LHC_API_PROTOCOL to PLAINTEXT, or name another port"),
    ("certificate has expired", "its certificate has expired"),
    ("certificate is not yet valid", "its certificate is not valid yet, or the clock of this machine is behind"),
    ("not in peer certificate", "its certificate is for a different name than the one in LHC_API_HOST"),
    ("Hostname Verification", "its certificate is for a different name than the one in LHC_API_HOST"),
    ("CERTIFICATE_VERIFY_FAILED", "its certificate is not signed by an authority in LHC_CA_CERT"),
    ("BAD_SIGNATURE", "its certificate is not signed by an authority in LHC_CA_CERT"),
    (
        "TSI_DATA_CORRUPTED",
        "it does not accept your certificate: LHC_CLIENT_CERT and LHC_CLIENT_KEY must name one that has not expired "
        "and is signed by an authority that the server trusts",
    ),
    (_CLOSED, "it closed the connection. It may have stopped, or it may need TLS: set LHC_API_PROTOCOL to TLS"),
)
# Parts of gRPC's error messages if no connection exists. Servers send other texts with the same status code.
_CONNECTION_FAILURES = (
    "failed to connect",
    "errors resolving",
    "DNS resolution failed",
    "Connection re",  # refused, reset
    "recvmsg:",
    "sendmsg:",
    "Broken pipe",
    "ping timeout",
    "keepalive",
    "GOAWAY",
    "Stream removed",
    "empty address list",
    _CLOSED,
)
# gRPC's prefix for errors of the plugin that should have provided an access token.
_PLUGIN_ERROR = "Getting metadata from plugin failed with error: "


def explained(details: str, address: str = "") -> str | None:
    """Returns a sentence without a full stop that explains the details of an UNAVAILABLE error at `address`.

    Returns None if the details have another cause.
    """
    if _PLUGIN_ERROR in details:
        return details.partition(_PLUGIN_ERROR)[2].rstrip(".")
    server = f"The server at {address}" if address else "The server"
    sign, meaning = next((found for found in _MEANINGS if found[0] in details), ("", ""))
    proxy = proxy_of(address) if address and sign in ("", _CLOSED) and is_connection_failure(details) else None
    if proxy is not None:
        host = address.rpartition(":")[0]
        return (
            f"{server} cannot be reached through the proxy {without_password(proxy)}, which {proxy.variable} names: "
            f"set no_proxy to {host} to connect without it"
        )
    if sign == _CLOSED and NOT_SENT not in details:  # the connection had worked, so its protocol is right
        meaning = "it closed the connection. It may have stopped"
    return f"{server} was reached, but {meaning}" if sign else None


def is_tls_refusal(details: str) -> bool:
    """Returns whether the details of an UNAVAILABLE error show a server that does not fit the client's TLS settings."""
    return NOT_SENT in details and any(sign in details for sign, _ in _MEANINGS if sign not in (NO_LEADER, _CLOSED))


def is_closed_at_once(details: str) -> bool:
    """Returns whether the details of an error show a connection that was closed right after it was accepted.

    The cause is a server that needs other TLS settings, or a proxy without a server behind it.
    """
    return NOT_SENT in details and any(sign in details for sign in (_CLOSED, "Connection reset", "Broken pipe"))


def has_no_leader(details: str | None) -> bool:
    """Returns whether the details of an error say that the call had no effect, because a shard has no leader."""
    return NO_LEADER in (details or "")


def is_connection_failure(details: str) -> bool:
    """Returns whether an UNAVAILABLE error comes from gRPC, which has reached no server, and not from a server."""
    return not details or any(sign in details for sign in _CONNECTION_FAILURES)


def check_certificates(authority: bytes | None, key: bytes | None, certificate: bytes | None) -> None:
    """Raises ValueError for client files with which no connection can be created.

    gRPC would abort the process for some of them, and would not explain the problem with the others.
    """
    if certificate and not key:
        raise ValueError(
            "LHC_CLIENT_CERT is set without LHC_CLIENT_KEY: set that to the file with the certificate's key"
        )
    if key and not certificate:
        raise ValueError(
            "LHC_CLIENT_KEY is set without LHC_CLIENT_CERT: set that to the file with the key's certificate"
        )
    for name, content in (("LHC_CA_CERT", authority), ("LHC_CLIENT_CERT", certificate)):
        if content and b"CERTIFICATE-----" not in content:
            raise ValueError(f"{name} names a file without a certificate: it must contain one in PEM form")
    if key and certificate:
        _check_pair(key, certificate)


def common_name(certificate: bytes) -> str:
    """Returns the name by which servers identify the client with this PEM certificate; empty without one (08/N-2)."""
    from cryptography.x509 import load_pem_x509_certificate
    from cryptography.x509.oid import NameOID

    names = load_pem_x509_certificate(certificate).subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    return str(names[0].value) if names else ""


def _check_pair(key: bytes, certificate: bytes) -> None:
    from cryptography.exceptions import UnsupportedAlgorithm  # slow to import, rarely needed
    from cryptography.hazmat.primitives.serialization import load_pem_private_key
    from cryptography.x509 import load_pem_x509_certificate

    if b"PRIVATE KEY-----" not in key:
        raise ValueError("LHC_CLIENT_KEY names a file without a key: it must contain one in PEM form")
    if b"ENCRYPTED" in key:
        raise ValueError(
            "LHC_CLIENT_KEY names a key with a password: store it without a password, readable only by its owner"
        )
    try:
        fits = load_pem_private_key(key, None).public_key() == load_pem_x509_certificate(certificate).public_key()
    except ValueError, UnsupportedAlgorithm:
        return  # gRPC may support the key nevertheless
    if not fits:
        raise ValueError("LHC_CLIENT_KEY is not the key of the certificate that LHC_CLIENT_CERT names")
