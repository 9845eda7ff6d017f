"""Counts the messages of the servers of a simulated cluster, with every control loop at its shipped interval.

Those of the control loops are counted as they happen. Those of the engine are computed from the groups, with the
intervals and the rule for connections of `rust/lh_core/src/peers` and `shard/replication/raft.rs`.
"""

from __future__ import annotations

import functools
import statistics
from collections import Counter
from dataclasses import dataclass

from littlehorse._connection.admin.admin_pb2 import ClusterStatusRequest
from littlehorse._server.cluster.membership import peer_finder
from littlehorse._server.cluster.membership.discovery import Answer, NoAnswer
from littlehorse._server.cluster.placement import placement_planner, replica_keeper
from littlehorse._server.cluster.placement.group_controller import RECONCILE_SECONDS
from littlehorse._server.engine_port import METADATA_SHARD
from tests.server.cluster.simulation.large import LargeCluster

WINDOW_SECONDS = 6.0
"""A multiple of the interval of each loop."""
HEARTBEAT_MESSAGES = 2 * 5
"""Heartbeats and their responses per second between a leader and a follower."""
CONNECTION_MESSAGES = 2 * 2
"""Status messages and pings per second at most: one in each direction of both streams."""
NEIGHBOURS = 6


@dataclass(frozen=True, slots=True)
class MessageRates:
    """Messages per second that a server sends or receives: the mean without the leader of the metadata group."""

    control_loops: float
    total: float


def measure(cluster: LargeCluster) -> MessageRates:
    """Steps all loops of all servers for some seconds."""
    leader = cluster.groups[METADATA_SHARD].leader
    loops = [(placement_planner.INTERVAL_SECONDS, cluster.running[leader].planner.step)]
    for number, server in cluster.running.items():
        finder = server.member._finder
        finder._ask = functools.partial(_ask_silent_server, cluster, number)
        loops += [
            (RECONCILE_SECONDS, server.member.controller.reconcile),
            (replica_keeper.INTERVAL_SECONDS, server.keeper.step),
            (peer_finder.FIND_SECONDS, functools.partial(finder.find, cluster.now)),
        ]
    cluster.messages.clear()
    for tick in range(round(WINDOW_SECONDS / RECONCILE_SECONDS)):
        cluster.now += RECONCILE_SECONDS
        for interval, step in loops:
            if tick * RECONCILE_SECONDS % interval == 0:
                cluster.attempt(step)
    others, of_engine = cluster.running.keys() - {leader}, _engine_messages(cluster)
    control_loops = statistics.mean(cluster.messages[server] for server in others) / WINDOW_SECONDS
    return MessageRates(control_loops, control_loops + statistics.mean(of_engine[server] for server in others))


def _ask_silent_server(cluster: LargeCluster, caller: int, _address: str, _request: ClusterStatusRequest) -> Answer:
    cluster.messages[caller] += 1
    return NoAnswer("refused")


def _engine_messages(cluster: LargeCluster) -> Counter[int]:
    """Returns the messages per second of each idle engine. A stopped server counts as if it responded."""
    ring, messages = sorted(cluster.members.member_states()), Counter[int]()
    connections = {(one, other) for at, one in enumerate(ring) for other in (ring * 2)[at + 1 : at + 1 + NEIGHBOURS]}
    for group in cluster.groups.values():
        for follower in group.members - {group.leader}:
            connections |= {(group.leader, follower), (follower, group.leader)}
            messages.update({group.leader: HEARTBEAT_MESSAGES, follower: HEARTBEAT_MESSAGES})
    for ends in connections:
        messages.update(dict.fromkeys(ends, CONNECTION_MESSAGES))
    return messages
