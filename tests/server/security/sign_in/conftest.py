"""Fixtures: an issuer, and a server that verifies its tokens. The tests of a file share them."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.server.security.callers import Callers
from tests.server.security.sign_in.issuer import Issuer
from tests.server.security.sign_in.office import Office
from tests.support.driver import ServerProcess


@pytest.fixture
def issuer() -> Iterator[Issuer]:
    """An issuer for one test."""
    with Issuer() as issuer:
        yield issuer


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder with the data and the audit log of the server."""
    return tmp_path_factory.mktemp("office")


@pytest.fixture(scope="module")
def office(folder: Path) -> Iterator[Office]:
    """A server with two shards. Each test uses groups, users and runs of its own."""
    with Issuer() as issuer:
        flags = ("--shards", "2", "--audit-log", str(folder / "audit.log"), *issuer.issuer_flags)
        server = ServerProcess(folder / "data", *flags)
        try:
            with Callers(server.start()) as callers:
                office = Office(callers, issuer)
                office.set_up()
                yield office
        finally:
            server.kill()
