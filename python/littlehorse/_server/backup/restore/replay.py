"""Fetches the stores of a backup or an archive, and applies its logs to them."""

from __future__ import annotations

import contextlib
import shutil
from collections.abc import Iterator, Mapping
from datetime import datetime
from pathlib import Path

from littlehorse._process.loggers import logger_of
from littlehorse._server import engine, ports
from littlehorse._server.backup.restore.sources import LogRange, Origin, Source
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.engine_values import ArchivedLog
from littlehorse._server.internal.record_pb2 import SlotTable
from littlehorse._server.storage.data_copy import require_space
from littlehorse._server.storage.stored_state import load_applied, write_applied
from littlehorse.shard.store import ERASED_MARKER, Store, StoreMemory

logger = logger_of(__name__)

# Memory for the stores while the log is applied to them.
STORES_BYTES = 256 << 20


class Replay:
    """Restores shards of one origin. Methods raise OSError and CopyError."""

    def __init__(self, origin: Origin, scratch: Path) -> None:
        """`scratch` is a directory for downloaded logs, which the caller deletes."""
        self.origin = origin
        self.scratch = scratch
        self._logs: dict[Source, LogRange] = {}
        self._reported: set[str] = set()

    @contextlib.contextmanager
    def fetched(self, targets: Mapping[int, Path]) -> Iterator[dict[int, Store]]:
        """Writes the stores of some shards to new directories, and yields them open."""
        sources = self.origin.sources
        require_space(self.scratch, sum(sources[shard].size(shard) for shard in targets))
        memory = StoreMemory.share(STORES_BYTES, len(targets))
        with contextlib.ExitStack() as stack:
            stores = {}
            for shard, path in targets.items():
                sources[shard].fetch(shard, path)
                # The log may have erasures, which a replay does not count: the server compacts the store once.
                (path / ERASED_MARKER).touch()
                stores[shard] = Store(path, memory)
                stack.callback(stores[shard].close)
                keep_slots(stores[shard], sources[shard].run_shards, self.origin.run_shards)
            yield stores

    def apply(self, stores: Mapping[int, ports.Store], until_ms: int, target: Path | None = None) -> None:
        """Brings stores to a moment, and further where one of them depends on another.

        `target` gets a new identity and a log that continues the stores.
        """
        origin, logs = self.origin, []
        for source in dict.fromkeys(origin.sources[shard] for shard in stores):
            if source not in self._logs:
                self._logs[source] = source.log(self.scratch / f"log-{len(self._logs)}")
            log = self._logs[source]
            own = [stores.get(shard) if origin.sources.get(shard) is source else None for shard in origin.shards]
            logs.append(ArchivedLog(str(log.directory), log.first, log.last, log.end, own))
        unused = self.scratch / "unused"
        unused.mkdir()
        try:
            set_backs = engine.restore_until(logs, str(target or unused), cluster=origin.cluster, until_ms=until_ms)
        finally:
            shutil.rmtree(unused)
        for text in (_describe_set_back(*it) for it in set_backs if until_ms == origin.until_ms):
            if text not in self._reported:
                self._reported.add(text)
                # `lh` shows no lower level.
                logger.error("%s", text)


def _describe_set_back(shard: int, from_ms: int, to_ms: int, is_passed: bool) -> str:
    before, after = (
        datetime.fromtimestamp(it / 1000).astimezone().isoformat(" ", "seconds") for it in (from_ms, to_ms)
    )
    name = "metadata" if shard == METADATA_SHARD else shard
    effect = (
        "The restored state includes the entries before that step, although they have later times than the moment. "
        f"If the clock was wrong after the step instead, it is too new: choose a moment before {after}."
        if is_passed
        else "The restored state lacks entries from before that step. If the clock was already ahead at the moment, "
        "it is too old: check it, or choose a moment after the clock was corrected."
    )
    return f"The times in the log of shard {name} go back from {before} to {after}, so a clock was wrong. {effect}"


def keep_slots(store: Store, copied_shards: int, run_shards: int) -> None:
    """Prepares a store for a directory with another number of run shards: without a slot table, it would address
    its trees by that number."""
    applied = load_applied(store)
    if copied_shards != run_shards and not applied.HasField("slot_table"):
        applied.slot_table.CopyFrom(SlotTable(shards=copied_shards))
        applied.machine_version = max(applied.machine_version, engine.machine_version())
        write_applied(store, applied)
