"""Reads what a server and its clients have used so far (Linux only)."""

import contextlib
import os
import re
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from bench.contract import TIMEOUT_S
from bench.process import family_cpu_seconds, wait_until_idle, written_bytes
from bench.server import BenchError, Server


class Costs(NamedTuple):
    """What some work has cost. A cost that was not measured is 0."""

    bytes: float = 0
    """What the server has written to its log and its connections."""
    syncs: float = 0
    cpu_us: float = 0
    """Processor time of the client, the worker and the server."""
    instructions: float = 0
    """Those of the worker, the server and `lh deploy`."""

    def per(self, units: float) -> "Costs":
        """Returns the costs of one unit."""
        return Costs(*(cost / units for cost in self))


def costs_of(work: Callable[[], object], server: Server, worker_ids: list[int]) -> Costs:
    """Returns the costs of some work, with the flushes that follow it. Raises BenchError."""
    before = _used(server, worker_ids)
    work()
    return Costs(*(after - earlier for after, earlier in zip(_used(server, worker_ids), before, strict=True)))


def _used(server: Server, worker_ids: list[int]) -> Costs:
    wait_until_idle(server.process_id, TIMEOUT_S, interval_s=0.7)  # a flush begins after half a second
    own = os.times()
    seconds = family_cpu_seconds([server.process_id, *worker_ids]) + sum(own[:4])
    return Costs(_written(server.process_id), _syncs(server), seconds * 1e6)


def _written(process_id: int) -> int:
    """Returns the written bytes, without those that belong to no particular work.

    These are the zeros that prepare the segments of the log, and RocksDB's tables. A table is written whenever a buffer
    is full, and would charge one size for all earlier ones. `make bench-cost` counts the bytes of tables.
    """
    total = written_bytes(process_id)
    for thread in Path(f"/proc/{process_id}/task").iterdir():
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # the thread has ended
            if (thread / "comm").read_text().startswith(("log-prepare", "rocksdb")):
                total -= int((thread / "io").read_text().partition("wchar:")[2].split()[0])
    return total


def _syncs(server: Server) -> float:
    if server.metrics_url is None:
        raise BenchError("the server has no metrics")
    with urllib.request.urlopen(server.metrics_url, timeout=TIMEOUT_S) as response:
        (count,) = re.findall(r"^lh_log_write_seconds_count\S* (\S+)", response.read().decode(), re.MULTILINE)
    return float(count)
