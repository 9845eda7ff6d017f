"""Tests that parts of a data directory are replaced completely or not at all."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from littlehorse._server.storage import atomic_replace


class Crash(Exception):
    """Simulates a crash."""


def data_dir(path: Path) -> Path:
    """Creates a directory with old parts, and with new ones that are not installed yet."""
    for folder in ("log", "meta", "shards/0", "shards/1"):
        (path / folder).mkdir(parents=True)
        (path / folder / "file").write_text("old")
    (path / "IDENTITY").write_text("stays")
    new = atomic_replace.stage(path)
    for folder in ("log", "meta", "shards/0"):
        (new / folder).mkdir(parents=True)
        (new / folder / "file").write_text("new")
    (new / "PEERS").write_text("new")
    return path


def contents(path: Path) -> dict[str, str]:
    """Returns the content of the files."""
    return {file.relative_to(path).as_posix(): file.read_text() for file in sorted(path.rglob("*")) if file.is_file()}


OLD = dict.fromkeys(("log/file", "meta/file", "shards/0/file", "shards/1/file"), "old") | {"IDENTITY": "stays"}
NEW = dict.fromkeys(("log/file", "meta/file", "shards/0/file", "PEERS"), "new") | {"IDENTITY": "stays"}


def test_a_crash_at_any_step_leaves_old_or_new(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Each start after a crash finds the old or the new parts, also if a start is killed itself."""
    steps_left = 0

    def counted(step: Callable[..., Any]) -> Callable[..., Any]:
        def do(*arguments: Any, **named: Any) -> Any:
            nonlocal steps_left
            if steps_left == 0:
                raise Crash
            steps_left -= 1
            return step(*arguments, **named)

        return do

    with monkeypatch.context() as patched:
        for owner, name in ((Path, "rename"), (Path, "replace"), (Path, "rmdir"), (shutil, "rmtree")):
            patched.setattr(owner, name, counted(getattr(owner, name)))
        outcomes = []
        for number in range(100):
            steps_left = 100
            path = data_dir(tmp_path / str(number))
            steps_left = number
            try:
                atomic_replace.commit(path)
            except Crash:
                crashes = True
            else:
                crashes = False
            while atomic_replace.is_pending(path):
                steps_left = 2
                try:
                    atomic_replace.recover(path)
                except Crash:
                    continue
            outcomes.append(contents(path))
            if not crashes:
                break
    assert len(outcomes) > 8
    assert outcomes[0] == OLD
    assert all(outcome == NEW for outcome in outcomes[1:])


def test_unfinished_parts_are_deleted(tmp_path: Path) -> None:
    """An incomplete copy does not occupy space, and is not reused by the next one."""
    path = data_dir(tmp_path)
    assert not list(atomic_replace.stage(path).iterdir())
    atomic_replace.recover(path)
    assert contents(path) == OLD
    assert not atomic_replace.is_pending(path)
