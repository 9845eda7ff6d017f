"""Reads and writes the records of erasures in the places of backups, and in data directories.

A *place* is a directory or a path in a bucket. Its records are in the folder `lh-erasures`, and apply to the backups
in the place, and to the place itself if that is an archive or a data directory. Functions raise CopyError and OSError.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterable
from pathlib import Path

from littlehorse._server import engine
from littlehorse._server.backup.archive_files import MANIFEST
from littlehorse._server.backup.bucket import SCHEME, Bucket
from littlehorse._server.backup.erasures.record import ErasureRecord, name_of
from littlehorse._server.backup.repository import repository_address
from littlehorse._server.errors import CopyError
from littlehorse._server.storage.data_dir import ERASURES
from littlehorse.shard.durable import sync, sync_file


def place_of(address: str) -> str:
    """Returns the place of a backup or an archive."""
    if address.startswith(SCHEME):
        return repository_address(address)
    path = Path(address)
    return address if any(path.glob(f"*/{MANIFEST}")) else str(path.parent)


def takes_own(address: str) -> bool:
    """Returns whether a backup is a directory that can have its own copy of the records."""
    return not address.startswith(SCHEME) and os.access(address, os.W_OK)


def write(place: str, contents: Iterable[bytes]) -> None:
    """Durably adds the records that a place lacks."""
    by_name = {name_of(content): content for content in contents}
    if not by_name:
        return
    if place.startswith(SCHEME):
        bucket = Bucket(place)
        for name in by_name.keys() - bucket.sizes(ERASURES).keys():
            bucket.put(f"{ERASURES}/{name}", by_name[name])
        return
    folder = Path(place, ERASURES)
    folder.mkdir(mode=0o700, exist_ok=True)
    for name in by_name.keys() - set(os.listdir(folder)):
        # Several servers may share the place, and write the same record.
        unfinished = folder / f"{os.urandom(8).hex()}.unfinished"
        try:
            with unfinished.open("xb") as file:
                file.write(by_name[name])
                file.flush()
                sync_file(file.fileno())
            unfinished.rename(folder / name)
        finally:
            unfinished.unlink(missing_ok=True)
    sync(folder)
    sync(folder.parent)


def read(place: str) -> list[ErasureRecord]:
    """Returns the records of a place."""
    if place.startswith(SCHEME):
        bucket = Bucket(place).below(ERASURES)
        contents = {name: bucket.get(name) or b"" for name in bucket.sizes("") if name.endswith(".json")}
    elif (folder := Path(place, ERASURES)).exists():
        # Unlike `glob`, `iterdir` raises if the folder cannot be listed.
        contents = {path.name: path.read_bytes() for path in folder.iterdir() if path.suffix == ".json"}
    else:
        return []
    records = []
    for name, content in contents.items():
        try:
            records.append(ErasureRecord.from_bytes(content))
        except ValueError as error:
            raise CopyError(
                f"{place}/{ERASURES}/{name} is damaged, so erased data would come back. Replace it with a copy, or "
                "delete it and repeat the erasures after the restore."
            ) from error
    return records


def hand_to_restored(address: str, data_dir: Path) -> None:
    """Gives a data directory that was restored from this address the erasures that its server must repeat."""
    identity = engine.stored_identity(str(data_dir))
    assert identity is not None, "the restore has written one"
    original = (identity.copy_of or identity.cluster).hex()
    for place in _places_around(address):
        # The records in a backup were still pending in its original, whose identity they cannot know.
        are_pending = not place.startswith(SCHEME) and engine.stored_identity(place) is not None
        write(str(data_dir), (it.to_bytes() for it in read(place) if are_pending or original in it.clusters))


def _places_around(address: str) -> list[str]:
    """Returns the places whose records apply to a backup, to an archive, or to one server's part of an archive."""
    if not address.startswith(SCHEME):
        path = Path(address).resolve()
        return list(dict.fromkeys(map(str, (path, path.parent, Path(address).absolute().parent))))
    place = repository_address(address).rstrip("/")
    above, _, name = place.rpartition("/")
    return [place, above] if name.startswith("server-") and above != SCHEME[:-1] else [place]


def has_pending(data_dir: Path) -> bool:
    """Returns whether the server of a data directory must repeat erasures."""
    return (data_dir / ERASURES).exists()


def clear_pending(data_dir: Path) -> None:
    """Records that the server has repeated them."""
    shutil.rmtree(data_dir / ERASURES)
    sync(data_dir)
