"""Backs up a cluster in which the called server lacks some shards: each shard is written by a server that stores it.

```text
all:          pin the log, checkpoint the stores ──┐      ┌─► wait for the commits, copy the log, check, upload ──┐
this server:                    a moment after all of them                                       write the index ◄┘
```

What one server writes is its piece of the backup, and the index lists all pieces and the chosen moment.

A restore applies the logs up to that moment, and further where one shard depends on another, as for an archive.

The called server first asks all servers which shards they can write (`_choose_writers`). If some shard has no writer,
it makes the whole backup itself with `BackupRunner`. Otherwise `_collect` talks to `_write_piece` on each writer:

1. It sends the target and the writer's shards. The writer makes its checkpoints, and answers with its time.
2. It sends the chosen moment. The writer waits until that has passed, writes its piece, and answers with a description.
3. For a bucket, `_upload` sends "complete" after it has written the index. The writer then deletes its expired pieces.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import secrets
import time
from collections.abc import Callable, Collection, Mapping
from dataclasses import asdict
from pathlib import Path
from typing import Any

from littlehorse._process.loggers import logger_of
from littlehorse._server.backup import bucket_copy
from littlehorse._server.backup.backup_runner import REPEAT, BackupRunner
from littlehorse._server.backup.bucket import SCHEME, Bucket
from littlehorse._server.backup.conversations import POLL_SECONDS, Ask, Caller, Conversations
from littlehorse._server.backup.log_archiver import CLOCK_MARGIN_MS
from littlehorse._server.backup.repository import BackupManifest, Repository
from littlehorse._server.backup.restore.sources import log_extent
from littlehorse._server.cluster.local_member import Membership
from littlehorse._server.engine import Engine
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.errors import CopyError
from littlehorse._server.storage import backup_pieces
from littlehorse._server.storage.backup_pieces import Piece, PieceIndex
from littlehorse._server.storage.data_copy import as_copy_errors, size_of, staging_directory
from littlehorse._server.storage.shard_stores import ShardStores
from littlehorse.shard.scratch import scratch_directory

logger = logger_of(__name__)

SHARDS, PIECE = "shards-for-backup", "backup-piece"
"""Names of the procedures."""
ATTEMPTS = 5
"""How often a backup begins if moves or splits overtake it."""


class ShardBackups:
    """Makes the backups that clients request: by shard if that is necessary and possible, else on this server."""

    def __init__(
        self, stores: ShardStores, engine: Engine, cluster: Membership, runner: BackupRunner, calls: Conversations
    ) -> None:
        self._stores = stores
        self._engine = engine
        self._cluster = cluster
        self._runner = runner
        self._calls = calls
        calls.offer(SHARDS, self._offer_shards)
        calls.offer(PIECE, self._write_piece)

    def create(self, target: Path) -> int:
        """Writes a backup to a new directory; returns its bytes. Raises CopyError, and leaves no files then."""
        return _repeated(lambda: self._try_create(target))

    def upload(self, address: str, kept_until_ms: int) -> bucket_copy.UploadedBackup:
        """Writes a backup to a bucket. Raises CopyError."""
        return _repeated(lambda: self._try_upload(address, kept_until_ms))

    def _try_create(self, target: Path) -> int:
        if not self._has_all_shards():
            self._runner.require_outside(target)
            with contextlib.suppress(_NoWriter), as_copy_errors(), staging_directory(target) as unfinished:
                probe = unfinished / secrets.token_hex(16)
                probe.touch()
                writers = self._choose_writers(probe)
                probe.unlink()
                with self._calls.open(PIECE) as ask:
                    backup_pieces.write(unfinished, self._collect(ask, writers, {"target": str(unfinished)}))
                return size_of(unfinished)
        return self._runner.create(target)

    def _try_upload(self, address: str, kept_until_ms: int) -> bucket_copy.UploadedBackup:
        if not self._has_all_shards():
            with contextlib.suppress(_NoWriter), as_copy_errors():
                return self._upload(address, kept_until_ms, self._choose_writers(None))
        return self._runner.upload(address, kept_until_ms)

    def _upload(self, address: str, kept_until_ms: int, writers: dict[int, list[int]]) -> bucket_copy.UploadedBackup:
        repository = Repository(Bucket(address, self._runner.check_upload_cancelled))
        repository.names()  # fails before the long copy if the bucket cannot be used
        created_ms, data_dir = self._engine.wall_ms(), self._stores.directory.path
        target = f"{repository.address}/{backup_pieces.BUCKET_FOLDER}"
        index = None
        try:
            with self._calls.open(PIECE) as ask, scratch_directory("backup", beside=data_dir / "shards") as folder:
                index = self._collect(ask, writers, {"target": target, "times": [created_ms, kept_until_ms]})
                backup_pieces.write(Path(folder), index)
                backup = bucket_copy.upload(Path(folder), data_dir, repository, created_ms, kept_until_ms)
                try:
                    ask(dict.fromkeys(writers, "complete"))
                except CopyError as error:
                    logger.warning("the backup is complete, but expired pieces may remain: %s", error)
        finally:
            # Once the index may have been written, its pieces must stay.
            if index is None:
                self._delete_pieces(target, writers, created_ms)
        return bucket_copy.UploadedBackup(backup.address, sum(piece.size for piece in index.pieces), backup.deleted)

    def _delete_pieces(self, target: str, servers: Collection[int], created_ms: int) -> None:
        """Deletes the manifests of a failed backup's pieces. Their chunks serve the next backup."""
        try:
            bucket = Bucket(target, self._runner.check_upload_cancelled)
            for server in servers:
                piece = BackupManifest(f"{self._cluster.this.cluster.hex()}-{server}", created_ms, 0, [], {}, {})
                bucket.delete(f"backups/{piece.name}")
        except CopyError as error:
            logger.warning("pieces of the failed backup may remain: %s", error)

    def _has_all_shards(self) -> bool:
        return None not in self._stores.in_order()[:-1][: self._cluster.slot_table().shards]

    def _choose_writers(self, probe: Path | None) -> dict[int, list[int]]:
        """Returns the shards that each server writes. Raises _NoWriter.

        `probe` is a file in the target directory, by which a server finds out whether it shares that directory. It is
        None for a bucket.
        """
        this, run_shards = self._cluster.this.number, self._cluster.slot_table().shards
        servers = filter(self._calls.is_available, self._cluster.responding_servers() | {this})
        with self._calls.open(SHARDS) as ask:
            offers = ask(dict.fromkeys(servers, probe and str(probe)))
        writers = choose_writers(offers, run_shards)
        if writers is None:
            logger.warning(
                "this server gets a replica of every shard for the backup, because the servers that store some of them "
                "do not answer or do not share the directory"
            )
            raise _NoWriter
        writers.setdefault(this, []).append(METADATA_SHARD)
        return writers

    def _collect(self, ask: Ask, writers: Mapping[int, list[int]], request: dict[str, Any]) -> PieceIndex:
        """Has the servers write their pieces."""
        clocks = ask({server: request | {"shards": shards} for server, shards in writers.items()})
        until_ms = max(clocks.values()) + CLOCK_MARGIN_MS
        answers = ask(dict.fromkeys(writers, until_ms)).values()
        run_shards = sum(map(len, writers.values())) - 1  # without the metadata
        if any(answer["in_use"] > run_shards for answer in answers):
            raise CopyError(f"The cluster gained a shard during the backup: {REPEAT}")
        pieces = [Piece(**answer["piece"]) for answer in answers]
        return PieceIndex(self._cluster.this.cluster.hex(), run_shards, until_ms, pieces)

    def _offer_shards(self, probe: str | None, _caller: Caller) -> list[int]:
        """Returns the shards that this server can write, to the directory that has the file `probe`."""
        if probe is not None and not os.access(probe, os.W_OK):
            return []
        this = self._cluster.this.number
        return [it.shard for it in self._cluster.groups() if this in it.voters and it.leader and not it.needs_data_copy]

    def _write_piece(self, request: dict[str, Any], caller: Caller) -> dict[str, Any] | None:
        """Answers with the time after its checkpoints, then with its piece. In a bucket, it waits for the end of the
        backup, and deletes its expired pieces."""
        this, shards, target = self._cluster.this, request["shards"], request["target"]
        in_use = 0

        def await_end() -> None:
            nonlocal in_use
            until_ms = caller.exchange(self._engine.wall_ms())
            while self._engine.wall_ms() < until_ms + CLOCK_MARGIN_MS:
                caller.check()
                time.sleep(POLL_SECONDS)
            for shard in shards:
                # Both calls serve as barriers: they wait until this replica has all acknowledged entries.
                self._engine.flush(shard) if shard != METADATA_SHARD else self._engine.meta_get(b"")
            in_use = self._cluster.slot_table().shards

        def describe(name: str, directory: Path) -> dict[str, Any]:
            piece = Piece(name, shards, list(log_extent(directory / "log")), size_of(directory))
            return {"piece": asdict(piece), "in_use": in_use}

        if not target.startswith(SCHEME):
            directory = Path(target, f"server-{this.number}")
            self._runner.create_piece(directory, self._stores, shards, await_end, caller.check)
            return describe(directory.name, directory)
        repository = Repository(Bucket(target, self._cancellation(caller)))

        def upload(directory: Path) -> None:
            manifest = repository.save(directory, f"{this.cluster.hex()}-{this.number}", *request["times"])
            caller.exchange(describe(manifest.name, directory))
            repository.delete_expired(manifest)

        self._runner.create_piece(upload, self._stores, shards, await_end, caller.check)
        return None

    def _cancellation(self, caller: Caller) -> Callable[[], None]:
        def check() -> None:
            caller.check()
            self._runner.check_upload_cancelled()

        return check


def _repeated[T](back_up: Callable[[], T]) -> T:
    for _ in range(ATTEMPTS - 1):
        try:
            return back_up()
        except CopyError as error:
            if not str(error).endswith(REPEAT):
                raise
            logger.info("the backup begins again: %s", str(error).removesuffix(f": {REPEAT}"))
    return back_up()


class _NoWriter(Exception):
    """No server can write one of the shards."""


def choose_writers(offers: Mapping[int, Collection[int]], run_shards: int) -> dict[int, list[int]] | None:
    """Returns the run shards of each server; None if no server offers some shard.

    A shard keeps its writer as long as that server offers it, so that backups in a bucket share their chunks.
    """
    writers: dict[int, list[int]] = {}
    for shard in range(run_shards):
        ranks = {hashlib.sha256(f"{shard}/{it}".encode()).digest(): it for it in offers if shard in offers[it]}
        if not ranks:
            return None
        writers.setdefault(ranks[min(ranks)], []).append(shard)
    return writers
