"""Determines the HTTP proxy that gRPC uses for an address. Loopback addresses never have one.

gRPC itself would use the proxy for them, too, unless `no_proxy` lists them.
"""

from __future__ import annotations

import os
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from littlehorse._connection.loopback import is_loopback

PROXY_VARIABLES = ("grpc_proxy", "https_proxy", "http_proxy")
"""Environment variables with which gRPC configures a proxy, in order of precedence."""

_EXCEPTIONS = ("no_grpc_proxy", "no_proxy", "NO_PROXY")
"""Environment variables that list hosts without a proxy, in order of precedence. gRPC ignores the last one."""


class Proxy(NamedTuple):
    """An HTTP proxy, and the environment variable that names it."""

    url: str
    variable: str


def proxy_of(address: str) -> Proxy | None:
    """Returns the proxy for HOST:PORT, if there is one."""
    found = next((Proxy(os.environ[name], name) for name in PROXY_VARIABLES if os.environ.get(name)), None)
    if found is None or is_loopback(address):
        return None
    from urllib.request import proxy_bypass_environment  # type: ignore[attr-defined]  # slow to import, rarely needed

    exceptions = next((os.environ[name] for name in _EXCEPTIONS if os.environ.get(name)), "")
    return None if proxy_bypass_environment(address, {"no": exceptions}) else found


def channel_options(address: str) -> list[tuple[str, int]]:
    """Returns the options with which a gRPC channel to HOST:PORT uses no other proxy than `proxy_of`."""
    is_proxy_set = any(os.environ.get(name) for name in PROXY_VARIABLES)
    return [("grpc.enable_http_proxy", 0)] if is_proxy_set and proxy_of(address) is None else []


def request_proxies(url: str) -> dict[str, Any]:
    """Returns the argument `proxies` with which `requests` calls a URL on this machine without a proxy."""
    address = urlsplit(url).netloc.rpartition("@")[2]
    is_local = is_loopback(address) or is_loopback(f"{address}:0")
    return {"http": None, "https": None, "all": None} if is_local else {}


def without_password(proxy: Proxy) -> str:
    """Returns the address of a proxy for messages: HOST:PORT."""
    return proxy.url.rpartition("@")[2].rpartition("://")[2].strip("/")
