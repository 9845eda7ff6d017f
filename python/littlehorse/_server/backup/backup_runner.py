"""Makes backups of a running server: a checkpoint of every store, then the log that follows, copied and checked.

```text
pin the log ──► checkpoint of each store (hard links) ──► copy of the log up to now ──► release the log
            ──► copy of the files ──► check in a separate process ──► rename to the final name
```

The server keeps serving meanwhile. A start from the backup finds the state that it would find after a crash at the
moment when the log was copied: everything acknowledged before the backup began, and nothing twice.

In a cluster, one replica of a server may lag behind another one, so the end of its log may have a message between two
shards as received but not as sent. A backup of a cluster therefore applies the log to the checkpoints, and ends each
shard at an entry at which every received message has also been sent.

All backups go through `_create`, which provides a directory, has it filled, checks it, and then renames or uploads it.
They differ in how the checkpoints and the log are taken:

* A single server copies the log, as in the diagram (`_write`). A copy for the archive is made in the same way.
* A member of a cluster, or a server with new shards that are not in use yet, applies the log to the checkpoints and
  writes an empty log (`_checkpoint_shards_in_use`).
* A *piece* has some shards of a backup that several servers make together. Its log is copied only when the caller says
  so (`_checkpoint_piece`).

A `CopyTarget` is either a path, or a function that uploads a finished directory. The directory for an upload is inside
the data directory, so the checkpoints are moved there instead of being copied (`is_moved`). An encrypted backup in a
directory is prepared in the same way, and then copied. In every sequence of
stores, the run shards come first and the metadata store is last, so `len(stores) - 1` is the number of run shards.
"""

from __future__ import annotations

import errno
import math
import os
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager
from pathlib import Path

from littlehorse._process.loggers import logger_of
from littlehorse._server.backup import bucket_copy
from littlehorse._server.backup.archive_files import CopyTarget
from littlehorse._server.backup.bucket import Bucket
from littlehorse._server.backup.repository import Repository
from littlehorse._server.cluster.membership.groups import GroupStatus
from littlehorse._server.engine import Engine, stored_identity, write_member_identity
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.errors import CopyError, DamagedCopy, RpcError
from littlehorse._server.storage.data_copy import (
    checkpoint_stores,
    copy_encrypted,
    copy_stores,
    describe_error,
    open_stores,
    raise_if_damaged,
    size_of,
    staging_directory,
)
from littlehorse._server.storage.data_dir import DataDir
from littlehorse._server.storage.doctor import PROBLEM
from littlehorse._server.storage.key_source import COMMAND_VARIABLE, FILE_VARIABLE, as_text, wrap_data_keys
from littlehorse._server.storage.shard_stores import ShardStores
from littlehorse.shard import keyring
from littlehorse.shard.store import Store, StoreMemory
from littlehorse.shard.store_errors import DataDamaged

logger = logger_of(__name__)

# Added to the niceness of the check: on a busy processor it gets about a quarter of the time that both have.
NICENESS = 5
# How soon a check ends when the server stops.
POLL_SECONDS = 0.2
# How long a server that stops still begins requests to a bucket, for the end of its log.
UPLOAD_GRACE_SECONDS = 5.0
# Memory for the checkpoints while the log is applied to them.
REPLAY_BYTES = 32 << 20
# The end of the error message of a backup during which a shard has moved or was added. Errors pass between servers as
# text, so `shard_backup.py` recognises by this ending that it can begin again.
REPEAT = "repeat the backup."


StoresForBackup = Callable[[Callable[[], None]], AbstractContextManager[Sequence[Store | None]]]
"""Takes a function that raises if the server stops, and provides the stores to copy for the duration of a block."""


class BackupRunner:
    """Makes backups of a running server, one at a time."""

    def __init__(
        self,
        directory: DataDir,
        engine: Engine,
        stores: StoresForBackup,
        shards_in_use: Callable[[], int],
        replicas: Iterable[Store] = (),
    ) -> None:
        """Deletes the leftover checkpoint of a killed server.

        `stores` provides the stores of all shards in the order of `directory.stores`; it gets a function that raises
        if the server stops. `shards_in_use` returns the number of run shards in the slot table. `replicas` are the
        stores of this server.
        """
        self._directory = directory
        self._engine = engine
        self._stores = stores
        self._shards_in_use = shards_in_use
        self._replicas = replicas
        self._checkpoint = directory.path / "checkpoint"
        self._upload = directory.path / "upload.unfinished"
        self._lock = threading.Lock()  # held while a backup or a copy for the archive is written
        self._request_lock = threading.Lock()  # held by a backup, also while it waits for `_lock`
        self._stopping = threading.Event()
        self._uploads_end = math.inf
        for leftover in (self._checkpoint, self._upload):
            if leftover.exists():
                shutil.rmtree(leftover)

    def create(self, target: CopyTarget, stores: StoresForBackup | None = None) -> int:
        """Writes a backup to a new directory or uploads it; returns its bytes. Raises CopyError, and leaves no files
        then. An archive passes `stores` to choose which stores are copied; it has the later log entries itself."""
        is_moved = _is_staged(target)
        return self._create(
            target, lambda it: self._write(it, stores, is_moved=is_moved), is_for_archive=stores is not None
        )

    def create_piece(
        self,
        target: CopyTarget,
        stores: ShardStores,
        shards: Collection[int],
        await_end: Callable[[], None],
        check_cancelled: Callable[[], None],
    ) -> int:
        """Like `create`, but writes only some shards: this server's piece of a backup of the whole cluster.

        `await_end` is called after the checkpoints, and the log is copied when it returns. The piece keeps the identity
        of the cluster, so that it can be replayed together with the pieces of other servers.
        """

        def write(unfinished: Path) -> None:
            with ExitStack() as stack:
                stack.callback(shutil.rmtree, self._checkpoint, ignore_errors=True)
                with stores.keep_shards():
                    checkpoint = self._checkpoint_piece(stores, shards, await_end, unfinished)
                _transfer(checkpoint, unfinished, check_cancelled, is_moved=_is_staged(target))

        return self._create(target, write, is_for_archive=False)

    def require_outside(self, target: Path) -> None:
        """Raises CopyError for a place in the data directory."""
        if target.resolve().is_relative_to(self._directory.path.resolve()):
            raise CopyError(f"{target} is inside the data directory and would be lost with it: choose another place.")

    def _create(self, target: CopyTarget, write: Callable[[Path], None], *, is_for_archive: bool) -> int:
        if isinstance(target, Path):
            self.require_outside(target)
        place = target if isinstance(target, Path) else "a bucket"
        with self._turn(is_for_archive=is_for_archive):
            try:
                with self._directory_for(target) as unfinished:
                    write(unfinished)
                    wrap_data_keys(unfinished)
                    self.check(unfinished)
                    size = size_of(unfinished)
            except (OSError, CopyError) as error:
                failure = error if isinstance(error, CopyError) else CopyError(_describe_error(error))
                logger.warning("the backup to %s failed: %s", place, failure)
                if isinstance(error, DamagedCopy | DataDamaged):
                    self._verify_replicas()
                raise failure from error
        logger.info("saved a backup of %.1f MiB in %s", size / (1 << 20), place)
        return size

    def _verify_replicas(self) -> None:
        """Has the stores record the damage that their copy has shown, so that the server reports it and heals."""
        for store in self._replicas:
            for table in store.tables():
                if store.damage is not None or self._stopping.is_set():
                    break
                try:
                    store.verify_checkpoint_file(table)
                except OSError as error:
                    if table.exists():
                        logger.error("%s", error)

    def upload(self, address: str, kept_until_ms: int) -> bucket_copy.UploadedBackup:
        """Writes a backup to a bucket. Raises CopyError."""
        repository = Repository(Bucket(address, self.check_upload_cancelled))
        # The listing fails before the long check if the bucket cannot be used.
        repository.names()
        original, created_ms = self._directory.path, self._engine.wall_ms()
        # `create` returns only the size, so the function that uploads leaves its own result in this list.
        results = []
        self.create(lambda it: results.append(bucket_copy.upload(it, original, repository, created_ms, kept_until_ms)))
        return results[0]

    def stop(self) -> None:
        """Cancels a backup in progress."""
        self._uploads_end = min(self._uploads_end, time.monotonic() + UPLOAD_GRACE_SECONDS)
        self._stopping.set()

    def check_upload_cancelled(self) -> None:
        """Raises CopyError if the server has been stopping for some seconds."""
        if time.monotonic() > self._uploads_end:
            self.check_cancelled()

    @contextmanager
    def between_copies(self) -> Iterator[bool]:
        """Yields whether no copy is being made. In that case, none begins during the block."""
        is_idle = self._lock.acquire(blocking=False)
        try:
            yield is_idle
        finally:
            if is_idle:
                self._lock.release()

    @contextmanager
    def _directory_for(self, target: CopyTarget) -> Iterator[Path]:
        """Yields a directory whose content reaches the target after the block."""
        with ExitStack() as stack:
            if not isinstance(target, Path):
                yield stack.enter_context(self._staged(target))
                return
            unfinished = stack.enter_context(staging_directory(target))
            if _is_staged(target):
                yield stack.enter_context(self._staged(lambda it: copy_encrypted(it, unfinished, self.check_cancelled)))
            else:
                yield unfinished

    @contextmanager
    def _staged(self, upload: Callable[[Path], None]) -> Iterator[Path]:
        """Yields a directory that is uploaded after the block. It is in the data directory, so that its tables can be
        hard links, which need no space."""
        try:
            self._upload.mkdir(mode=0o700)
            yield self._upload
            upload(self._upload)
        finally:
            shutil.rmtree(self._upload, ignore_errors=True)

    @contextmanager
    def _turn(self, *, is_for_archive: bool) -> Iterator[None]:
        """Excludes other copies during the block. A backup and a copy for the archive wait for each other, and a
        second backup is refused. Raises CopyError."""
        with ExitStack() as stack:
            if not is_for_archive:
                if not self._request_lock.acquire(blocking=False):
                    raise CopyError("The server is already making a backup: wait until it is finished.")
                stack.callback(self._request_lock.release)
            while not self._lock.acquire(timeout=POLL_SECONDS):
                self.check_cancelled()
            stack.callback(self._lock.release)
            yield

    def _write(self, target: Path, own_stores: StoresForBackup | None, *, is_moved: bool) -> None:
        """Fills `target` with the stores and the log. Only a copy for the archive has `own_stores`."""
        try:
            with (own_stores or self._stores)(self.check_cancelled) as stores:
                if own_stores is None and (self._has_peers() or self._shards_in_use() < len(stores) - 1):
                    checkpoint = self._checkpoint_shards_in_use(stores, target)
                else:
                    checkpoint = DataDir(self._checkpoint, len(stores) - 1)
                    self._wait_for_commits()
                    checkpoint_stores(self._engine, stores, checkpoint, log_target=target)
            _transfer(checkpoint, target, self.check_cancelled, is_moved=is_moved)
        finally:
            shutil.rmtree(self._checkpoint, ignore_errors=True)

    def _checkpoint_piece(
        self, stores: ShardStores, shards: Collection[int], await_end: Callable[[], None], target: Path
    ) -> DataDir:
        """Makes the checkpoints, and writes their log and an identity to `target`."""
        checkpoint = DataDir(self._checkpoint, stores.directory.run_shards)
        chosen = {shard: stores.get(shard) for shard in shards}
        log = self._engine.pin_log()
        try:
            in_order = [chosen.get(shard) for shard in (*range(checkpoint.run_shards), METADATA_SHARD)]
            checkpoint_stores(self._engine, in_order, checkpoint, log_target=None)
            await_end()
            with open_stores(checkpoint) as checkpoints:
                log.copy(checkpoints, str(target), for_member=True)
        finally:
            log.release()
        if moved := [shard for shard, store in chosen.items() if store is None or stores.get(shard) is not store]:
            raise CopyError(f"Shard {moved[0]} has moved to another server during the backup: {REPEAT}")
        own = stored_identity(str(self._directory.path))
        assert own is not None, "the engine has made one"
        write_member_identity(
            str(target), cluster=own.cluster, copy_of=own.copy_of, server=own.server, run_shards=checkpoint.run_shards
        )
        # The file is renamed so that no server can be started on the piece.
        (target / "IDENTITY").rename(target / "BACKUP")
        return checkpoint

    def _checkpoint_shards_in_use(self, stores: Sequence[Store | None], target: Path) -> DataDir:
        """Leaves out the shards that a split has added but not put to use: they have neither runs nor definitions, and
        a restored server adds them again. Begins again if the split puts them to use meanwhile."""
        while True:
            self.check_cancelled()
            run_shards = self._shards_in_use()
            checkpoint = DataDir(self._checkpoint, run_shards)
            self._checkpoint_and_replay([*stores[:-1][:run_shards], stores[-1]], checkpoint, target)
            self._wait_for_commits()
            if self._shards_in_use() == run_shards:
                return checkpoint
            for path in (self._checkpoint, *target.iterdir()):
                shutil.rmtree(path) if path.is_dir() else path.unlink()

    def _checkpoint_and_replay(self, stores: Sequence[Store | None], checkpoint: DataDir, target: Path) -> None:
        """Makes checkpoints whose shards fit each other, and writes the identity and an empty log to `target`."""
        with ExitStack() as stack:
            log = self._engine.pin_log()
            stack.callback(log.release)
            checkpoint_stores(self._engine, stores, checkpoint, log_target=None)
            # A shard may have received a message that this server's replica of the sender has not sent yet. After the
            # first wait, this server has the sending entry of every message in the checkpoints. After the second wait,
            # it has the sending entry of every message that was received up to `indexes`.
            self._wait_for_commits()
            indexes = {group.shard: group.applied_index for group in self._groups()}
            self._wait_for_commits()
            memory = StoreMemory.share(REPLAY_BYTES, len(stores))
            checkpoints = []
            for path in checkpoint.stores:
                checkpoints.append(Store(path, memory))
                stack.callback(checkpoints[-1].close)
            log.replay(checkpoints, str(target), indexes)

    def _groups(self) -> list[GroupStatus]:
        return self._engine.group_statuses()

    def _has_peers(self) -> bool:
        return any(len(group.members) != 1 for group in self._groups())

    def _wait_for_commits(self) -> None:
        """Waits until this server has every entry that the cluster has acknowledged."""
        if not self._has_peers():
            return
        try:
            for group in self._groups():
                if group.is_stored and group.shard != METADATA_SHARD:
                    self._engine.flush(group.shard)  # used as a barrier: it waits until the replica is up to date
            self._engine.meta_get(b"")  # any read of the metadata waits until this replica is up to date
        except RpcError as error:
            raise CopyError(f"The server cannot find out whether it has all data: {error.message}") from error

    def check_cancelled(self) -> None:
        """Raises CopyError if the server stops."""
        if self._stopping.is_set():
            raise CopyError("The server is shutting down.")

    def check(self, copy: Path) -> None:
        """Checks a copy for damage. The check runs in another process, because it needs memory and the GIL."""
        command = [sys.executable, "-m", "littlehorse._server.storage.doctor_command", str(copy)]
        # The keys go through a pipe, which other processes cannot read.
        keys = as_text(keyring.keys()) or None
        environment = os.environ | {FILE_VARIABLE: "/dev/stdin" if keys else "", COMMAND_VARIABLE: ""}
        with subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, env=environment
        ) as doctor:
            os.setpriority(os.PRIO_PROCESS, doctor.pid, os.getpriority(os.PRIO_PROCESS, 0) + NICENESS)
            try:
                while True:
                    try:
                        output, _ = doctor.communicate(keys, timeout=POLL_SECONDS)
                        break
                    except subprocess.TimeoutExpired:
                        keys = None
                        self.check_cancelled()
            finally:
                doctor.kill()
        if doctor.returncode != 0:
            found = [line.removeprefix(PROBLEM).strip() for line in output.splitlines() if line.startswith(PROBLEM)]
            raise_if_damaged(
                found or output.splitlines()[-1:] or [f"the check ended with exit code {doctor.returncode}"]
            )


def _is_staged(target: CopyTarget) -> bool:
    """Returns whether a copy is prepared and checked in the data directory, and then encrypted or uploaded."""
    return not isinstance(target, Path) or keyring.current_id() is not None


def _transfer(checkpoint: DataDir, target: Path, check_cancelled: Callable[[], None], *, is_moved: bool) -> None:
    copy = DataDir(target, checkpoint.run_shards)
    if is_moved:
        bucket_copy.move_stores(checkpoint, copy)
    else:
        copy_stores(checkpoint, copy, check_cancelled)


def _describe_error(error: OSError) -> str:
    """Describes an error for operators, which may not expect that the server itself writes the backup."""
    if error.errno not in (errno.EACCES, errno.EPERM, errno.EROFS):
        return describe_error(error)
    return (
        f"{describe_error(error)} The server writes the backup, as user {os.geteuid()}. A service may need access to "
        "the directory, through ReadWritePaths= of systemd or a volume of the container."
    )
