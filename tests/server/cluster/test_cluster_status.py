"""The status that one server collects from all."""

from __future__ import annotations

from collections import Counter
from types import SimpleNamespace
from typing import Any

from littlehorse._connection.admin.admin_pb2 import ClusterStatusResponse, ServerHealth
from littlehorse._server.cluster.cluster_status import cluster_status
from littlehorse._server.cluster.placement.replica_keeper import CopyProgress
from littlehorse._server.internal.server_calls_pb2 import ServerReport
from littlehorse._server.monitoring.metric_samples import MetricSamples


def test_a_busy_server_is_listed_without_its_status() -> None:
    """Servers 2 and 3 respond, but 3 not to this call. The copy in progress is reported, too."""
    replicas = SimpleNamespace(
        statuses_of=lambda servers: {2: ClusterStatusResponse(server=2, data_bytes=5)} if servers == {2, 3} else {},
        own_report=lambda: ServerReport(free_bytes=9, store_bytes={0: 3, 1: 4}, loads={0: 0.25, 1: 0.5}, threads=2),
        run_stores=[None, None],
        copy=CopyProgress(5, source=2, copied_bytes=1, total_bytes=4),
        problems=["a problem"],
        latest_plan=None,
        all_groups=list,
        copies=lambda: 3,
        copies_warning=lambda: None,
    )
    cluster: Any = SimpleNamespace(
        this=SimpleNamespace(number=1, cluster=b"\x0a"),
        replicas=replicas,
        groups=list,
        plan=dict,
        samples=lambda: MetricSamples([("lh_disk_space", [], 2.0)]),
        described_servers=list,
        responding_servers=lambda: {2, 3},
        slots=Counter,
        run_move=lambda: None,
        wanted_shards=lambda: 3,
        leads_metadata=lambda: False,
        is_damaged=lambda: False,
        encryption=lambda: None,
        slot_problems=lambda: ["new shards wait"],
        threads=2,
        all_problems=lambda: ["the disk is slow"],
        obstacle=lambda: None,
    )
    status = cluster_status(cluster, with_others=True)
    assert [(other.server, other.data_bytes) for other in status.others] == [(2, 5), (3, 0)]
    assert (status.data_bytes, status.free_bytes, status.disk_space, status.load) == (7, 9, 2, 0.375)
    assert (status.copy.shard, status.copy.source, status.copy.copied_bytes, status.copy.total_bytes) == ("5", 2, 1, 4)
    assert (status.copies, list(status.replica_problems)) == (3, ["a problem"])
    assert status.health == ServerHealth(problems=["the disk is slow"], reached=[2, 3])
    assert not cluster_status(cluster, with_others=False).others
    assert status.wanted_shards == 0, "only the leader of the metadata group knows that"
    cluster.leads_metadata = lambda: True
    status = cluster_status(cluster, with_others=False)
    assert (status.wanted_shards, list(status.replica_problems)) == (3, ["new shards wait", "a problem"])
