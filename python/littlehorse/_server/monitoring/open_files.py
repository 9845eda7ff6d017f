"""Divides the limit of open files between stores and connections: a store that cannot open a file stops the server."""

from __future__ import annotations

import errno
import functools
import resource
import subprocess
import sys
from dataclasses import dataclass

from littlehorse._process.loggers import logger_of
from littlehorse._server.settings.setting import SHARDS_MAX
from littlehorse.shard.store import OPEN_FILES_MAX, OPEN_FILES_MIN

logger = logger_of(__name__)

# With fewer connections the server would be unusable: each worker takes two, which stay open for its polls.
CONNECTIONS_MIN = 64
# Log segments, locks, listening sockets, pipes, and connections that are being rejected.
FILES_OF_PROCESS = 512
# If the limit is low, the stores leave up to this share of their files to the stores of shards added later.
RESERVED_SHARE = 0.25
# From this limit on, files are reserved for the largest number of shards.
LIMIT_FOR_ALL_SHARDS = 65_536
# Below it, they are reserved for twice the present number of shards, and for at least so many.
RESERVED_SHARDS_MIN = 64
# A store that is added gets this share of the files that no other store needs.
ADDED_STORE_SHARE = 0.125


@dataclass(frozen=True, slots=True)
class OpenFiles:
    """How many files each store, and how many connections the server may have open at a time."""

    per_store: int
    connections: int

    def total(self, run_shards: int) -> int:
        """Returns the files that a server with these shards may need."""
        return FILES_OF_PROCESS + (run_shards + 1) * self.per_store + self.connections


def shards_max() -> int:
    """Returns the largest number of run shards with which a server can start under the hard limit."""
    return (_hard_limit() - FILES_OF_PROCESS - CONNECTIONS_MIN) // OPEN_FILES_MIN - 1


def divide(wanted_connections: int, run_shards: int) -> OpenFiles:
    """Returns the shares of the hard limit, and raises the soft limit to their sum.

    If the limit is too low for both, stores and connections get half of it each. Every shard counts, because a server
    may get a replica of any. Raises OSError if too few files are left for connections.
    """
    stores, limit = run_shards + 1, _hard_limit()
    available = limit - FILES_OF_PROCESS
    per_store = max(available - wanted_connections, available // 2) // stores
    per_store = max(OPEN_FILES_MIN, min(per_store, OPEN_FILES_MAX))
    connections = min(wanted_connections, available - stores * per_store)
    if connections < min(wanted_connections, CONNECTIONS_MIN):
        text = (
            f"the system allows this process {limit:,} open files, but {run_shards} shards need at least "
            f"{FILES_OF_PROCESS + stores * OPEN_FILES_MIN + CONNECTIONS_MIN:,}, and {wanted_connections:,} connections "
            f"need {FILES_OF_PROCESS + stores * OPEN_FILES_MAX + wanted_connections:,}: raise the hard limit "
            "(`ulimit -Hn`, LimitNOFILE= of systemd, --ulimit nofile= of Docker)"
        )
        raise OSError(errno.EINVAL, text)
    if connections < wanted_connections:
        logger.warning(
            "at most %d connections instead of %d: the system allows this process %d open files, of which the stores "
            "and the log may need %d",
            connections, wanted_connections, limit, limit - connections,
        )  # fmt: skip
    for_stores = available - connections
    reserved = min(_files_for_growth(run_shards), int(for_stores * RESERVED_SHARE))
    files = OpenFiles(max(OPEN_FILES_MIN, min(per_store, (for_stores - reserved) // stores)), connections)
    _raise_soft_limit(files.total(run_shards))
    return files


def reserve_for_store(in_use: int, run_shards: int) -> int:
    """Returns the files for the store of a shard that is added to `run_shards`, and raises the soft limit by them.

    `in_use` are the shares of all other parts: an open store cannot give any back. Raises OSError if too few are left.
    """
    left = _hard_limit() - in_use
    if left < OPEN_FILES_MIN:
        raise OSError(errno.EMFILE, "its limit of open files (`ulimit -Hn`) leaves none for another store")
    spare = max(0, left - _files_for_growth(run_shards))
    files = min(OPEN_FILES_MIN + int(spare * ADDED_STORE_SHARE), OPEN_FILES_MAX)
    _raise_soft_limit(in_use + files)
    return files


def _files_for_growth(run_shards: int) -> int:
    shards = SHARDS_MAX if _hard_limit() >= LIMIT_FOR_ALL_SHARDS else max(2 * run_shards, RESERVED_SHARDS_MIN)
    return (min(shards, SHARDS_MAX) - run_shards) * OPEN_FILES_MIN


def _raise_soft_limit(needed: int) -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft != resource.RLIM_INFINITY and soft < needed:
        resource.setrlimit(resource.RLIMIT_NOFILE, (needed, hard))


def _hard_limit() -> int:
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    limit = sys.maxsize if hard == resource.RLIM_INFINITY else hard
    # macOS reports no limit, but refuses more files than this setting allows.
    return min(limit, _sysctl("kern.maxfilesperproc")) if sys.platform == "darwin" else limit


@functools.cache
def _sysctl(name: str) -> int:
    return int(subprocess.check_output(["/usr/sbin/sysctl", "-n", name]))
