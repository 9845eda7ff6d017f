"""Divides the limit of open files between stores and connections: a store that cannot open a file stops the server."""

from __future__ import annotations

import errno
import logging
import resource
import sys
from dataclasses import dataclass

from littlehorse.shard.store import OPEN_FILES_MAX, OPEN_FILES_MIN

logger = logging.getLogger(__name__)

# With fewer connections the server would be unusable: each worker takes two, which stay open for its polls.
CONNECTIONS_MIN = 64
# Log segments, locks, listening sockets, pipes, and connections that are being rejected.
FILES_OF_PROCESS = 512


@dataclass(frozen=True, slots=True)
class OpenFiles:
    """How many files each store, and how many connections the server may have open at a time."""

    per_store: int
    connections: int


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
    needed = FILES_OF_PROCESS + stores * per_store + connections
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft != resource.RLIM_INFINITY and soft < needed:
        resource.setrlimit(resource.RLIMIT_NOFILE, (needed, hard))
    return OpenFiles(per_store, connections)


def _hard_limit() -> int:
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    return sys.maxsize if hard == resource.RLIM_INFINITY else hard
