"""What cold handlers work with: the caller, the metadata, and the stores of the run shards."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING

from littlehorse.server.definitions import Definitions
from littlehorse.server.engine_port import EnginePort, KeyLayout, RunStore

if TYPE_CHECKING:
    from littlehorse.server.backup.archive_service import ArchiveService
    from littlehorse.server.backup.backup_list import BackupList
    from littlehorse.server.backup.bucket_copy import UploadedBackup
    from littlehorse.server.cluster.local_member import Membership
    from littlehorse.server.search.failure_counts import FailureCounts


@dataclass(frozen=True, slots=True)
class Call:
    """Caller of an RPC: the tenant and the resolved principal, both checked by the frontend (08/G-1)."""

    tenant: str
    principal: str
    # Whether the request came as a `google.protobuf.Struct`, as those of older programs do.
    uses_struct: bool = False


def wall_clock_ms() -> int:
    """Returns the time in milliseconds since the epoch."""
    return time.time_ns() // 1_000_000


def _failure_counts() -> FailureCounts:
    # That module imports this one.
    from littlehorse.server.search.failure_counts import FailureCounts

    return FailureCounts()


@dataclass(frozen=True, slots=True)
class Services:
    """Dependencies of the cold handlers; created once by the composition root.

    `stores` are those of the run shards, in order. `back_up` writes a backup to a new directory and returns its bytes;
    it raises CopyError. `backup_list` has the finished ones. `cluster` is this server's membership of its cluster,
    `archive` the continuous archive of its log. `upload_backup` writes a backup to a bucket, to be kept until a time.
    `wake_jobs` is called after a durable job has been created. `dashboard_url` is the address for links in messages.
    """

    engine: EnginePort
    keys: KeyLayout
    definitions: Definitions
    stores: Sequence[RunStore]
    clock_ms: Callable[[], int] = field(default=wall_clock_ms)
    back_up: Callable[[Path], int] | None = None
    backup_list: BackupList | None = None
    cluster: Membership | None = None
    archive: ArchiveService | None = None
    upload_backup: Callable[[str, int], UploadedBackup] | None = None
    wake_jobs: Callable[[], None] = lambda: None
    dashboard_url: str = "http://127.0.0.1:8080/"
    failure_counts: FailureCounts = field(default_factory=_failure_counts)
