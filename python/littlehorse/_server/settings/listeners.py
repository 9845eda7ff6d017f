"""Determines the listeners of a server: their addresses, encryption and authentication (08 section 5)."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from littlehorse._connection.loopback import is_loopback
from littlehorse._server.internal.engine_settings_pb2 import EngineSettings
from littlehorse._server.settings.config import ServerConfig
from littlehorse._server.settings.identity_settings import ALL_ADDRESSES, LISTENER_FILE, list_items

# Methods of authentication.
NONE, CERTIFICATE, TOKEN = "none", "certificate", "token"
AUTHENTICATIONS = {"NONE": NONE, "MTLS": CERTIFICATE, "OAUTH": TOKEN}
PROTOCOLS = ("PLAIN", "TLS", "MTLS")
PORT_MAX = 65535
# Settings required for the introspection of tokens.
OAUTH_SETTINGS = ("oauth_introspect_url", "oauth_client_id", "oauth_client_secret")
_NAME = re.compile(r"[A-Za-z0-9_-]+")
_ADVERTISED = re.compile(r"([A-Za-z0-9_-]+)://([A-Za-z0-9.-]+):(\d{1,5})")


@dataclass(frozen=True, slots=True)
class Listener:
    """Settings of one listener. Files are PEM; `client_ca` signs the certificates that clients must present."""

    address: str
    advertise: str | None = None
    certificate: Path | None = None
    key: Path | None = None
    client_ca: Path | None = None
    authentication: str = NONE
    name: str | None = field(default=None, compare=False)
    """Name in `LHS_LISTENERS`; None for the listener of `--listen`."""

    @property
    def is_open(self) -> bool:
        """Whether clients on other machines can call without authentication."""
        return self.authentication == NONE and not is_loopback(self.address)

    @property
    def is_plain(self) -> bool:
        """Whether clients need neither certificate nor token."""
        return self.authentication == NONE and self.certificate is None

    def settings(self) -> EngineSettings.ListenerSettings:
        """Returns the settings for the engine."""
        files = {"certificate": self.certificate, "key": self.key, "client_ca": self.client_ca}
        paths = {name: str(path) for name, path in files.items() if path}
        return EngineSettings.ListenerSettings(
            address=self.address, advertise=self.advertise, authentication=self.authentication, **paths
        )

    def __str__(self) -> str:
        protocol = "plain" if self.certificate is None else "TLS"
        descriptions = {
            NONE: "everybody may call",
            CERTIFICATE: "callers are identified by certificate",
            TOKEN: "callers are identified by token",
        }
        return f"{self.address} ({protocol}, {descriptions[self.authentication]})"


def listeners_of(config: ServerConfig) -> Sequence[Listener]:
    """Returns the configured listeners, at least one. Raises ValueError, which names the setting."""
    found = _named_listeners(config, config.listeners) if config.listeners else [_single_listener(config)]
    missing = [name for name in OAUTH_SETTINGS if not getattr(config, name)]
    needs_introspection = not config.oauth_issuer and any(listener.authentication == TOKEN for listener in found)
    if missing and (len(missing) < len(OAUTH_SETTINGS) or needs_introspection):
        raise ValueError(f"{_flag(missing[0])} is missing: the server needs it to check tokens")
    if config.checks_tokens and not any(list_items(config.oauth_audience)):
        method = "oauth_issuer" if config.oauth_issuer else "oauth_introspect_url"
        raise ValueError(
            f"{_flag(method)} needs {_flag('oauth_audience')}, too: otherwise the tokens of all other "
            "applications of the provider would be accepted"
        )
    open_addresses = [listener.address for listener in found if listener.is_open]
    if open_addresses and not config.trusted_network:
        raise ValueError(
            f"anyone who can reach {' and '.join(open_addresses)} could call without authentication: use --client-ca, "
            "--oauth-issuer or --oauth-introspect-url, or listen on 127.0.0.1. If everyone in that network may have "
            f"full access, set {_flag('trusted_network')}"
        )
    return found


def unused_settings(config: ServerConfig, listeners: Sequence[Listener]) -> Iterator[str]:
    """Yields security settings that no listener of `LHS_LISTENERS` uses."""
    if config.client_ca and not any(listener.client_ca for listener in listeners):
        yield _flag("client_ca")
    if not any(listener.authentication == TOKEN for listener in listeners):
        yield from (_flag(name) for name in ("oauth_issuer", "oauth_introspect_url") if getattr(config, name))
    encrypted = {listener.name for listener in listeners if listener.certificate}
    for variable in config.listener_files:
        name = LISTENER_FILE.fullmatch(variable)
        if name is not None and name[1] not in encrypted:
            yield variable


def _single_listener(config: ServerConfig) -> Listener:
    """Returns the listener that the flags describe."""
    for name, needed in (("tls_cert", "tls_key"), ("tls_key", "tls_cert"), ("client_ca", "tls_cert")):
        if getattr(config, name) and not getattr(config, needed):
            raise ValueError(f"{_flag(name)} needs {_flag(needed)}, too")
    advertised = next((address for _, address in _advertised(config)), None)
    authentication = TOKEN if config.checks_tokens else CERTIFICATE if config.client_ca else NONE
    return Listener(
        address=config.listen,
        advertise=config.advertise or advertised,
        certificate=config.tls_cert,
        key=config.tls_key,
        client_ca=config.client_ca,
        authentication=authentication,
    )


def _named_listeners(config: ServerConfig, text: str) -> Sequence[Listener]:
    """Returns the listeners of the `LHS_LISTENERS` variables (08/L-1 to L-5, W-1), on all addresses."""
    protocols = _map("listeners_protocol_map", config.listeners_protocol_map, PROTOCOLS)
    authentications = _map("listeners_authentication_map", config.listeners_authentication_map, tuple(AUTHENTICATIONS))
    _reject_unused(config, text, [*protocols.items(), *authentications.items()])
    advertised = dict(_advertised(config))
    ports: set[str] = set()
    listeners = []
    for name, port in _pairs("listeners", text):
        if not port.isdecimal() or int(port) > PORT_MAX:
            raise ValueError(f"{_flag('listeners')}: {port!r} is not a port")
        if port in ports:
            raise ValueError(f"{_flag('listeners')}: port {port} appears twice")
        ports |= {port} - {"0"}
        protocol, authentication = protocols.get(name, "PLAIN"), authentications.get(name, "NONE")
        if authentication == "MTLS" and protocol != "MTLS":
            raise ValueError(f"{_flag('listeners_authentication_map')}: {name}:MTLS needs {name}:MTLS as protocol, too")
        if protocol == "MTLS" and config.client_ca is None:
            raise ValueError(
                f"{_flag('client_ca')} is missing: it names the authority that signs the certificates of clients"
            )
        has_tls = protocol != "PLAIN"
        listeners.append(
            Listener(
                address=f"{ALL_ADDRESSES}:{port}",
                advertise=advertised.get(name),
                certificate=_file(config.listener_files, f"LHS_LISTENER_{name}_CERT") if has_tls else None,
                key=_file(config.listener_files, f"LHS_LISTENER_{name}_KEY") if has_tls else None,
                client_ca=config.client_ca if protocol == "MTLS" else None,
                authentication=AUTHENTICATIONS[authentication],
                name=name,
            )
        )
    return listeners


def _reject_unused(config: ServerConfig, text: str, requested: Sequence[tuple[str, str]]) -> None:
    """Raises ValueError for security settings that would apply to no listener."""
    for name in ("tls_cert", "tls_key"):
        if getattr(config, name):
            raise ValueError(
                f"{_flag(name)} is for the listener of --listen. Those of {_flag('listeners')} have their files in "
                "LHS_LISTENER_<NAME>_CERT and LHS_LISTENER_<NAME>_KEY"
            )
    names = {name for name, _ in _pairs("listeners", text)}
    for name, value in requested:
        if name not in names and value not in ("PLAIN", "NONE"):
            raise ValueError(f"{_flag('listeners')} has no {name}, which {name}:{value} is for")


def _flag(name: str) -> str:
    """Returns the name of a setting as flag and variable."""
    return f"--{name.replace('_', '-')} (LHS_{name.upper()})"


def _pairs(setting: str, text: str | None) -> Iterator[tuple[str, str]]:
    """Yields the pairs of a list of `NAME:VALUE`."""
    for item in list_items(text):
        name, colon, value = item.partition(":")
        if not colon or not _NAME.fullmatch(name):
            raise ValueError(f"{_flag(setting)}: {item!r} is not NAME:VALUE")
        yield name, value.strip()


def _map(setting: str, text: str | None, allowed: Sequence[str]) -> dict[str, str]:
    found = {name: value.upper() for name, value in _pairs(setting, text)}
    for name, value in found.items():
        if value not in allowed:
            raise ValueError(f"{_flag(setting)}: {name} can be {', '.join(allowed)}, but not {value!r}")
    return found


def _advertised(config: ServerConfig) -> Iterator[tuple[str, str]]:
    for item in list_items(config.advertised_listeners):
        match = _ADVERTISED.fullmatch(item)
        if match is None or not 0 < int(match[3]) <= PORT_MAX:
            raise ValueError(f"{_flag('advertised_listeners')}: {item!r} is not NAME://HOST:PORT")
        yield match[1], f"{match[2]}:{match[3]}"


def _file(files: Mapping[str, str], variable: str) -> Path:
    if variable not in files:
        raise ValueError(f"{variable} is missing: it must name a PEM file")
    return Path(files[variable])
