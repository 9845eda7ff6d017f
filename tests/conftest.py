"""Configures all tests, in both virtual environments: imports only pytest and the standard library."""

import os
import sys
import tempfile
from collections.abc import Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

ROOT = Path(__file__).resolve().parent.parent
# After this time, a slow test is taken to hang. Beside other tests, some take more than a minute.
SLOW_TEST_SECONDS = 600
# The time for which `until` waits by default. On a busy machine, the first import of a library can take ten seconds.
CONDITION_SECONDS = 60
# Changes the year, the month and the day of the week.
CLOCK_AHEAD_DAYS = 400


@pytest.fixture(scope="session")
def repository() -> Path:
    """The root folder of this checkout."""
    return ROOT


@pytest.fixture(scope="session")
def anyio_backend() -> str:
    """Runs the coroutines of tests with asyncio."""
    return "asyncio"


@pytest.fixture(scope="session")
def lh_server_of_session(lh_server_of_session: Any) -> Any:
    """The server behind `lh_server`, which all folders share, with its clock ahead of the machine's.

    Any earlier test may have advanced the clock. A test that forgets `lh_server.now()` thus fails always, not rarely.
    """
    # Another thread, because `skip` refuses to block an event loop, such as Playwright's.
    with ThreadPoolExecutor(1) as thread:
        thread.submit(lh_server_of_session.skip, days=CLOCK_AHEAD_DAYS).result()
    return lh_server_of_session


def pytest_configure(config: pytest.Config) -> None:
    """Keeps the key that deployments create out of the user's own configuration folder, and hides `CI`.

    With that variable, whichever test creates the key would get a warning, and only in continuous integration.
    """
    os.environ.pop("CI", None)
    folder = tempfile.TemporaryDirectory(prefix="lh-configuration-")
    config.add_cleanup(folder.cleanup)
    os.environ["XDG_CONFIG_HOME"] = folder.name


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Escapes lone surrogates in captured logs, which xdist cannot send."""
    report = yield
    report.sections = [(title, text.encode(errors="backslashreplace").decode()) for title, text in report.sections]
    return report


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Gives slow tests more time, and begins with the test of `--copies`, which would delay the end if it came late."""
    for item in items:
        if item.get_closest_marker("slow") and not item.get_closest_marker("timeout"):
            item.add_marker(pytest.mark.timeout(SLOW_TEST_SECONDS))
    items.sort(key=lambda item: item.path != ROOT / "tests/server/cluster/live/test_replicas.py")


def _client_variables() -> dict[str, str]:
    return {name: value for name, value in os.environ.items() if name.startswith(("LHC_", "LHW_"))}


_INITIAL_CLIENT_VARIABLES = _client_variables()


@pytest.fixture(autouse=True, scope="module")
def _require_restored_environment() -> Iterator[None]:
    """Fails a module that leaves client settings behind, which would send the clients of later tests to its server."""
    yield
    left_behind = _client_variables()
    for name in left_behind:
        del os.environ[name]
    os.environ.update(_INITIAL_CLIENT_VARIABLES)
    assert left_behind == _INITIAL_CLIENT_VARIABLES, "a test of this module has not restored the environment"


@pytest.fixture(autouse=True, scope="module")
def _forget_tasks() -> None:
    """Keeps the functions of other modules from giving their options to calls by name."""
    if module := sys.modules.get("littlehorse.worker.task_definition"):
        module._known_tasks.clear()


_WARNINGS_LOGGED_ONCE = {
    "littlehorse.client.unknown_fields": "_log_once",
    "littlehorse._connection.client_settings": "_warn",
    "littlehorse.durable.activation.host": "_log_once",
    "littlehorse.durable.activation.rendering": "_log_description",
}


@pytest.fixture(autouse=True)
def _forget_warnings() -> None:
    """Keeps an earlier test in the same process from using up a warning that is logged only once."""
    for name, function in _WARNINGS_LOGGED_ONCE.items():
        if module := sys.modules.get(name):
            getattr(module, function).cache_clear()


@pytest.fixture(autouse=True, scope="session")
def _wait_longer_for_conditions() -> None:
    """Extends the default limit of `until` and `async_until`. Their signatures are released, and stay as they are."""
    if module := sys.modules.get("littlehorse.testing.conditions"):
        delays = module._delays
        vars(module)["_delays"] = lambda seconds: delays(CONDITION_SECONDS if seconds == module.SECONDS else seconds)
