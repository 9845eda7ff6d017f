"""Loads the modules in `_integrations/`, and declares what the core may ask of them besides their encodings.

These hooks are private to the package.
"""

from __future__ import annotations

import contextlib
import functools
import importlib
import os
import re
import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Protocol

from littlehorse._values.converter import UnsupportedAnnotation
from littlehorse._values.libraries import LIBRARIES, ORM, Library
from littlehorse.logs import Log

UNCHECKED_SETTING = "LH_UNCHECKED_LIBRARIES"
_LAZY_MODULES = {library.lazy_module: package for package, library in LIBRARIES.items() if library.lazy_module}

SentChanges = list[tuple[object, bool, dict[str, Any]]]
"""For each row in the arguments of a call: the row, whether it was new, and its unsaved values. A run stores this."""

Keys = dict[int, dict[str, object]]
"""The key columns that have changed in each committed row, by the row's position in `SentChanges`."""

Updates = dict[int, Any]
"""What else a task has learnt about the rows, by the same positions. Only the ORM's integration reads it."""


class UnsupportedLibrary(UnsupportedAnnotation):
    """An integration has failed with a version of its library that is outside its range (03/E-3105)."""


class RowRecorder(Protocol):
    """Records what happens to the rows that one attempt has received."""

    def watch(self) -> None:
        """Begins to record the changes of the rows in this process."""

    def report(self, has_failed: bool) -> tuple[Keys, Updates]:
        """Returns what the caller of the task must learn about its rows."""


class Orm(Protocol):
    """An ORM, whose instances of mapped classes are called *rows*."""

    # The fields of one row
    def blank_row(self, cls: type, /) -> object:
        """Returns an instance without columns."""

    def column_names(self, row: object, /) -> set[str]:
        """Returns the attributes that are columns."""

    def columns_of(self, row: object, /) -> dict[str, object]:
        """Returns the columns to pass. An open session loads what its commit has expired."""

    def encrypted_columns(self, cls: type, /) -> frozenset[str]:
        """Returns the columns that are declared as masked, or that the database has only in encrypted form."""

    def expired_columns(self, row: object, /) -> set[str]:
        """Returns the columns that a session would load when they are read."""

    def identity_of(self, row: object, /) -> tuple[object, ...] | None:
        """Returns the primary key; None for a new row."""

    def unsaved_values(self, row: object, /) -> dict[str, object]:
        """Returns what the next flush must write."""

    # The rows in a value
    def entry_of(self, row: object, number_of: Callable[[object], int], is_in_json: bool, /) -> Mapping[str, object]:
        """Returns all that the JSON of a value does not say about a row."""

    def link(self, table: object, rows: dict[int, object], /) -> None:
        """Applies a table of `entry_of` results to the rows that have been read, which are given by their numbers."""

    # The rows in a run's state
    def retained_attributes(self, row: object, /) -> dict[str, object]:
        """Returns what a run stores of a row."""

    def fill_retained(self, row: object, attributes: dict[str, object], /) -> None:
        """Reverses `retained_attributes`."""

    def is_collection_class(self, cls: type, /) -> bool:
        """Returns whether a class is that of the collections in relationships."""

    def collection_parts(self, collection: object, /) -> list[object]:
        """Returns the three arguments of `blank_collection`, followed by the members."""

    def blank_collection(self, row: object, name: str | None, is_default: bool, /) -> object:
        """Returns an empty collection for a relationship."""

    def fill_collection(self, collection: object, members: Sequence[object], /) -> None:
        """Sets the members without reporting a change."""

    # Before and after a call
    def recorder_for(self, rows: dict[int, object], is_retry: bool, /) -> RowRecorder:
        """Returns the recorder for the rows that a task has received."""

    def apply_report(self, sent: SentChanges, saved: Keys, updates: Updates, is_complete: bool, /) -> set[str]:
        """Updates the caller's rows, and returns the names of the columns whose values have come back."""

    def hand_over(self, rows: Iterable[object], /) -> None:
        """Records that another run has got copies of some rows, and will not report whether it saves them."""


@dataclass(frozen=True)
class Hooks:
    """What an integration does besides registering encodings and context variables. Each hook is optional."""

    before_workflow: Callable[[], None] | None = None
    """Is called before a workflow that uses the package is first executed."""
    after_task: Callable[[object], object] | None = None
    """Returns the result of a plain function with its lazy parts loaded. It runs in the function's thread."""
    error_attributes: Callable[[object], dict[str, object] | None] | None = None
    """Returns the attributes to send of the library's object in an exception; None for the default selection."""
    complete_error: Callable[[Sequence[str], dict[str, object]], None] | None = None
    """Completes the attributes of one of the library's exceptions, given the names of its class and its bases."""
    wrapper_policy: Callable[[Mapping[str, Any]], Mapping[str, object] | None] | None = None
    """Reads the options of a decorator from the closure of its wrapper (`durable/policies.py`)."""
    loop_policy: Callable[[object], Mapping[str, object]] | None = None
    """Reads the options of a retry loop."""
    storable_option: Callable[[object], object] | None = None
    """Converts one of the library's objects to an option that can be stored in a policy."""
    renew_option: Callable[[object], None] | None = None
    """Completes such a stored option, which another release of the library may have created."""
    functions: Mapping[str, Callable[..., object]] = field(default_factory=dict)
    """What a stored `LibraryFunction` may call, by name."""
    orm: Orm | None = None


_NO_HOOKS = Hooks()
_log = Log("integrations")


def load_library(package: str) -> Hooks:
    """Registers the types of a package, and returns its `HOOKS`. Raises ImportError or UnsupportedLibrary."""
    if package not in LIBRARIES:
        return _NO_HOOKS
    with blaming_version(package):
        module = importlib.import_module(f"littlehorse._integrations.{LIBRARIES[package].module or package}")
    return getattr(module, "HOOKS", _NO_HOOKS)


@contextlib.contextmanager
def blaming_version(package: str) -> Iterator[None]:
    """Turns an error of the block into UnsupportedLibrary if the version of a package is outside its range."""
    problem = version_problem(package)
    try:
        yield
    except Exception as error:
        if problem is None:
            raise
        raise UnsupportedLibrary(problem) from error


def _release_of(version: str) -> tuple[int, ...]:
    numbers = [int(digits) for digits in re.findall("[0-9]+", version)]
    return (*numbers, 0, 0)[:3]


@functools.cache
def version_problem(package: str) -> str | None:
    """Returns a message if the installed version of a package is not supported, and logs that message once."""
    library = LIBRARIES.get(package, Library())
    if not library.distribution or library.distribution in os.environ.get(UNCHECKED_SETTING, "").split(","):
        return None
    from importlib import metadata  # it is slow to import

    try:
        version = metadata.version(library.distribution)
    except metadata.PackageNotFoundError:  # a bundled program has no metadata, and the import reports a missing package
        return None
    release = _release_of(version)
    if release >= _release_of(library.oldest) and not (library.below and release >= _release_of(library.below)):
        return None
    problem = f"{library.distribution} {version} is not supported: install '{library.requirement}'"
    _log.warning("%s. It is used anyway; %s=%s hides this warning", problem, UNCHECKED_SETTING, library.distribution)
    return problem


@functools.cache
def orm() -> Orm:
    """Returns the ORM. Call it only for a row, because it imports the library."""
    found = load_library(ORM.package).orm
    assert found is not None
    return found


def is_collection_class(cls: type) -> bool:
    """Returns whether a class is that of the collections in the relationships of rows."""
    return str(cls.__module__).partition(".")[0] == ORM.package and orm().is_collection_class(cls)


def with_lazy_parts_loaded(result: object) -> object:
    """Loads the lazy parts of a task's result, such as a Django QuerySet.

    It runs in the thread of the task's function, because the result is later written in the event loop.
    """
    for module, package in _LAZY_MODULES.items():
        if module in sys.modules and type(result) not in (type(None), bool, int, float, str):
            try:
                after_task = load_library(package).after_task
            except UnsupportedLibrary:  # the writer reports that if the result has a value of the library
                continue
            result = result if after_task is None else after_task(result)
    return result
