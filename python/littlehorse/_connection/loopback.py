"""Recognizes addresses that only this machine can reach."""

from __future__ import annotations

import ipaddress
from urllib.parse import urlsplit


def is_loopback(address: str) -> bool:
    """Returns whether only this machine can reach HOST:PORT."""
    host = address.rpartition(":")[0].strip("[]")
    if host == "localhost":
        return True
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:  # a name, which may resolve to any address
        return False


def is_trusted_url(url: str) -> bool:
    """Returns whether other machines cannot change what comes from a URL: it has https, or is on this machine."""
    try:
        parts = urlsplit(url)
    except ValueError:
        return False
    # A backslash ends the host for `requests` and browsers, but not for `urlsplit`.
    if not parts.hostname or "\\" in parts.netloc:
        return False
    return parts.scheme == "https" or (parts.scheme == "http" and is_loopback(f"{parts.hostname}:0"))
