"""Connects to the server that the dashboard shows. The channel opens on first use."""

from __future__ import annotations

import threading
from typing import Any, NamedTuple

import grpc

from littlehorse._connection.admin.client import AdminClient
from littlehorse._connection.channel_clients import ChannelClients
from littlehorse._connection.proxies import channel_options
from littlehorse._connection.user_agent import USER_AGENT
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.settings.address import ServerTarget
from littlehorse.model import LittleHorseStub

REPLY_BYTES_MAX = 64 << 20

CertificateVersion = tuple[int, int, int] | None


class ServerChannel:
    """A gRPC channel with the stub of the contract and the client of administrative RPCs."""

    def __init__(self, target: ServerTarget) -> None:
        self._target = target
        self._lock = threading.Lock()
        self._connected: ChannelClients | None = None
        self._version: CertificateVersion = None
        self._is_closed = False

    def connect(self) -> ChannelClients:
        """Returns the channel and the two clients. Raises RequestError if the connection cannot be created."""
        with self._lock:
            if self._is_closed:
                raise RequestError(503, "UNAVAILABLE", "The dashboard is stopping.")
            version = certificate_version(self._target)
            # Calls in progress keep the previous channel, which closes when it is collected.
            if self._connected is None or version not in (None, self._version):
                address, credentials, options = channel_arguments(self._target)
                if credentials is None:
                    channel = grpc.insecure_channel(address, options)
                else:
                    channel = grpc.secure_channel(address, credentials, options)
                self._connected = ChannelClients(channel, LittleHorseStub(channel), AdminClient(channel))
                self._version = version
            return self._connected

    def close(self) -> None:
        """Closes the channel."""
        with self._lock:
            self._is_closed = True
            if self._connected is not None:
                self._connected.channel.close()


def certificate_version(target: ServerTarget) -> CertificateVersion:
    """Returns a value that changes when the certificate is renewed: a channel would refuse the new one when it
    reconnects. Returns None without a certificate, and while the file is missing because it is being replaced."""
    if target.certificate is None:
        return None
    try:
        found = target.certificate.stat()
    except OSError:
        return None
    return found.st_ino, found.st_size, found.st_mtime_ns


class ChannelArguments(NamedTuple):
    """What gRPC needs to open a channel."""

    address: str
    credentials: grpc.ChannelCredentials | None
    options: list[tuple[str, Any]]


def channel_arguments(target: ServerTarget) -> ChannelArguments:
    """Returns the address, credentials and options of a channel. Raises RequestError if a file cannot be read."""
    # A server that listens on all interfaces is reachable on the loopback address.
    host, _, port = target.address.rpartition(":")
    address = f"{ {'0.0.0.0': '127.0.0.1', '[::]': '[::1]'}.get(host, host) }:{port}"
    options: list[tuple[str, Any]] = [
        ("grpc.max_receive_message_length", REPLY_BYTES_MAX),
        # A subchannel pool of its own, because workers in this process may use the same address.
        ("grpc.use_local_subchannel_pool", 1),
        # Limits the time until a server that was unavailable for long is found again.
        ("grpc.max_reconnect_backoff_ms", 1000),
        USER_AGENT,
        *channel_options(address),
    ]
    if target.credentials is not None or target.certificate is None:
        return ChannelArguments(address, target.credentials, options)
    try:
        content = target.certificate.read_bytes()
    except OSError as error:
        raise RequestError(503, "no certificate", f"{target.certificate} cannot be read: {error.strerror}.") from error
    if target.is_own:
        options = [*options, ("grpc.ssl_target_name_override", _certificate_name(content))]
    return ChannelArguments(address, grpc.ssl_channel_credentials(content), options)


def _certificate_name(certificate: bytes) -> str:
    """Returns a host name for which the certificate is valid."""
    from cryptography import x509

    names = x509.load_pem_x509_certificate(certificate).extensions.get_extension_for_class(x509.SubjectAlternativeName)
    found = names.value.get_values_for_type(x509.DNSName) or map(str, names.value.get_values_for_type(x509.IPAddress))
    return next(iter(found), "").replace("*", "any")
