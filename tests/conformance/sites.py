"""Runs the servers on which rows take turns. Each row has a tenant of its own."""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import grpc

from littlehorse.model import PutTenantRequest
from littlehorse.testing import clock
from tests.conformance.ways.interface import Access
from tests.server.security.callers import ADMIN, Callers
from tests.server.security.certificates import Authority
from tests.server.security.provider import Provider
from tests.support.driver import ServerProcess

_tenants = itertools.count()


@dataclass
class Site:
    """A server, with the settings of its admin."""

    server: ServerProcess
    admin: Access

    @property
    def has_movable_clock(self) -> bool:
        """Whether `skip` works."""
        return "--movable-clock" in self.server.arguments

    def new_tenant(self) -> Access:
        """Creates a tenant, and returns the admin's access to it."""
        tenant = f"row-{next(_tenants)}"
        with _callers(self.server.address, self.admin.certificate) as callers:
            callers.call(self.admin.principal or None, "PutTenant", PutTenantRequest(id=tenant))
        return replace(self.admin, tenant=tenant)

    def now(self) -> datetime:
        """Returns the time of the server."""
        return clock.now(self.server.address) if self.has_movable_clock else datetime.now(UTC)

    def skip(self, duration: timedelta) -> None:
        """Advances the server's clock."""
        clock.skip(self.server.address, duration, None)


def _callers(address: str, certificate: Path | None) -> Callers:
    return Callers(address, grpc.ssl_channel_credentials(certificate.read_bytes()) if certificate else None)


@contextlib.contextmanager
def _running(data: Path, *flags: str) -> Iterator[ServerProcess]:
    server = ServerProcess(data, "--shards=2", "--dashboard=off", *flags)
    try:
        server.start()
        yield server
    finally:
        server.kill()


@contextlib.contextmanager
def open_site(data: Path) -> Iterator[Site]:
    """Runs a server with a movable clock, and without authentication."""
    with _running(data, "--movable-clock") as server:
        yield Site(server, Access(server.address))


@contextlib.contextmanager
def secured_site(folder: Path) -> Iterator[Site]:
    """Runs a server with TLS and tokens, on which anonymous callers have no rights."""
    authority = Authority(folder / "ca")
    certificate, key = authority.issue("server", "server")
    tls = f"--tls-cert={certificate}", f"--tls-key={key}"
    with Provider() as provider, _running(folder / "data", *tls, *provider.flags) as server:
        with _callers(server.address, authority.certificate) as callers:
            callers.lock()
        admin = Access(server.address, certificate=authority.certificate, token_url=f"{provider.url}/token")
        yield Site(server, replace(admin, principal=ADMIN))
