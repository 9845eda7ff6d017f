"""Fills a store with copies of recorded orders, and prints the bytes that it compacts per order: `store DATA FOLDER`.

A real server needs up to an hour for a million orders. So this store has a sixteenth of the orders, and also a
sixteenth of the memory, levels and tables of a default server, which gives it the same shape.
"""

import itertools
import re
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

from rocksdict import Cache

from bench.cost.probes.process import override, run_and_exit
from littlehorse._server.monitoring.memory import split
from littlehorse.client import keys
from littlehorse.shard import store_options
from littlehorse.shard.store import Store, StoreMemory

SCALE = 16
ORDERS = 1_000_000 // SCALE
ORDERS_PER_WRITE = 10
SERVER_MEMORY_BYTES = 1 << 30
SERVER_STORES = 2
"""One shard and the metadata."""
POLL_SECONDS = 0.005
BACKGROUND_WORK = ("num-immutable-mem-table", "compaction-pending", "num-running-compactions")

# rust/lh_machine/src/key.rs defines the layout of keys.
RUN_ID = re.compile(rb"[0-9a-f]{32}")
RUN_TABLE = b"T"
INDEX_TABLE = b"I"
TIME_BYTES = 8
"""In the key of an index entry, the time precedes the run's id."""

Entries = list[tuple[bytes, bytes]]
new_run_id = getattr(keys, "new_run_id", keys.new_id)  # 0.3.0 has only `new_id`


def _recorded_orders(data: Path) -> dict[bytes, Entries]:
    """Returns the record and the index entries of each run, by its id."""
    with closing(Store(data / "shards" / "0", StoreMemory.share(0, 1), read_only=True)) as store:
        entries = list(store.entries(b"", b"\xff"))
    ids = [RUN_ID.findall(key)[0] for key, _ in entries if key.startswith(RUN_TABLE)]
    return {run_id: [(key, value) for key, value in entries if run_id in key] for run_id in ids}


def _copies(orders: dict[bytes, Entries]) -> Iterator[Entries]:
    """Yields the orders again and again, with new ids from the client. Each repetition is a minute later."""
    for minute in itertools.count():
        for old_id, entries in orders.items():
            new_id = new_run_id(None).encode()
            yield [(_copy_key(key, old_id, new_id, minute), value.replace(old_id, new_id)) for key, value in entries]


def _copy_key(key: bytes, old_id: bytes, new_id: bytes, minutes_later: int) -> bytes:
    prefix, _, suffix = key.partition(old_id)
    if key.startswith(INDEX_TABLE):
        milliseconds = int.from_bytes(prefix[-TIME_BYTES:]) + minutes_later * 60_000
        prefix = prefix[:-TIME_BYTES] + milliseconds.to_bytes(TIME_BYTES)
    return prefix + new_id + suffix


def _open_scaled_store(folder: Path) -> Store:
    store_options.FIRST_LEVEL_BYTES //= SCALE
    store_options.TABLE_BYTES //= SCALE
    override(store_options, "TEXT_LOG_BYTES", 0)  # keeps the reports of all compactions in one file
    memory_bytes = split(SERVER_MEMORY_BYTES).stores
    buffer_bytes = StoreMemory.buffer_bytes(memory_bytes, SERVER_STORES)
    return Store(folder, StoreMemory(Cache(memory_bytes // 2 // SCALE), buffer_bytes // SCALE))


def main(data: str, folder: str) -> None:
    """Waits for RocksDB after each write, so that its compactions do not depend on the speed of the machine."""
    copies = _copies(_recorded_orders(Path(data)))
    with closing(_open_scaled_store(Path(folder))) as store:
        for _ in range(ORDERS // ORDERS_PER_WRITE):
            batch = store.new_batch()
            for entries in itertools.islice(copies, ORDERS_PER_WRITE):
                for key, value in entries:
                    batch.put(key, value)
            store.write(batch)
            while any(store._numbers(*BACKGROUND_WORK)):
                if any(store._numbers("background-errors")):
                    raise OSError(f"RocksDB has failed: see {folder}/LOG")
                time.sleep(POLL_SECONDS)
    outputs = re.findall(rb'"compaction_finished".*"total_output_size": (\d+)', Path(folder, "LOG").read_bytes())
    print(sum(map(int, outputs)) / ORDERS, flush=True)


if __name__ == "__main__":
    run_and_exit(main)
