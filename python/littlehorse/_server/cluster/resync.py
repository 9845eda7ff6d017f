"""Replaces this server's metadata by a new copy after an absence so long that its peers have compacted what it lacks.

```text
1. fetch the store of a member                                              this server continues meanwhile
2. stop ──► fetch the changes and the log ──► carry over the own votes      some seconds
3. replace the metadata (atomic_replace.py) ──► start again
```

The server keeps its number: the copy has every entry that this server has ever acknowledged, and its votes are carried
over (decision 028). It keeps its run shards, too, whose replicas are replaced one by one while it runs.
"""

from __future__ import annotations

import shutil
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from littlehorse._connection.admin.admin_pb2 import ClusterStatusRequest, ClusterStatusResponse, CopyForMemberRequest
from littlehorse._connection.rpc_table import RPC
from littlehorse._process.loggers import logger_of
from littlehorse._server import engine
from littlehorse._server.cluster.local_member import Membership
from littlehorse._server.cluster.transfer.copy_client import CopySource, fetch
from littlehorse._server.errors import StartError
from littlehorse._server.storage import atomic_replace

logger = logger_of(__name__)

CONNECT_TIMEOUT = 5.0
"""How long a member may take to respond before the next one is tried."""
PAUSE_SECONDS = 10.0
"""Delay after the first attempt; it doubles with each further attempt."""
PAUSE_SECONDS_MAX = 600.0
BACKOFF_RESET_SECONDS = 3600.0
"""After this time without an attempt, the delay starts from its minimum again."""
CATCH_UP_TRIES = 10
"""The member may lack for a moment what this server has acknowledged last."""


class Resync:
    """State of resyncs in a process, in which several servers may run and need one, one after the other."""

    def __init__(self, data_dir: Path, configured: Sequence[str] = ()) -> None:
        """`configured` are HOST:PORT of members, from the settings."""
        self._data_dir = data_dir
        self._configured = configured
        self._source = ""
        self._server = 0
        self._thread: threading.Thread | None = None
        self._cancelled = threading.Event()
        self._last_attempt = -BACKOFF_RESET_SECONDS
        self._delay = PAUSE_SECONDS
        self.problems: list[str] = []
        """Reason of the last failure, for `littlehorse._server.monitoring.server_status`."""

    @property
    def is_due(self) -> bool:
        """Whether the server was stopped for `finish`."""
        return bool(self._source) and not self._cancelled.is_set()

    @property
    def is_cancelled(self) -> bool:
        """Whether the process ends, so that no further server starts."""
        return self._cancelled.is_set()

    def cancel(self) -> None:
        """Cancels the resync because the process ends; the next process starts from the beginning."""
        self._cancelled.set()

    def start(self, cluster: Membership, stop_server: Callable[[], None]) -> None:
        """Fetches the stores on a thread, then calls `stop_server`. Does nothing if that is in progress or has just
        failed."""
        now = time.monotonic()
        if self.is_due or self._cancelled.is_set() or (self._thread is not None and self._thread.is_alive()):
            return
        if now - self._last_attempt >= BACKOFF_RESET_SECONDS:
            self._delay = PAUSE_SECONDS
        elif now - self._last_attempt < self._delay:
            return
        else:
            self._delay = min(2 * self._delay, PAUSE_SECONDS_MAX)
        self._last_attempt = now
        self._thread = threading.Thread(target=self._prepare, args=(cluster, stop_server), name="renewal", daemon=True)
        self._thread.start()

    def _prepare(self, cluster: Membership, stop_server: Callable[[], None]) -> None:
        self._server = cluster.this.number
        errors = []
        for address in self._members(cluster):
            started_at = time.monotonic()
            try:
                fetched = self._fetch_stores(cluster, address)
            except (StartError, OSError, ValueError) as error:
                errors.append(str(error))
            else:
                took = time.monotonic() - started_at
                logger.info("copied the stores of %s: %.1f MiB in %.1f s", address, fetched / (1 << 20), took)
                self._source = address
                stop_server()
                return
        self._on_failure(" ".join(errors) or "No other server is known.")

    def _members(self, cluster: Membership) -> Iterator[str]:
        """Yields HOST:PORT of the peers, the best first: the leaders of shards whose entries this server lacks."""
        leaders = {group.leader for group in cluster.groups() if group.needs_data_copy}
        entries = sorted(cluster.known_servers().values(), key=lambda entry: entry.number not in leaders)
        known = [address for entry in entries if entry.number != self._server for address in entry.addresses]
        yield from dict.fromkeys([*known, *self._configured])

    def _fetch_stores(self, cluster: Membership, address: str) -> int:
        logger.info(
            "this server lacks entries that the others no longer keep, and is getting a new copy of the data from %s",
            address,
        )
        with CopySource(address) as member:
            if not member.wait_reachable(CONNECT_TIMEOUT):
                raise StartError(f"No server answers at {address}.")
            status: ClusterStatusResponse = member.call(RPC.ClusterStatus, ClusterStatusRequest())
            if status.cluster != cluster.this.cluster.hex() or status.server == self._server:
                raise StartError(f"{address} is not another server of this cluster.")
            if status.run_shards not in (0, len(cluster.replicas.run_stores)):
                raise StartError(f"{address} has a different number of shards until all servers have the new ones.")
            return fetch(
                member, self._server, atomic_replace.stage(self._data_dir), self._check_cancelled, with_log=False
            )

    def _check_cancelled(self) -> None:
        if self._cancelled.is_set():
            raise StartError("The server is shutting down.")

    def finish(self) -> None:
        """Updates the copy after the stop of the server and installs it. If that fails, the old data remain."""
        address, self._source = self._source, ""
        try:
            lock = engine.lock(str(self._data_dir))
            try:
                with CopySource(address, is_awaited=False) as member:
                    self._catch_up(member)
                atomic_replace.commit(self._data_dir)
            finally:
                lock.release()
        except (StartError, OSError, ValueError) as error:
            self._on_failure(str(error))
        else:
            self.problems = []
            logger.info("copied the data of %s; restarting", address)

    def _catch_up(self, member: CopySource) -> None:
        """Updates the copy to the member's present state, which must include all that this server has acknowledged."""
        copy = self._data_dir / atomic_replace.UNFINISHED
        for _ in range(CATCH_UP_TRIES):
            fetch(member, self._server, copy, self._check_cancelled, with_log=True)
            if engine.carry_over_votes(str(self._data_dir), str(copy)):
                # The copy has no run shards. Without its empty folder, this server's run shards stay in place.
                shutil.rmtree(copy / "shards")
                member.call(RPC.CopyForMember, CopyForMemberRequest(server=self._server, is_done=True))
                return
        raise StartError(f"{member.address} lacks data that this server has.")

    def _on_failure(self, reason: str) -> None:
        problem = (
            "this server lacks entries that the others no longer keep, and could not get a new copy of the data: "
            f"{reason}"
        )
        self.problems = [problem.rstrip(".")]
        logger.warning("%s Next try in %.0f s", problem, self._delay)
