"""Keeps Python from importing the user's program from outdated bytecode.

Python reuses the bytecode in `__pycache__` while the source has the same size and the same time in whole seconds. It
therefore misses an edit from `FEE = 2` to `FEE = 3` that a script makes within a second, or in a build that resets the
times of files. `lh deploy` would then store the old constant, and `lh work` would execute the old code.
"""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType

from littlehorse._text.installed import is_in_library_folder


def change_time_ns(status: os.stat_result) -> int:
    """Returns when a file was last changed. Tools that copy or move files cannot preserve this time."""
    return status.st_mtime_ns if sys.platform == "win32" else status.st_ctime_ns  # there, `st_ctime` is the creation


def remove_old_bytecode(spec: ModuleSpec) -> None:
    """Removes the cached bytecode of a module of the user's program, if its source has changed since."""
    if spec.origin is None or spec.cached in (None, spec.origin) or is_in_library_folder(spec.origin):
        return
    with contextlib.suppress(OSError):  # there is no bytecode yet, or the folder is read-only
        if change_time_ns(os.stat(spec.origin)) >= change_time_ns(os.stat(str(spec.cached))):
            os.unlink(str(spec.cached))


class _OldBytecodeRemover:
    """An import hook that finds nothing itself, so that the usual finders and those of other tools load the module."""

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> None:
        if (spec := PathFinder.find_spec(name, path, target)) is not None:
            remove_old_bytecode(spec)


def distrust_old_bytecode() -> None:
    """Applies `remove_old_bytecode` to all later imports of this process."""
    if _OldBytecodeRemover not in sys.meta_path:
        sys.meta_path.insert(0, _OldBytecodeRemover)
