"""Defines what a setting of the server is, and parses each kind of value."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from decimal import Decimal
from pathlib import Path
from typing import Any

PREFIX = "LHS_"
"""Prefix of the server's variables, in the environment and in files."""

MEMORY_BYTES_MIN = 64 << 20
# Units as containers, the JVM and disks use them: K, Ki and KiB are 1,024 bytes, KB is 1,000; in any letter case.
UNITS = {
    "": 1,
    "b": 1,
    **{f"{letter}{end}": 1 << 10 * power for power, letter in enumerate("kmgt", 1) for end in ("", "i", "ib")},
    **{f"{letter}b": 1000**power for power, letter in enumerate("kmgt", 1)},
}
SHARDS_MAX = 1024
"""Each shard needs at least one of the 1,024 hash slots."""
THREADS_MAX = 64
"""All threads of a server share one log."""
CONNECTIONS_MAX = 1_000_000
LOG_FORMATS = ("text", "json")
OFF = "off"
_BYTES = re.compile(r"(\d+(?:\.\d+)?)\s*([a-z]*)", re.ASCII)
_ADDRESS = re.compile(r"(?:\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9.-]+):(\d{1,5})")


@dataclass(frozen=True, slots=True)
class Setting:
    """One setting. `name` is the flag and the field of `ServerConfig`; `default` is text as on the command line."""

    name: str
    value: str
    default: str | None
    parse: Callable[[str], Any]
    unit: str
    reason: str
    existing: Mapping[str, Callable[[str], str]] = field(default_factory=dict)
    """Equivalent variables of existing LittleHorse deployments (08 section 8), each with a function that converts its
    text. These functions raise ValueError for values that this server does not support."""

    @property
    def flag(self) -> str:
        """The flag on the command line."""
        return "--" + self.name.replace("_", "-")

    @property
    def variable(self) -> str:
        """The variable in the environment or in a settings file."""
        return PREFIX + self.name.upper()


def parse_bytes(text: str) -> int:
    """Parses a size like `512MB`, `1G`, `1.5GiB` or a number of bytes; see `UNITS`. Raises ValueError."""
    match = _BYTES.fullmatch(text.strip().lower())
    if match is None or match[2] not in UNITS:
        raise ValueError(f"{text!r} is not a size such as 512MB, 1G or 1.5GiB")
    size = int(Decimal(match[1]) * UNITS[match[2]])
    if size < MEMORY_BYTES_MIN:
        raise ValueError(f"{text} is too small; the server needs at least {MEMORY_BYTES_MIN >> 20}MiB")
    return size


def parse_address(text: str) -> str:
    """Parses HOST:PORT; an IPv6 host is in brackets. Raises ValueError."""
    match = _ADDRESS.fullmatch(text)
    if match is None or int(match[1]) > 65535:
        raise ValueError(f"{text!r} is not HOST:PORT, e.g. 127.0.0.1:2023")
    return text


def parse_count(maximum: int, text: str) -> int:
    """Parses a number from 1 to `maximum`. Raises ValueError."""
    if not text.isdecimal() or not 1 <= int(text) <= maximum:
        raise ValueError(f"{text!r} is not a number from 1 to {maximum}")
    return int(text)


def content_of(text: str) -> str:
    """Returns the content of a file without surrounding white space. Raises ValueError."""
    try:
        return Path(text).read_text(encoding="utf-8").strip()
    except OSError as error:
        raise ValueError(f"{text}: {error.strerror}") from error


def parse_seconds(text: str) -> float:
    """Parses a number of seconds, at least zero. Raises ValueError."""
    try:
        seconds = float(text)
    except ValueError:
        seconds = -1.0
    if not 0 <= seconds <= 3600:
        raise ValueError(f"{text!r} is not a number of seconds from 0 to 3600")
    return seconds


def parse_url(text: str) -> str:
    """Parses the URL of a web service; empty = none. Raises ValueError."""
    if text and not re.match(r"https?://[^/\s]", text):
        raise ValueError(f"{text!r} is not a URL such as https://login.example.com/introspect")
    return text


def parse_trace_url(text: str) -> str:
    """Parses the URL of a trace, with a placeholder for its id. Raises ValueError."""
    if not re.match(r"https?://[^/\s]", text) or "{trace_id}" not in text:
        raise ValueError(f"{text!r} is not a URL such as https://jaeger.example.com/trace/{{trace_id}}")
    return text


def parse_switch(text: str) -> bool:
    """Parses `on` or `off`. Raises ValueError."""
    if text not in ("on", "off"):
        raise ValueError(f"{text!r} is neither on nor off")
    return text == "on"


def parse_address_or_off(text: str) -> str:
    """Parses HOST:PORT or `off`. Raises ValueError."""
    return text if text == OFF else parse_address(text)


def parse_log_format(text: str) -> str:
    """Parses one of `LOG_FORMATS`. Raises ValueError."""
    if text not in LOG_FORMATS:
        raise ValueError(f"{text!r} is neither {' nor '.join(LOG_FORMATS)}")
    return text
