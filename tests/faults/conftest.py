"""Fixtures of the fault tests: the same server processes as the wire tests."""

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.faults.data_dirs import DataDirs, create_data_dirs
from tests.faults.wrong_clock import WrongClock
from tests.support.driver import ServerProcess
from tests.support.shared_folder import shared_folder
from tests.wire.conftest import fresh_server as fresh_server
from tests.wire.conftest import loop_thread as loop_thread
from tests.wire.conftest import no_client_settings as no_client_settings


@pytest.fixture(scope="session")
def data_dirs(tmp_path_factory: pytest.TempPathFactory) -> DataDirs:
    """The directories of `create_data_dirs`, shared by all test processes. Tests copy them and never change them."""
    with shared_folder(tmp_path_factory, "data_dirs") as folder:
        if not (folder / "data_dirs").exists():
            create_data_dirs(tmp_path_factory.mktemp("data_dirs")).rename(folder / "data_dirs")
    return {path.name: path for path in (folder / "data_dirs").iterdir() if path.is_dir()}


@pytest.fixture
def set_clock(fresh_server: ServerProcess, tmp_path: Path) -> Callable[[int], None]:
    """Starts a server; returns a function that sets its wall clock ahead by some seconds."""
    compiler = WrongClock.compiler()
    if compiler is None:
        pytest.skip("needs a C compiler")
    clock = WrongClock(fresh_server, tmp_path, compiler)
    fresh_server.start()
    return clock.set_ahead
