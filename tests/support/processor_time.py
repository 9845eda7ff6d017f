"""Records the processor time of each test for `tools/processor_time.py`, which switches this plugin on.

A test is charged with all that its process and that process's descendants use while it runs. The setup of a shared
fixture has a record of its own, because leaving out the first test that needs it would save nothing. The plugin imports
only pytest and the standard library.
"""

import os
from collections.abc import Generator
from pathlib import Path

import pytest

RECORDS_VARIABLE = "LH_TEST_TIMES"
# Takes the place of a test's name.
SHARED_FIXTURES = "shared fixtures"


def pytest_configure(config: pytest.Config) -> None:
    """Starts to record, unless this process only hands out tests to others."""
    if RECORDS_VARIABLE not in os.environ:
        return
    if getattr(config.option, "numprocesses", None) and not hasattr(config, "workerinput"):
        return
    # Some tests run pytest themselves. They are charged with that run, so it must not record again.
    folder = Path(os.environ.pop(RECORDS_VARIABLE))
    config.pluginmanager.register(_Recorder(folder / str(os.getpid())))


class _Recorder:
    """Appends a line to a file after the collection and after each test."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._test = ""
        self._own_seconds = 0.0
        self._children_seconds = 0.0

    def pytest_collection_finish(self) -> None:
        self._record("collection")

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        self._test = item.nodeid
        try:
            return (yield)
        finally:
            self._record(self._test)

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef[object]) -> Generator[None, object, object]:
        if fixturedef.scope == "function":
            return (yield)
        self._record(self._test)
        try:
            return (yield)
        finally:
            self._record(f"{self._test.partition('::')[0]}::{SHARED_FIXTURES}")

    def _record(self, name: str) -> None:
        times = os.times()
        own = times.user + times.system
        children = times.children_user + times.children_system + _seconds_of_descendants(os.getpid())
        # A process that outlives its parent leaves the tree, and takes its time along.
        children_since = max(0.0, children - self._children_seconds)
        one_line_name = " ".join(name.split())
        with self._file.open("a", encoding="utf-8", errors="backslashreplace") as records:
            records.write(f"{own - self._own_seconds:.3f}\t{children_since:.3f}\t{one_line_name}\n")
        self._own_seconds = own
        self._children_seconds = children


def _seconds_of_descendants(pid: int) -> float:
    """Returns the time of the living descendants of a process, including that of the children that they have reaped."""
    seconds = 0.0
    for child in _children(pid):
        fields_after_name = _read(Path(f"/proc/{child}/stat")).rpartition(")")[2].split()
        ticks = sum(int(field) for field in fields_after_name[11:15])  # utime, stime, cutime, cstime
        seconds += ticks / os.sysconf("SC_CLK_TCK") + _seconds_of_descendants(child)
    return seconds


def _children(pid: int) -> list[int]:
    try:
        threads = list(Path(f"/proc/{pid}/task").iterdir())
    except (FileNotFoundError, ProcessLookupError):
        return []
    return [int(child) for thread in threads for child in _read(thread / "children").split()]


def _read(file: Path) -> str:
    """Returns a file of /proc, or nothing if its process or thread has ended meanwhile."""
    try:
        return file.read_text(errors="replace")
    except (FileNotFoundError, ProcessLookupError):
        return ""
