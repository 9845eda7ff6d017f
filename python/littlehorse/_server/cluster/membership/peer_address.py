"""Determines the addresses under which the servers of a cluster reach each other."""

from __future__ import annotations

import re
import socket
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from littlehorse._connection.loopback import is_loopback
from littlehorse._process.loggers import logger_of
from littlehorse._server.errors import StartError
from littlehorse._server.internal.engine_settings_pb2 import EngineSettings
from littlehorse._server.settings.config import ServerConfig
from littlehorse.shard.durable import write_file

logger = logger_of(__name__)

WILDCARDS = ("0.0.0.0", "[::]")
PORT_MAX = 65_535
ANY_PEER_ADDRESS = "127.0.0.1:0"
"""Content of the file PEERS that makes a server listen for the others, where its settings say."""


class _PeerFiles(NamedTuple):
    """The files for TLS between servers."""

    certificate: Path
    key: Path
    authority: Path


@dataclass(frozen=True, slots=True)
class PeerListenConfig:
    """Settings of the port for other servers."""

    file: Path
    """File with the address for other servers, because metadata may be older than this server's first peer."""
    listen: str
    """Address for clients."""
    peer_listen: str | None
    peer_advertise: str | None
    """Address of that port for other servers, if it differs."""
    files: _PeerFiles | None
    """None if connections between servers are not encrypted."""
    is_plain: bool

    @classmethod
    def from_config(cls, config: ServerConfig) -> PeerListenConfig:
        """Reads the settings. Raises StartError if they do not match each other."""
        files = None
        if config.peer_cert and config.peer_key and config.peer_ca:
            files = _PeerFiles(config.peer_cert, config.peer_key, config.peer_ca)
        elif config.peer_cert or config.peer_key or config.peer_ca:
            raise StartError("Give --peer-cert, --peer-key and --peer-ca together, or none of them.", is_permanent=True)
        listen, advertise = config.peer_listen, config.peer_advertise
        if advertise and not listen:
            raise StartError(
                f"--peer-advertise {advertise} only works together with --peer-listen.",
                is_permanent=True,
            )
        return cls(config.data_dir / "PEERS", config.listen, listen, advertise, files, config.peer_plain_text)

    def settings(self) -> EngineSettings.PeerSettings:
        """Returns the settings for the engine."""
        settings = EngineSettings.PeerSettings(plain_text=self.is_plain)
        if self.files:
            settings.certificate, settings.key, settings.ca = map(str, self.files)
        return settings

    def stored_address(self) -> str:
        """Returns HOST:PORT for other servers before the last stop; empty if there never were any."""
        address = self.file.read_text("ascii", errors="replace").strip() if self.file.exists() else ""
        found = re.fullmatch(r"[!-~]+:(\d{1,5})", address)
        if address and not (found and int(found[1]) <= PORT_MAX):
            logger.warning("%s is damaged, and is written again", self.file)
            return ANY_PEER_ADDRESS
        return address

    def store_address(self, address: str) -> None:
        """Stores the address for other servers durably."""
        if address != self.stored_address():
            write_file(self.file, address + "\n")

    def listen_address(self, before: str) -> str:
        """Returns HOST:PORT to listen on. Raises StartError.

        If the settings leave the port open, the port of the previous address `before` is kept.
        """
        if self.peer_listen is None and is_loopback(self.listen):
            return f"{self.listen.rpartition(':')[0]}:{before.rpartition(':')[2] or 0}"
        if self.peer_listen is None:
            raise StartError(
                "Clients on other machines can reach this server, so you must choose the port for other servers: set "
                "--peer-listen HOST:PORT.",
                is_permanent=True,
            )
        if not is_loopback(self.peer_listen) and not self.files and not self.is_plain:
            raise StartError(
                f"Anyone who can reach {self.peer_listen} could read and change everything: set --peer-cert, "
                "--peer-key and --peer-ca, or --peer-plain-text if only your servers are in that network.",
                is_permanent=True,
            )
        return self.peer_listen


def reachable(address: str, host: str) -> str:
    """Returns an address for other machines: `host`, by which they reached this one, replaces a wildcard."""
    listen_host, _, port = address.rpartition(":")
    return f"{host}:{port}" if listen_host in WILDCARDS and host else address


def local_host_towards(peer: str) -> str:
    """Returns this machine's host as seen from HOST:PORT; empty if that name has no address at the moment."""
    host, _, port = peer.rpartition(":")
    try:
        found = socket.getaddrinfo(host.strip("[]"), int(port), type=socket.SOCK_DGRAM)
    except socket.gaierror:
        return ""
    family, kind, protocol, _, socket_address = found[0]
    with socket.socket(family, kind, protocol) as probe:
        probe.connect(socket_address)  # sends no packet: the system only selects a route
        name = str(probe.getsockname()[0])
    return f"[{name}]" if family == socket.AF_INET6 else name
