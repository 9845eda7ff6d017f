"""Assembles the program of a row from the files in `program/`, and imports it for typed clients and the oracle.

The released client imports this file too, so it uses nothing of the SDK.
"""

from __future__ import annotations

import importlib
import shutil
import sys
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import ModuleType

PROGRAM = Path(__file__).with_name("program")
ENTRY = "release.py"
"""The file that `lh deploy` and `lh work` get."""

_COMMON = ("claims.py", "durations.py", "ledger.py", "signals.py")
_imported: dict[Path, dict[str, ModuleType]] = {}


@dataclass(frozen=True)
class Edit:
    """What a second release changes in `claims.py`, as pairs of old and new text."""

    replacements: Mapping[str, str] = field(default_factory=dict)
    broker: str = "broker"
    """The name of the field that the first release calls `broker`."""
    has_priority: bool = False


UNEDITED = Edit()
RENAMED_FIELD = Edit(
    {
        'broker: str = "nobody"': 'agency: str = Field("nobody", validation_alias=AliasChoices("agency", "broker"))',
        "claim.broker": "claim.agency",
    },
    broker="agency",
)
NEW_FIELD = Edit(
    {
        "fee: int = 0": 'fee: int = 0\n    priority: str = "normal"',
        '"claim.broker",': '"claim.broker", "claim.priority",',
    },
    has_priority=True,
)


@dataclass(frozen=True)
class Release:
    """A folder with a program."""

    folder: Path
    edit: Edit = UNEDITED

    @classmethod
    def write(cls, folder: Path, modules: Mapping[str, str], entry: str) -> Release:
        """Writes a first release. `modules` has the file in `program/` for each name of a module."""
        folder.mkdir()
        for name in _COMMON:
            shutil.copy(PROGRAM / name, folder)
        for name, source in modules.items():
            shutil.copy(PROGRAM / source, folder / f"{name}.py")
        (folder / ENTRY).write_text(entry)
        return cls(folder)

    def edited(self, edit: Edit) -> Release:
        """Writes the next release beside this one."""
        folder = self.folder.with_name(f"{self.folder.name}-next")
        shutil.copytree(self.folder, folder, ignore=shutil.ignore_patterns("__pycache__"))
        source = (folder / "claims.py").read_text()
        for old, new in edit.replacements.items():
            assert old in source, old
            source = source.replace(old, new)
        (folder / "claims.py").write_text(source)
        return replace(self, folder=folder, edit=edit)

    def module(self, name: str) -> ModuleType:
        """Imports a module of this release, whose modules replace those of any other release in this process."""
        own = _imported.setdefault(self.folder, {})
        names = {file.stem for file in self.folder.glob("*.py")}
        _unload()
        for each in names:  # another test may have left a module with the same name
            sys.modules.pop(each, None)
        sys.modules.update(own)
        sys.path.insert(0, str(self.folder))
        try:
            return importlib.import_module(name)
        finally:
            sys.path.remove(str(self.folder))
            own.update({each: sys.modules[each] for each in names & sys.modules.keys()})


def _unload() -> None:
    for modules in _imported.values():
        for name in modules:
            sys.modules.pop(name, None)


def forget_releases() -> None:
    """Removes the modules of all releases from this process."""
    _unload()
    _imported.clear()
