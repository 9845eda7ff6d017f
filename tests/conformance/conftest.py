"""Provides the servers and processes that rows share."""

import contextlib
import functools
import os
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.cli.conftest import clocks, home, restored_logging
from tests.conformance.disturbances import Server
from tests.conformance.sites import Site, open_site, secured_site
from tests.conformance.ways.released import ReleasedClient, ReleasedProcess, released_process
from tests.durable.teams.conftest import forker
from tests.faults import disks
from tests.released.sdk import python_of_release
from tests.support.driver import ROOT

__all__ = ["clocks", "forker", "home", "restored_logging"]


@pytest.fixture(scope="package")
def shared_site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callable[[Server], Site]]:
    """Returns the shared server of a kind, which starts when the first row needs it."""
    with contextlib.ExitStack() as stack:

        @functools.cache
        def start(server: Server) -> Site:
            folder = tmp_path_factory.mktemp("conformance")
            return stack.enter_context(secured_site(folder) if server is Server.SECURED else open_site(folder / "data"))

        yield start


@pytest.fixture
def site_for(shared_site: Callable[[Server], Site], tmp_path: Path) -> Iterator[Callable[[Server], Site]]:
    """Returns the server that a row needs."""
    with contextlib.ExitStack() as stack:

        def find(server: Server) -> Site:
            if server in (Server.SHARED, Server.SECURED):
                return shared_site(server)
            disk = tmp_path / "disk"
            disk.mkdir()
            if server is Server.ON_SMALL_DISK:
                if os.geteuid() != 0 or disks.mount(disk, "size=256m").returncode != 0:
                    pytest.skip("only root can mount a small file system")
                stack.callback(disks.unmount, disk)
            return stack.enter_context(open_site(disk / "data"))

        yield find


@pytest.fixture(scope="package")
def released_python(tmp_path_factory: pytest.TempPathFactory) -> Callable[[], Path]:
    """Returns what installs the SDK of 0.4.0, the last release whose values name no sender and whose starts no key."""
    return functools.cache(lambda: python_of_release("0.4.0", tmp_path_factory.mktemp("release")))


@pytest.fixture(scope="package", autouse=True)
def _released_client(released_python: Callable[[], Path]) -> Iterator[None]:
    with contextlib.ExitStack() as stack:

        @functools.cache
        def start() -> ReleasedProcess:
            return stack.enter_context(released_process(released_python(), ROOT))

        ReleasedClient.process = staticmethod(start)
        yield
