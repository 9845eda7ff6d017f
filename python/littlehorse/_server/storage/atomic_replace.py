"""Replaces parts of a data directory atomically: after a crash, the next start finds either the old or the new parts.

```text
1. write the new parts to `next.unfinished`      crash: the next start deletes them
2. rename it to `next`: the new parts are valid  crash: the next start continues with step 3
3. move each new part over the old one, then delete `next`
```

The caller must hold the lock of the directory.
"""

from __future__ import annotations

import shutil
from pathlib import Path

from littlehorse.shard.durable import sync

UNFINISHED = "next.unfinished"
READY = "next"


def stage(data_dir: Path) -> Path:
    """Creates an empty directory for the new parts. Leftovers of an earlier attempt are deleted."""
    unfinished = data_dir / UNFINISHED
    if unfinished.exists():
        shutil.rmtree(unfinished)
    unfinished.mkdir()
    return unfinished


def commit(data_dir: Path) -> None:
    """Makes the new parts, which must be complete, durable and installs them."""
    sync(data_dir / UNFINISHED)
    (data_dir / UNFINISHED).rename(data_dir / READY)
    sync(data_dir)
    _install(data_dir)


def is_pending(data_dir: Path) -> bool:
    """Returns whether a crash has left something for `recover`."""
    return any((data_dir / name).exists() for name in (UNFINISHED, READY))


def recover(data_dir: Path) -> None:
    """Completes or discards a replacement that a crash has interrupted."""
    if (data_dir / READY).exists():
        _install(data_dir)
    if (data_dir / UNFINISHED).exists():
        shutil.rmtree(data_dir / UNFINISHED)


def _install(data_dir: Path) -> None:
    # The log comes first: it does not match the old stores, so a half-replaced directory is recognized as damaged.
    for part in sorted((data_dir / READY).iterdir(), key=lambda part: part.name != "log"):
        old = data_dir / part.name
        if old.is_dir():
            shutil.rmtree(old)
        part.replace(old)
        sync(data_dir)
    (data_dir / READY).rmdir()
    sync(data_dir)
