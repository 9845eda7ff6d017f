"""Keeps the files of this server under the first of its keys.

A server with a key encrypts all that it writes. What it wrote earlier is converted here, in steps that a restart
simply repeats:

```text
the log:       its segments expire, as after an erasure
each store:    its values are written again ──► masked values leave the indexes ──► its tables are compacted
a rotation:    the data keys are wrapped again, and the log's segments expire
```
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager

from littlehorse._connection.admin.admin_pb2 import EncryptionStatus
from littlehorse._process.loggers import logger_of
from littlehorse._server.encryption.masked_values import MaskedValues
from littlehorse._server.engine import Engine
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.monitoring.metric_samples import MetricSamples
from littlehorse._server.storage import damage, log_key
from littlehorse._server.storage.key_source import KeySource, UnusableKey
from littlehorse._server.storage.shard_stores import ShardStores
from littlehorse.shard import keyring
from littlehorse.shard.store import Store

logger = logger_of(__name__)

# Interval at which the job looks for work, and reads a key file again.
CHECK_SECONDS = 1.0
# Interval at which a command runs again. Key services charge for each call, and log it.
COMMAND_SECONDS = 60.0
# Time for which one step waits for the old log segments to go. They go only once the archive has them.
LOG_TIMEOUT_MS = 20_000
# Pause while RocksDB accepts no writes, or the indexes are not ready.
WAIT_SECONDS = 0.2


class EncryptionJob:
    """The encryption of one server that has a key. `step` is called by a thread of its own."""

    def __init__(
        self,
        source: KeySource,
        stores: ShardStores,
        engine: Engine,
        masked_values: MaskedValues,
        between_copies: Callable[[], AbstractContextManager[bool]],
    ) -> None:
        """`between_copies` yields whether no backup is being made, and then lets none begin during its block."""
        self._source = source
        self._stores = stores
        self._data_dir = stores.directory.path
        self._engine = engine
        self._masked_values = masked_values
        self._between_copies = between_copies
        self._read_at = time.monotonic()
        self._source_problem = ""
        self._obstacle = ""
        self._awaited_segment = ""
        # The store that is being converted, and the remaining steps.
        self._conversion: tuple[Store, Iterator[float]] | None = None

    def status(self) -> EncryptionStatus:
        """Returns how far the files of this server are."""
        keys = [store.data_key for store in self._stores if store.data_key is not None]
        of_log = log_key.read(self._data_dir)
        aside = self._data_dir / damage.SET_ASIDE
        # The former data of a server that has replaced itself are never converted.
        has_former_data = aside.exists() and log_key.read(aside) is None
        former = f"{aside} has readable data: delete it" if has_former_data else ""
        return EncryptionStatus(
            key=keyring.current_id(),
            has_readable_data=of_log is None or has_former_data or not all(key.is_complete for key in keys),
            needs_previous_key=of_log not in (None, keyring.current_id()) or any(it.needs_previous_key for it in keys),
            problem=self._source_problem or self._obstacle or self._masked_values.obstacle or former,
        )

    def problems(self) -> list[str]:
        """Returns what needs attention."""
        return [problem for problem in (self._source_problem, self._obstacle) if problem]

    def step(self) -> float:
        """Does the next piece of work, and returns the seconds to pause. Raises RpcError and OSError."""
        self._read_keys_again()
        self._obstacle = ""
        for _, store in self._stores.each_in_use():
            if store.data_key is not None and store.data_key.needs_previous_key:
                store.data_key.wrap(store.path)
        key_id = keyring.current_id()
        assert key_id is not None, "the server has started with a key"
        is_log_due = log_key.read(self._data_dir) != key_id
        if not is_log_due and not any(map(_is_due, self._stores)):
            return CHECK_SECONDS
        if MetricSamples(self._engine.metrics()).total("lh_disk_space") > 0:
            self._obstacle = "the disk has too little space to encrypt the existing data"
            return CHECK_SECONDS
        if is_log_due:
            return self._convert_log(key_id)
        return self._convert_part()

    def _read_keys_again(self) -> None:
        if self._source.command and time.monotonic() - self._read_at < COMMAND_SECONDS:
            return
        self._read_at = time.monotonic()
        current, problem = keyring.current_id(), ""
        try:
            keys = self._source.read()
        except UnusableKey as error:
            problem = f"{error}. The server keeps its key, but could not start again"
        else:
            ids = list(map(keyring.id_of, keys))
            if ids[0] == current:
                keyring.use(keys)
            elif current in ids:
                self._rotate(keys)
            else:
                # A file that was overwritten by mistake must not become the key, and old backups need the former one.
                problem = f"{self._source} lacks key {current}, which the data needs: add it again as a further line"
        if problem and problem != self._source_problem:
            logger.warning("%s", problem)
        self._source_problem = problem

    def _rotate(self, keys: list[bytes]) -> None:
        # A backup that spanned the change would need both keys.
        with self._between_copies() as is_idle:
            if not is_idle:
                self._read_at = -math.inf
                return
            keyring.use(keys)
        logger.info("the server now encrypts with key %s", keyring.current_id())

    def _convert_log(self, key_id: str) -> float:
        segments = sorted(path.name for path in (self._data_dir / "log").glob("log-*.seg"))
        # Each attempt adds segments, which would fill the disk while an archive that fails keeps them all.
        if self._awaited_segment in segments:
            return CHECK_SECONDS
        try:
            self._engine.expire_log(LOG_TIMEOUT_MS)
        except RpcError as error:
            if error.code != Code.DEADLINE_EXCEEDED:
                raise
            self._awaited_segment = segments[0]
        else:
            log_key.write(self._data_dir, key_id)
        return 0.0

    def _convert_part(self) -> float:
        # The store is looked up in each step, because replicas come and go.
        for shard, store in self._stores.each_in_use():
            if _is_due(store):
                steps = self._conversion[1] if self._conversion and self._conversion[0] is store else None
                steps, self._conversion = steps or self._convert(shard, store), None
                # After an error, the store begins again.
                pause = next(steps, 0.0)
                self._conversion = store, steps
                return pause
        return 0.0

    def _convert(self, shard: int, store: Store) -> Iterator[float]:
        """Converts a store, and yields the seconds to pause between the steps."""
        position: bytes | None = b""
        while position is not None:
            try:
                position = store.encrypt_values(position)
            except BlockingIOError:
                yield WAIT_SECONDS
            yield 0.0
        while not self._masked_values.is_complete():
            yield 0.0 if self._masked_values.step() else WAIT_SECONDS
        if shard != METADATA_SHARD:
            self._engine.flush(shard)
        store.persist()
        position = b""
        while (position := store.remove_deleted(position)) is not None:
            yield 0.0
        store.finish_encryption()


def _is_due(store: Store) -> bool:
    return store.data_key is not None and not store.data_key.is_complete
