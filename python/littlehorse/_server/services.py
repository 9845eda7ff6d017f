"""What cold handlers and jobs work with: the stored data, the cluster and the backups."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from littlehorse._server.backup.archive_service import ArchiveService
from littlehorse._server.backup.backup_list import BackupList
from littlehorse._server.backup.bucket_copy import UploadedBackup
from littlehorse._server.backup.erasures.publisher import ErasurePublisher
from littlehorse._server.cluster.local_member import Membership
from littlehorse._server.data_services import Call, DataServices
from littlehorse._server.engine_port import RunStore
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.cluster_pb2 import SERVER_REMOVED
from littlehorse._server.search.child_workflows import ChildWorkflows
from littlehorse._server.search.failing_tasks import FailingTasks
from littlehorse._server.search.failure_counts import FailureCounts
from littlehorse._server.search.inbox.listing import SummaryCache
from littlehorse._server.search.inbox.orders import OrderCache
from littlehorse._server.search.people.survey import Surveys
from littlehorse.model import UserTaskRunId


@dataclass(frozen=True, slots=True)
class Services(DataServices):
    """Dependencies of the cold handlers and jobs; created once by the composition root.

    `back_up` writes a backup to a new directory and returns its bytes; it raises CopyError. `backup_list` has the
    finished backups. `cluster` is this server's membership of its cluster, `archive` the continuous archive of its log.
    `upload_backup` writes a backup to a bucket, to be kept until a time. `wake_jobs` is called after a durable job has
    been created. `dashboard_url` gives the address for links, if any. `metadata_store` is this server's store of the
    metadata group. `on_disclosure` is called when a signer gets the masked values of a form. `erasures` stores the
    records of erasures beside the backups.
    """

    back_up: Callable[[Path], int] | None = None
    backup_list: BackupList | None = None
    erasures: ErasurePublisher | None = None
    cluster: Membership | None = None
    archive: ArchiveService | None = None
    upload_backup: Callable[[str, int], UploadedBackup] | None = None
    wake_jobs: Callable[[], None] = lambda: None
    dashboard_url: Callable[[], str] = field(default=lambda: "")
    metadata_store: RunStore | None = None
    on_disclosure: Callable[[Call, UserTaskRunId, Sequence[str]], None] = lambda call, id, names: None
    failure_counts: FailureCounts = field(default_factory=FailureCounts)
    failing_tasks: FailingTasks = field(default_factory=FailingTasks)
    inbox_summaries: SummaryCache = field(default_factory=SummaryCache)
    inbox_orders: OrderCache = field(default_factory=OrderCache)
    surveys: Surveys = field(default_factory=Surveys)
    child_workflows: ChildWorkflows = field(default_factory=ChildWorkflows)

    def require_cluster(self) -> Membership:
        """Returns `cluster`. Raises UNAVAILABLE while the server is starting."""
        if self.cluster is None:
            raise RpcError(Code.UNAVAILABLE, "The server is starting: try again in a moment.")
        return self.cluster

    def unreadable_shards(self) -> list[int]:
        """Returns the run shards that this server does not store, and that no other server confirms to lead."""
        if self.cluster is None:
            return []
        unknown = [group.shard for group in self.cluster.replicas.all_groups() if not group.members]
        return [shard for shard in unknown if shard < self.cluster.slot_table().shards]

    def earlier_members(self, machine_version: int) -> list[int]:
        """Returns the servers that have an earlier machine version."""
        members = {} if self.cluster is None else self.cluster.members.all()
        return [
            number
            for number, entry in members.items()
            if entry.state != SERVER_REMOVED and entry.machine_version < machine_version
        ]
