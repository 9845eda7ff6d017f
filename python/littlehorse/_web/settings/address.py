"""Describes the address of the dashboard and the server that it shows. Imports little."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

# Other machines need a login and TLS, so by default only this one can connect.
DEFAULT_ADDRESS = "127.0.0.1:8080"
ANY_PORT = "127.0.0.1:0"
OFF = "off"
# HOST:PORT; the port may be too large.
ADDRESS = re.compile(r"(?:\[(?P<v6>[0-9A-Fa-f:]+)\]|(?P<host>[A-Za-z0-9.-]+)):(?P<port>\d{1,5})")


@dataclass(frozen=True, slots=True)
class ServerTarget:
    """The server that the dashboard shows. A `certificate`, of the server or its authority, implies TLS.

    `is_own` means that it is the server's own certificate, which is accepted for any host name. With `credentials` of
    gRPC, all calls have the rights of one user. Browsers must then send the `code` that only this user knows.
    """

    address: str
    certificate: Path | None = None
    is_own: bool = False
    credentials: Any = None
    tenant: str = ""
    code: str = ""


def parse_dashboard_address(text: str) -> str:
    """Checks for HOST:PORT or `off`. Raises ValueError."""
    match = ADDRESS.fullmatch(text)
    if text == OFF:
        return text
    if match is None or int(match["port"]) > 65535:
        raise ValueError(f"{text!r} is neither HOST:PORT, e.g. {DEFAULT_ADDRESS}, nor {OFF}")
    return text
