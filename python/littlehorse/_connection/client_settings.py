"""Reads the LHC_ and LHW_ settings of a client, and explains invalid values with their source (spec 08 section 7)."""

from __future__ import annotations

import functools
import logging
import os
import re
from collections.abc import Collection, Mapping
from ipaddress import IPv6Address
from pathlib import Path
from typing import Any

from littlehorse._connection.loopback import is_loopback
from littlehorse._text.properties_file import read_properties
from littlehorse._text.typed_text import trimmed
from littlehorse.logs import Log

PREFIXES = ("LHC_", "LHW_")
TLS_PROTOCOL = "TLS"
PLAINTEXT_PROTOCOL = "PLAINTEXT"
ALLOWED_PROTOCOLS = (TLS_PROTOCOL, PLAINTEXT_PROTOCOL)
WORKER_THREADS_DEFAULT = 8

API_HOST = "LHC_API_HOST"
API_PORT = "LHC_API_PORT"
API_PROTOCOL = "LHC_API_PROTOCOL"
TENANT_ID = "LHC_TENANT_ID"
OAUTH_SCOPE = "LHC_OAUTH_SCOPE"
OAUTH_AUDIENCE = "LHC_OAUTH_AUDIENCE"
CODE_KEY = "LHC_CODE_KEY"
TASK_LOG_LEVEL = "LHW_TASK_LOG_LEVEL"

# Shorter keys could be guessed from the signatures, which the server stores.
CODE_KEY_LENGTH_MIN = 16

# The settings of all published clients, which may share one file, and those of this package.
NAMES = frozenset([
    API_HOST, API_PORT, API_PROTOCOL, TENANT_ID, "LHC_CA_CERT", "LHC_CLIENT_CERT", "LHC_CLIENT_KEY", "LHC_CLIENT_ID",
    "LHC_OAUTH_CLIENT_ID", "LHC_OAUTH_CLIENT_SECRET", "LHC_OAUTH_ACCESS_TOKEN_URL", "LHC_OAUTH_SERVER_URL",
    "LHC_OAUTH_CALLBACK_PORT", "LHC_OAUTH_CREDENTIALS_LOCATION", "LHC_GRPC_KEEPALIVE_TIME_MS",
    "LHC_GRPC_KEEPALIVE_TIMEOUT_MS", "LHC_GRPC_RESOURCE_EXHAUSTED_RETRY", "LHC_GRPC_MAX_RECEIVE_MESSAGE_LENGTH",
    "LHC_INFLIGHT_TASKS", "LHC_WORKFLOW_RELEASE", "LHW_TASK_WORKER_ID", "LHW_TASK_WORKER_VERSION",
    "LHW_NUM_WORKER_THREADS", OAUTH_SCOPE, OAUTH_AUDIENCE, CODE_KEY, TASK_LOG_LEVEL,
])  # fmt: skip

# Share of equal characters from which a name is taken for a misspelt setting.
_SIMILARITY_MIN = 0.8
_NAME_LENGTH_MAX = 60
_log = Log("settings")
_LOADED_DICT = "the dict that was loaded"
_PORT_MAX = 65535
_SCHEME = re.compile(r"(https?)://", re.IGNORECASE)
_HOST_AND_PORT = re.compile(r"([^:]+|\[.*\]):(\d+)")
_INVALID_IN_HOSTS = re.compile(r"[\s\"'“”‘’<>,;=@]")


_program_defaults: dict[str, str] = {}
_source_of_program_defaults = ""


def set_program_defaults(values: Mapping[str, str], source: str) -> None:
    """Sets what every later LHConfig has unless the environment or `load` replaces it. Errors name the `source`."""
    global _program_defaults, _source_of_program_defaults
    _program_defaults = dict(values)
    _source_of_program_defaults = source


def program_defaults() -> dict[str, str]:
    """Returns the values of `set_program_defaults`."""
    return dict(_program_defaults)


class ClientSettings:
    """Settings from the environment, dicts and properties files. The environment takes precedence (09/PY-7)."""

    def __init__(self, environment: Mapping[str, str] = os.environ) -> None:
        self._environment = environment
        self._values: dict[str, str] = {}
        self._sources: dict[str, str] = {}
        self._addresses: list[str] | None = None
        self._add(environment, "the environment")
        _warn_about_misspelt_names(environment, "the environment")

    def load(self, source: str | Path | dict[str, Any]) -> None:
        """Adds the settings of a dict or a properties file to those loaded before.

        Raises ValueError for another kind of source or an invalid file, OSError if the file cannot be read.
        """
        if isinstance(source, dict):
            self._add(source, _LOADED_DICT)
            _warn_about_misspelt_names(source, _LOADED_DICT)
        elif isinstance(source, (str, Path)):
            self._add(read_settings_file(source), str(source))
        else:
            raise ValueError(f"Invalid type {type(source)}: a dict or the path of a properties file is needed")
        self._add(self._environment, "the environment")

    def load_program_defaults(self) -> None:
        """Adds the values of `set_program_defaults`, such as the settings of a Django project."""
        if _program_defaults:
            self._add(_program_defaults, _source_of_program_defaults)
            self._add(self._environment, "the environment")

    def _add(self, values: Mapping[str, Any], source: str) -> None:
        """Adds the entries whose keys begin with one of the prefixes, as text (09/PY-6)."""
        for key, value in values.items():
            if key.startswith(PREFIXES):
                self._values[key.upper()] = trimmed(str(value))
                self._sources[key.upper()] = source
        self._addresses = None

    def items(self) -> list[tuple[str, str]]:
        """Returns all names and values."""
        return list(self._values.items())

    def get(self, key: str) -> str | None:
        """Returns the value of a key, or None."""
        return self._values.get(key)

    def is_given(self, key: str) -> bool:
        """Returns whether a key has a value that is not just its default."""
        return key in self._sources

    def get_or_set_default(self, key: str, default: str) -> str:
        """Returns the value of a key. A missing one is set to `default` for the lifetime of this object (09/PY-8)."""
        return self._values.setdefault(key, default)

    def wrong(self, key: str, advice: str) -> ValueError:
        """Returns the error for an invalid value, with setting, value, source and advice."""
        source = self._sources.get(key, "the defaults")
        return ValueError(f"{key} is {self.get(key)!r} in {source}: {advice}")

    def address(self) -> str:
        """Returns `host:port` of the first server to connect to. Raises ValueError."""
        return self.addresses()[0]

    def addresses(self) -> list[str]:
        """Returns `host:port` of each server that LHC_API_HOST lists, separated by commas. Raises ValueError."""
        addresses = self._addresses = self._addresses or self._parse_addresses()  # each call of a client needs them
        return list(addresses)

    def names_server_of_test(self, test_server: str) -> bool:
        """Returns whether these settings point to a server that belongs to a test, so that they need no redirection.

        That is `test_server` (HOST:PORT), or a local port that the program has loaded from a dict, as a test does for a
        further server that it has started.
        """
        try:
            addresses = self.addresses()
        except ValueError:  # a test needs no valid address of another server
            return False
        is_chosen = self._sources.get(API_PORT) == _LOADED_DICT and all(map(is_loopback, addresses))
        return is_chosen or addresses == [test_server]

    def _parse_addresses(self) -> list[str]:
        hosts = self.get_or_set_default(API_HOST, "localhost")
        listed = [trimmed(host) for host in hosts.split(",")]
        if len(listed) == 1:
            return [f"{self._checked_host(hosts)}:{self._port()}"]
        if not all(listed):
            raise self.wrong(API_HOST, "separate hosts with single commas")
        return [self._listed_address(host) for host in listed]

    def _listed_address(self, host: str) -> str:
        """Returns the address of one of several servers, which may have a port of its own."""
        found = _HOST_AND_PORT.fullmatch(host)
        return f"{self._checked_host(found[1])}:{found[2]}" if found else f"{self._checked_host(host)}:{self._port()}"

    def _checked_host(self, host: str) -> str:
        if not host:
            raise self.wrong(API_HOST, "give a host, or leave the setting out for localhost")
        if found := _SCHEME.match(host):
            tls = f", and set {API_PROTOCOL} to TLS" if found[1].lower() == "https" else ""
            raise self.wrong(API_HOST, f"give the host without {found[0]}{tls}")
        if found := _HOST_AND_PORT.fullmatch(host):
            raise self.wrong(API_HOST, f"give the host only, {found[1]}, and set {API_PORT} to {found[2]}")
        if _INVALID_IN_HOSTS.search(host) or ("/" in host and ":/" not in host):
            raise self.wrong(API_HOST, "give a host such as localhost, or several separated by commas")
        return f"[{host}]" if _is_ipv6(host) else host

    def _port(self) -> str:
        port = self.get_or_set_default(API_PORT, "2023")
        if not (port.isascii() and port.isdecimal() and 0 < int(port) <= _PORT_MAX):
            raise self.wrong(API_PORT, f"set it to a port number from 1 to {_PORT_MAX}")
        return port

    def is_secure(self) -> bool:
        """Returns whether TLS is used. Raises ValueError for an unknown protocol."""
        protocol = self.get_or_set_default(API_PROTOCOL, PLAINTEXT_PROTOCOL).upper()
        if protocol not in ALLOWED_PROTOCOLS:
            reason = self.wrong(API_PROTOCOL, f"set it to {' or '.join(ALLOWED_PROTOCOLS)}")
            raise ValueError(f"Invalid protocol: {protocol}. {reason}" if protocol else str(reason))
        return protocol == TLS_PROTOCOL

    def tenant(self) -> str | None:
        """Returns the tenant, or None for the default one. Raises ValueError if it cannot be sent as a header."""
        tenant = self.get(TENANT_ID) or None
        if tenant is not None and not (tenant.isascii() and tenant.isprintable()):
            raise self.wrong(TENANT_ID, "the name of a tenant consists of letters from a to z, digits and hyphens")
        return tenant

    def code_keys(self) -> tuple[str, ...]:
        """Returns the keys that LHC_CODE_KEY lists, separated by commas. Raises ValueError, without quoting them."""
        if not (text := self.get(CODE_KEY)):
            return ()
        keys = tuple(key.strip() for key in text.split(","))
        if any(len(key) < CODE_KEY_LENGTH_MIN for key in keys):
            advice = "create one with `openssl rand -hex 32`"
            raise ValueError(f"Each key in {CODE_KEY} needs at least {CODE_KEY_LENGTH_MIN} characters: {advice}")
        return keys

    def whole_number(self, key: str, default: int) -> int:
        """Returns a setting that is a whole number. Raises ValueError."""
        value = self.get_or_set_default(key, str(default))
        try:
            return int(value)
        except ValueError as error:
            raise self.wrong(key, f"set it to a whole number, or leave it out for {default}") from error

    def task_log_level(self) -> int | None:
        """Returns the level from which the records of tasks are stored; None for `off`. Raises ValueError."""
        name = (self.get(TASK_LOG_LEVEL) or "INFO").upper()
        if name not in ("OFF", "DEBUG", "INFO", "WARNING", "ERROR", "CRITICAL"):
            raise self.wrong(TASK_LOG_LEVEL, "set it to DEBUG, INFO, WARNING, ERROR, CRITICAL or off")
        return logging.getLevelNamesMapping().get(name)

    def file(self, key: str) -> Path | None:
        """Returns the path in a setting; `~` is replaced by the home directory."""
        path = self.get(key)
        return Path(os.path.expanduser(path)) if path else None

    def file_content(self, key: str) -> bytes | None:
        """Returns the content of the file that a setting names. Raises OSError that contains the setting's name."""
        path = self.file(key)
        try:
            return None if path is None else path.read_bytes()
        except OSError as error:
            raise type(error)(error.errno, f"{key}: {error.strerror}", str(path)) from error


def read_settings_file(path: str | Path) -> dict[str, str]:
    """Returns the settings in a properties file, and warns about entries that have no effect (09/PY-7).

    Raises OSError if the file cannot be read, and ValueError if it is invalid.
    """
    return read_properties(path, PREFIXES, _check_names_of_file)


def _check_names_of_file(names: Collection[str], path: str) -> None:
    if names and not any(name.startswith(PREFIXES) for name in names):
        _warn(f"{path} has no settings: it needs lines such as {TENANT_ID}=shop, with names in capitals")
        return
    for name in names:
        if not _is_setting(name) and (name.upper().startswith(PREFIXES) or _similar_setting(name)):
            _warn_about_name(name, path)


def _warn_about_misspelt_names(names: Collection[str], source: str) -> None:
    """Warns only about names that resemble a setting, because programs and platforms add names of their own."""
    for name in names:
        if name.upper().startswith(("LHC", "LHW")) and not _is_setting(name) and _similar_setting(name):
            _warn_about_name(name, source)


def _is_setting(name: str) -> bool:
    return name.startswith(PREFIXES) and name.upper() in NAMES


def _similar_setting(name: str) -> str:
    """Returns the setting that may be meant; empty if there is none. Settings of the server are no mistakes."""
    from difflib import get_close_matches

    text = name[:_NAME_LENGTH_MAX].upper().replace(".", "_").replace("-", "_")
    similar = [] if text.startswith("LHS_") else get_close_matches(text, NAMES, n=1, cutoff=_SIMILARITY_MIN)
    return similar[0] if similar else ""


def _warn_about_name(name: str, source: str) -> None:
    advice = f": write {similar}" if (similar := _similar_setting(name)) else ""
    _warn(f"{name[:_NAME_LENGTH_MAX]} in {source} is not a setting, and has no effect{advice}")


@functools.cache
def _warn(text: str) -> None:
    """Logs each warning once, because a program may read its settings for each worker."""
    _log.warning("%s", text)


def _is_ipv6(host: str) -> bool:
    try:
        IPv6Address(host)
    except ValueError:
        return False
    return True
