"""Copies data directories. A copy is written under a temporary name and renamed once it is complete and checked.

A copy consists of the stores, each as of some moment, and the log that follows them. It has an identity of its own.
"""

from __future__ import annotations

import errno
import os
import shutil
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path

from littlehorse._process.loggers import logger_of
from littlehorse._server import engine
from littlehorse._server.errors import CopyError, DamagedCopy
from littlehorse._server.storage.data_dir import ERASURES, RESTORING, DataDir, is_bystander
from littlehorse._server.storage.doctor import examine, problems
from littlehorse._server.storage.file_permissions import ROOT, hide_directory, private_files
from littlehorse._server.storage.key_source import store_folders, wrap_data_keys
from littlehorse.shard import keyring
from littlehorse.shard.durable import sync, sync_file, write_file
from littlehorse.shard.encrypted_files import encrypted_chunks, plain_chunks
from littlehorse.shard.scratch import scratch_directory
from littlehorse.shard.store import ERASED_MARKER, Store, StoreMemory
from littlehorse.shard.store_errors import DataDamaged

logger = logger_of(__name__)

# Left free on the disk of a copy, which may be that of a running server: servers reject work when space is low.
FREE_SPACE_MIN_BYTES = 256 << 20
UNFINISHED = ".unfinished"
# RocksDB files that a copy does not need: the lock and the text logs.
EXCLUDED_FILES = ("LOCK", "LOG")
# File of an encrypted backup with the id of its key.
KEY_FILE = "KEY"


def back_up(data_dir: Path, target: Path) -> int:
    """Makes a backup of a stopped server's directory; returns its bytes. Raises CopyError, and leaves no files then."""
    with as_copy_errors(), staging_directory(target) as unfinished:
        if keyring.current_id() is None:
            fill_backup(data_dir, unfinished)
        else:
            with scratch_directory("backup", beside=unfinished) as folder:
                fill_backup(data_dir, Path(folder))
                copy_encrypted(Path(folder), unfinished, lambda: None)
            set_owner_like(unfinished, data_dir)
        return size_of(unfinished)


def fill_backup(data_dir: Path, backup: Path) -> None:
    """Writes and checks a backup of a stopped server, whose files are not encrypted yet. Raises CopyError, OSError."""
    _copy(data_dir, backup, as_backup=True)
    if (data_dir / ERASURES).exists():  # it was restored, and no server has run on it
        copy_store(data_dir / ERASURES, backup / ERASURES, lambda: None)
    wrap_data_keys(backup)
    set_owner_like(backup, data_dir)
    check(backup)


def copy_encrypted(backup: Path, target: Path, check_cancelled: Callable[[], None]) -> None:
    """Copies a checked backup into an empty directory, and encrypts the files of its stores. Its log is encrypted."""
    require_space(target, size_of(backup))
    stores = set(store_folders(backup))
    for folder, _, names in backup.walk():
        copy = target / folder.relative_to(backup)
        copy.mkdir(exist_ok=True)
        for name in names:
            if folder not in stores:
                _write_chunks(copy / name, plain_chunks(folder / name), check_cancelled)
            elif not name.startswith(EXCLUDED_FILES):
                _write_chunks(copy / name, encrypted_chunks(folder / name), check_cancelled)
                for _ in plain_chunks(copy / name):  # reading it back checks it
                    check_cancelled()
    write_file(target / KEY_FILE, f"{keyring.current_id()}\n")
    for folder, _, _ in target.walk():
        sync(folder)


def fill_from_backup(backup: Path, unfinished: Path) -> None:
    """Writes the content of a new data directory. Raises CopyError and OSError."""
    _copy(backup, unfinished, as_backup=False)


def log_origin(data_dir: Path) -> None:
    """Logs when the data were restored or copied, because the original may still be in use. Raises OSError."""
    identity = engine.stored_identity(str(data_dir))
    if identity is not None and identity.copy_of is not None:
        logger.info("this server was restored from a backup or recovered at %s", _format_time(identity.created_ms))
    copied_ms = engine.copied_ms(str(data_dir))
    if copied_ms is not None:
        logger.info(
            "the files in %s were copied there at %s: if a server still runs on the original, stop one of the two, "
            "because both hand out the tasks that were open then",
            data_dir,
            _format_time(copied_ms),
        )


def _format_time(wall_ms: int) -> str:
    return datetime.fromtimestamp(wall_ms / 1000, UTC).isoformat(timespec="milliseconds")


@contextmanager
def new_data_dir(data_dir: Path, original: Path) -> Iterator[Path]:
    """Yields a directory for the content of a new data directory, which is checked and installed after the block.

    No server starts in `data_dir` before that. If the block fails, everything is deleted.
    """
    is_new = not data_dir.exists()
    if not is_new and _parts(data_dir):
        raise CopyError(f"{data_dir} is not empty: choose a new directory.")
    _create_parents(data_dir)
    data_dir.mkdir(exist_ok=True)
    hide_directory(data_dir)
    unfinished = data_dir / RESTORING
    try:
        with private_files():
            unfinished.mkdir()
            yield unfinished
            wrap_data_keys(unfinished)
        check(unfinished)
        set_owner_like(data_dir, original if is_new else data_dir)
        # The identity comes last: without it, no server accepts the directory.
        for part in sorted(unfinished.iterdir(), key=lambda part: part.name == "IDENTITY"):
            part.rename(data_dir / part.name)
        unfinished.rmdir()
        sync(data_dir)
    except BaseException:
        for part in _parts(data_dir):
            shutil.rmtree(part) if part.is_dir() else part.unlink()
        if is_new:
            data_dir.rmdir()
        raise


def _create_parents(path: Path) -> None:
    """Creates the missing directories above a path, so that they survive a power cut."""
    for parent in reversed(path.parents):
        if not parent.exists():
            parent.mkdir(exist_ok=True)
            sync(parent.parent)


def _parts(data_dir: Path) -> list[Path]:
    """Returns the content of a directory that is in the way of new data."""
    return [part for part in data_dir.iterdir() if not is_bystander(part.name)]


def _copy(source: Path, target: Path, *, as_backup: bool) -> None:
    """Copies a backup, or the directory of a stopped server."""
    identity = engine.stored_identity(str(source))
    if identity is None:
        if any(source.glob("*/archive.json")):
            raise CopyError(f"{source} is a continuous archive: choose a moment with --until TIME.")
        raise CopyError(f"{source} is neither a backup nor the data directory of a server.")
    lock = engine.lock(str(source), shared=True)
    try:
        original, copy = DataDir(source, identity.run_shards), DataDir(target, identity.run_shards)
        if not identity.is_backup:
            _refuse_member(original)
        original.require_all_stores()
        copy_stores(original, copy, lambda: None)
        with open_stores(copy) as stores:
            engine.copy_log(str(source), stores, str(target), as_backup=as_backup)
    finally:
        lock.release()


def _refuse_member(directory: DataDir) -> None:
    """Raises CopyError for a stopped member of a cluster.

    One of its shards may have received a message that its replica of the sender lacks. In a copy, the sender would
    give that number to another message, which would be dropped as a repetition.
    """
    with open_stores(directory) as stores:
        is_alone, _ = engine.inspect_stopped(str(directory.path), stores)
    if not is_alone:
        raise CopyError(
            f"{directory.path} belongs to a member of a cluster, whose shards may be inconsistent with each other "
            "while it is stopped. Back up a running server with `lh backups create DIR`. If the cluster can no longer "
            "run, see `lh cluster recover --help`."
        )


def set_owner_like(copy: Path, like: Path) -> None:
    """Gives a copy made by root to the owner of `like`, because servers seldom run as root."""
    if os.geteuid() == ROOT:
        owner = like.stat()
        for path in [copy, *(path for part in _parts(copy) for path in [part, *part.rglob("*")])]:
            os.chown(path, owner.st_uid, owner.st_gid)


def copy_stores(source: DataDir, target: DataDir, check_cancelled: Callable[[], None]) -> None:
    """Copies the files of stores that are not in use. `check_cancelled` is called between chunks and may raise.

    Shards that only other servers store stay marked as such.
    """
    require_space(target.path, sum(size_of(store) for store in source.own_stores if store is not None))
    for original, copy in zip(source.own_stores, target.stores, strict=True):
        if original is None:
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.with_name(f"{copy.name}.remote").touch()
        else:
            copy_store(original, copy, check_cancelled)


def require_space(target: Path, needed: int) -> None:
    """Raises CopyError if the disk of a directory lacks space for a copy of so many bytes."""
    free = shutil.disk_usage(target).free
    if free < needed + FREE_SPACE_MIN_BYTES:
        raise CopyError(
            f"The copy needs {needed >> 20} MiB, and {FREE_SPACE_MIN_BYTES >> 20} MiB must stay free, but the disk "
            f"under {target.parent} has only {free >> 20} MiB."
        )


def copy_store(original: Path, copy: Path, check_cancelled: Callable[[], None]) -> None:
    """Copies the files of one store that is not in use. Those of an encrypted backup are decrypted."""
    copy.mkdir(parents=True)
    for file in sorted(original.iterdir()):
        if not file.name.startswith(EXCLUDED_FILES):
            _write_chunks(copy / file.name, plain_chunks(file), check_cancelled)
    sync(copy)


def _write_chunks(target: Path, chunks: Iterable[bytes], check_cancelled: Callable[[], None]) -> None:
    with target.open("xb") as copy:
        for chunk in chunks:
            copy.write(chunk)
            copy.flush()
            sync_file(copy.fileno())
            check_cancelled()


@contextmanager
def open_stores(directory: DataDir, *, in_place: bool = False) -> Iterator[list[Store | None]]:
    """Opens for reading the stores of a copy, or those of this server before it starts (`in_place`); None for shards
    that only other servers store."""
    memory = StoreMemory.share(0, len(directory.stores))
    stores: list[Store | None] = []
    try:
        for path in directory.own_stores:
            stores.append(None if path is None else Store(path, memory, read_only=True, in_place=in_place))
        yield stores
    finally:
        for store in stores:
            if store is not None:
                store.close()


def checkpoint_store(store: Store, path: Path, applied_erasures: Callable[[], int]) -> None:
    """Makes a checkpoint of one store, and marks it if its tables may contain erased data. Raises OSError."""
    is_marked = store.has_copied_erased_data()
    store.checkpoint(path)
    # A server on the copy never applies the erasures that the copy includes, so only the marker makes it compact them.
    if is_marked or applied_erasures():
        (path / ERASED_MARKER).touch()


def checkpoint_stores(
    running: engine.Engine,
    stores: Sequence[Store | None],
    copy: DataDir,
    *,
    log_target: Path | None,
    for_member: bool = False,
) -> None:
    """Makes checkpoints of the stores of a running server in `copy`, and copies the log that continues them.

    The checkpoints are hard links to the tables of the stores. The log goes to the directory `log_target`, None = it is
    not needed. `for_member`: the copy is for another server of the cluster. Raises OSError.
    """
    # The engine compacts no log entry that the checkpoints may lack until the log is copied.
    log = running.pin_log() if log_target is not None else None
    try:
        for store, path in zip(stores, copy.stores, strict=True):
            path.parent.mkdir(parents=True, exist_ok=True)
            if store is None:
                path.with_name(f"{path.name}.remote").touch()
            else:
                checkpoint_store(store, path, running.applied_erasures)
        if log is not None:
            with open_stores(copy) as checkpoints:
                log.copy(checkpoints, str(log_target), for_member=for_member)
    finally:
        if log is not None:
            log.release()


@contextmanager
def staging_directory(target: Path) -> Iterator[Path]:
    """Yields a directory for a copy. It is renamed to `target` after the block, or deleted if the block fails."""
    if os.path.lexists(target):
        raise CopyError(f"{target} already exists: choose a new directory.")
    unfinished = target.with_name(target.name + UNFINISHED)
    if unfinished.exists():
        raise CopyError(
            f"{unfinished} belongs to a copy in progress, or to one whose process was killed: in that case delete it."
        )
    _create_parents(target)
    unfinished.mkdir(mode=0o700)
    try:
        with private_files():
            yield unfinished
        sync(unfinished)
        unfinished.rename(target)
        sync(target.parent)
    except BaseException:
        # If it cannot be deleted, its name still shows that it is unfinished.
        shutil.rmtree(unfinished, ignore_errors=True)
        raise


def check(copy: Path) -> None:
    """Runs the doctor on a copy. Raises CopyError if it finds a problem."""
    raise_if_damaged(problems(examine(copy)))


def raise_if_damaged(found: list[str]) -> None:
    """Raises CopyError if the doctor has found problems."""
    if found:
        raise DamagedCopy(f"The copy was deleted, because `lh doctor` found damage in it: {'; '.join(found)}")


def size_of(directory: Path) -> int:
    """Returns the size in bytes of all files in a directory, without those that are renamed or deleted meanwhile."""
    size = 0
    for folder, _, names in os.walk(directory):
        for name in names:
            with suppress(FileNotFoundError):
                # A Path would cost more than the call, and a server measures all its stores every few seconds.
                size += os.stat(f"{folder}/{name}").st_size
    return size


@contextmanager
def as_copy_errors() -> Iterator[None]:
    """Converts OSError to CopyError."""
    try:
        yield
    except DataDamaged as error:
        raise DamagedCopy(describe_error(error)) from error
    except OSError as error:
        raise CopyError(describe_error(error)) from error


def describe_error(error: OSError) -> str:
    """Describes why a copy failed, and where."""
    if error.errno == errno.ENOSPC and error.filename:
        return f"The disk under {error.filename2 or error.filename} is full: free some space there."
    # The errors of stores and of the log name their place.
    if error.errno == errno.ENOSPC and "/" not in (error.strerror or ""):
        return "The disk is full, either that of the copy or that of the data directory: free some space there."
    text = f"{error.filename}: {error.strerror}" if error.filename else (error.strerror or str(error))
    return text.rstrip(".") + "."
