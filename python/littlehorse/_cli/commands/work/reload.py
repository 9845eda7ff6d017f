"""Notices when the user's code changes, for `lh work --reload`."""

from __future__ import annotations

import contextlib
import inspect
import os
import site
import sys
import sysconfig
import time
import traceback
from collections.abc import Callable
from pathlib import Path

import littlehorse
from littlehorse._cli.bytecode import change_time_ns
from littlehorse._cli.user_code import place_in_package

POLL_SECONDS = 0.3
"""Interval of the checks for changed files."""

_QUIET_SECONDS = 0.1
"""Time without a further change after which an editor or a formatter counts as having finished."""

WAITING = "Waiting for a change. Press Ctrl-C to stop."

DEV_ADDRESSES = "LH_DEV_ADDRESSES"
"""Variable in the environment of the workers of `lh dev`. They print one line when they are ready, with this text."""

IS_DEMO = "LH_DEV_IS_DEMO"
"""Set for the workers of `lh dev --demo`. They do not log their failures, which would scroll its suggestions away."""

_FileState = tuple[int, int]
"""The time of the last change in ns, and the size."""


class Reloader:
    """Watches the Python files in the folders of the user's modules. Must be created before they are imported."""

    def __init__(self, source: str) -> None:
        self._started_ns = time.time_ns()
        self._directory = Path.cwd()  # the user's code may change it
        installed = [*site.getsitepackages(), site.getusersitepackages(), sysconfig.get_path("stdlib")]
        self._libraries = [Path(folder).resolve() for folder in (*installed, *littlehorse.__path__)]
        self._known_modules: set[str] = set()
        self._folders: dict[Path, dict[Path, _FileState] | None] = {}
        self._changed: set[Path] = set()
        self._add_file(_file_of(source))

    def add_packages_of(self, source: str) -> None:
        """Watches the packages that a source can import from its own place, for a process that does not import it."""
        file = Path(_file_of(source)).resolve()
        folders = [place_in_package(file)[0], self._directory]
        while folders:
            folder = folders.pop()
            self._add_file(str(folder / "__init__.py"))
            folders += [it.parent for it in folder.glob("*/__init__.py") if not it.parent.is_symlink()]
        self._scan()

    def add_files_of(self, error: BaseException | None) -> None:
        """Watches the files that an error has passed: a module whose import fails is not among the imported ones."""
        while error is not None:
            for frame in traceback.extract_tb(error.__traceback__):
                self._add_file(frame.filename)
            self._add_file(getattr(error, "filename" if isinstance(error, SyntaxError) else "path", None))
            error = error.__cause__

    def changed_file(self) -> Path | None:
        """Returns a file that was changed, added or removed, once the changes have ceased: editors write in steps."""
        if self._scan():
            time.sleep(_QUIET_SECONDS)
            if self._scan():
                return None
        return min(self._changed, default=None)

    def wait_for_change(self, has_ended: Callable[[], bool] = bool) -> None:
        """Returns when a file has changed, or when `has_ended` returns True. The default, `bool`, never does."""
        while not has_ended() and self.changed_file() is None:
            time.sleep(POLL_SECONDS)

    def _add_file(self, file: object) -> None:
        if not isinstance(file, str) or not file.endswith(".py"):
            return
        folder = (self._directory / file).resolve().parent
        if not any(folder.is_relative_to(library) for library in self._libraries):
            self._folders.setdefault(folder, None)

    def _scan(self) -> bool:
        """Returns whether files have changed since the last scan, or in a new folder since the start."""
        modules = sys.modules.copy()  # tasks may import more
        for name in modules.keys() - self._known_modules:
            self._add_file(inspect.getattr_static(modules[name], "__file__", None))  # `getattr` loads lazy modules
        self._known_modules = set(modules)
        changed: set[Path] = set()
        for folder, before in self._folders.items():
            now = self._folders[folder] = _file_states(folder)
            if before is None:
                changed |= {path for path, state in now.items() if self._started_ns <= state[0] <= time.time_ns()}
            else:
                changed |= {path for path, _ in now.items() ^ before.items()}
        self._changed |= changed
        return bool(changed)


def _file_of(source: str) -> str:
    return source if source.endswith(".py") else source.replace(".", os.sep) + ".py"


def _file_states(folder: Path) -> dict[Path, _FileState]:
    """Returns the states of the Python files in a folder, without the hidden ones of editors."""
    states = {}
    for path in folder.glob("[!.]*.py"):
        with contextlib.suppress(OSError):  # it has just been removed
            status = path.stat()
            states[path] = change_time_ns(status), status.st_size
    return states
