"""A plugin that saves processor time in the test processes, and keeps the quick tests away from a busy disk.

It runs in every environment of the tests, so it imports only pytest and the standard library.
"""

import ctypes
import gc
import os
import shutil
import sys
from collections.abc import Generator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.forks import Forks

ROOT = Path(__file__).resolve().parents[2]
MEMORY = Path("/dev/shm")
# The data directories of a whole run need about a quarter of this.
MEMORY_FREE_BYTES_MIN = 8 << 30
# Python's default is 700 before 3.13. Most objects of a test are gone before a collection this rare would visit them.
OBJECTS_PER_COLLECTION = 50_000

_PR_SET_THP_DISABLE = 41
_FORKS = pytest.StashKey[Forks]()


def pytest_configure(config: pytest.Config) -> None:
    """Chooses the place of `tmp_path`, and prepares the forks of `lh`."""
    if sys.platform != "linux":
        return
    # While another program writes gigabytes, one fsync can take longer than a test may wait. Slow tests use the disk.
    if "not slow" in config.option.markexpr and _has_room_in_memory():
        os.environ.setdefault("PYTEST_DEBUG_TEMPROOT", str(MEMORY))
    config.stash[_FORKS] = Forks(ROOT / ".venv/bin/lh")
    cleanup = ExitStack()
    cleanup.enter_context(config.stash[_FORKS].installed())
    config.add_cleanup(cleanup.close)


def _has_room_in_memory() -> bool:
    """Returns whether the file system in memory is large enough, and may contain programs."""
    if not os.access(MEMORY, os.W_OK) or os.statvfs(MEMORY).f_flag & os.ST_NOEXEC:
        return False
    available_kib = int(Path("/proc/meminfo").read_text().partition("MemAvailable:")[2].split()[0])
    return min(shutil.disk_usage(MEMORY).free, available_kib << 10) >= MEMORY_FREE_BYTES_MIN


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """Lets a test start processes cheaply, unless it must start them as users do."""
    if sys.platform != "linux":
        return
    is_cheap = item.get_closest_marker("new_processes") is None and not item.path.is_relative_to(ROOT / "bench")
    item.config.stash[_FORKS].is_enabled = is_cheap
    # Children inherit this. The extension's allocator asks for huge pages, which a short process only clears.
    ctypes.CDLL(None).prctl(_PR_SET_THP_DISABLE, *map(ctypes.c_ulong, (is_cheap, 0, 0, 0)))


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Keeps the garbage collector away from the modules and thousands of tests, which live until the end."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.set_threshold(OBJECTS_PER_COLLECTION)
        gc.enable()


class Folder(pytest.Package):
    """A folder without `__init__.py` that ends its fixtures with `scope="package"` after its last test."""

    def setup(self) -> None:
        """Imports nothing."""


def pytest_collect_directory(path: Path, parent: pytest.Collector) -> pytest.Collector | None:
    """Lets the servers of a folder end with it. An idle server or worker uses about a hundredth of a core."""
    if (path / "conftest.py").is_file() and not (path / "__init__.py").exists():
        return Folder.from_parent(parent, path=path)
    return None
