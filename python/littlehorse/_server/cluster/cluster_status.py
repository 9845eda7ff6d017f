"""Describes the servers of the cluster, for `lh cluster status` and the dashboard."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from littlehorse._connection.admin.admin_pb2 import (
    ClusterServer,
    ClusterStatusResponse,
    MemberProgress,
    ServerHealth,
    ShardStatus,
)
from littlehorse._process.own_version import version_with_commit
from littlehorse._server.cluster.local_member import Membership
from littlehorse._server.cluster.membership.group_plan import PlannedReplicas
from littlehorse._server.cluster.membership.groups import GroupStatus, shard_name
from littlehorse._server.cluster.placement.placement_registry import NONE
from littlehorse._server.monitoring.metric_samples import Sample
from littlehorse._server.monitoring.server_status import disk_problems_of_others


def cluster_status(cluster: Membership, *, with_others: bool) -> ClusterStatusResponse:
    """Describes this server, all shards, and the known servers, of which there are none without a cluster.

    `with_others` adds the status of the other servers. Each of them describes its shards itself then.
    """
    status = server_status(cluster, cluster.groups() if with_others else cluster.replicas.all_groups())
    # The stored message has the same fields as ClusterServer, so its bytes convert it.
    status.servers.extend(ClusterServer.FromString(it.SerializeToString()) for it in cluster.described_servers())
    if with_others:
        # Only responding servers are asked, because a call to a silent server would take seconds.
        responding = cluster.responding_servers()
        found = cluster.replicas.statuses_of(responding)
        # A server that is busy has no status, but is not silent.
        status.others.extend(found.get(server, ClusterStatusResponse(server=server)) for server in sorted(responding))
    return status


def own_status(cluster: Membership) -> ClusterStatusResponse:
    """Describes this server and its shards for another server."""
    return server_status(cluster, (group for group in cluster.groups() if group.is_stored))


def server_status(cluster: Membership, groups: Iterable[GroupStatus]) -> ClusterStatusResponse:
    """Describes this server and these shards."""
    this, samples = cluster.this, cluster.samples()
    status = ClusterStatusResponse(
        server=this.number,
        cluster=this.cluster.hex(),
        shards=_shard_statuses(groups, cluster.plan(), cluster.slots()),
        release=version_with_commit(),
        threads=cluster.threads,
        clock_ahead_seconds=samples.total("lh_clock_ahead_seconds"),
        encryption=cluster.encryption(),
        disk_space=int(samples.total("lh_disk_space")),
        health=ServerHealth(
            problems=cluster.all_problems(),
            obstacle=cluster.obstacle(),
            reached=sorted(cluster.responding_servers()),
            disk_problems=disk_problems_of_others(samples),
        ),
    )
    if cluster.is_damaged():
        status.is_damaged = True
    # Only the current leader reports moves: a former leader still has the outdated state of its last step.
    if leads_metadata := cluster.leads_metadata():
        status.MergeFrom(ClusterStatusResponse(run_move=cluster.run_move(), wanted_shards=cluster.wanted_shards()))
        status.replica_problems.extend(cluster.slot_problems())
    replicas = cluster.replicas
    report, copy = replicas.own_report(), replicas.copy
    status.data_bytes = sum(report.store_bytes.values())
    status.free_bytes = report.free_bytes
    if report.threads:
        status.load = min(1.0, sum(report.loads.values()) / report.threads)
    status.run_shards = len(replicas.run_stores)
    status.replica_problems.extend(replicas.problems)
    status.copies = replicas.copies() or 0
    if warning := replicas.copies_warning():
        status.replica_problems.append(warning)
    if copy is not None:
        status.copy.shard, status.copy.source = shard_name(copy.shard), copy.source
        status.copy.copied_bytes, status.copy.total_bytes = copy.copied_bytes, copy.total_bytes
    if (plan := replicas.latest_plan) and leads_metadata:
        status.delays.CopyFrom(plan.delays())
    return status


def replica_samples(cluster: Membership) -> list[Sample]:
    """Returns how many replicas are missing in each shard that this server leads. Raises RpcError."""
    if not cluster.has_peers:
        return []
    plan, copies = cluster.plan(), cluster.replicas.copies() or 0
    samples: list[Sample] = []
    for group in cluster.groups():
        if group.leader == cluster.this.number:
            planned = plan.get(group.shard)
            # The metadata group has no plan, and all other servers as learners.
            wanted = (copies or len(planned.voters)) if planned else len(group.voters)
            counted = group.members if planned else group.voters
            others = [peer for server, peer in group.progress.items() if server in counted]
            working = 1 + sum(peer.is_active and not peer.needs_data_copy for peer in others)
            samples.append(("lh_shard_missing_replicas", [("shard", group.name)], max(wanted - working, 0)))
    return samples


def _shard_statuses(
    groups: Iterable[GroupStatus], plan: Mapping[int, PlannedReplicas], slots: Mapping[int, int]
) -> list[ShardStatus]:
    return [
        ShardStatus(
            shard=group.name,
            leader=group.leader,
            term=group.term,
            voters=sorted(group.voters),
            learners=sorted(group.learners),
            is_changing=group.is_changing,
            applied=group.applied_index,
            last=group.last_index,
            planned=sorted(plan.get(group.shard, NONE).voters),
            planned_ms=plan.get(group.shard, NONE).planned_ms,
            slots=slots[group.shard],
            others=[
                MemberProgress(
                    server=server,
                    matched=other.matched,
                    is_heard=other.is_active,
                    lacks_entries=other.needs_data_copy,
                )
                for server, other in sorted(group.progress.items())
            ],
        )
        for group in groups
    ]
