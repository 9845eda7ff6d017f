"""Tells installed modules from those of a checkout."""

from __future__ import annotations

import csv
import functools
import os
import site
import sysconfig
from pathlib import Path

_FOLDERS = (os.path.dirname(os.__file__), sysconfig.get_path("stdlib"), *site.getsitepackages())
_INSTALLED = ("<frozen", *(folder + os.sep for folder in _FOLDERS))


def is_in_library_folder(file: str) -> bool:
    """Returns whether a file is in the standard library, or in a folder such as `site-packages`."""
    return file.startswith(_INSTALLED) or f"-packages{os.sep}" in file


@functools.lru_cache(maxsize=4096)
def installed_with(package: str, file: str) -> frozenset[str]:
    """Returns the top-level packages of the distribution that has installed a file of a package; none in a checkout.

    An installer leaves a `RECORD` beside the package, whatever the folder is called, as with `pip install --target`.
    """
    path = Path(file)
    for folder in (path, *path.parents):
        if folder.name.partition(".")[0] == package:
            for distribution in _distributions(folder.parent):
                if package in distribution:
                    return distribution
    return frozenset()


@functools.lru_cache(maxsize=64)
def _distributions(folder: Path) -> list[frozenset[str]]:
    """Returns the top-level packages of each distribution that is installed in a folder."""
    distributions = []
    for record in folder.glob("*.dist-info/RECORD"):
        try:
            lines = record.read_text("utf-8-sig").splitlines()
            paths = [row[0] for row in csv.reader(lines) if row and row[0].endswith(".py")]
        except OSError, ValueError, csv.Error:  # its packages then count as the program's own
            continue
        distributions.append(frozenset(path.partition("/")[0].removesuffix(".py") for path in paths))
    return distributions
