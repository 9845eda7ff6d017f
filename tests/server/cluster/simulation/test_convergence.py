"""Whatever happens to its servers, a cluster comes to rest in the state that the documentation promises.

`LH_SIMULATION_SEEDS=1000` runs more seeds.
"""

from __future__ import annotations

import os
import random
from collections import Counter

import pytest

from littlehorse._server.cluster.membership.group_plan import MemberState
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.internal.cluster_pb2 import SERVER_LEAVING, SERVER_MEMBER, SERVER_REMOVED
from littlehorse._server.internal.server_calls_pb2 import ServerReport
from tests.server.cluster.simulation.cluster import SimulatedCluster
from tests.server.cluster.simulation.servers import SimulatedServer
from tests.support.variants import variants

SEEDS = int(os.environ.get("LH_SIMULATION_SEEDS", "12"))
FORMER_FAILURES = (142, 203, 232, 329)
"""Seeds that left a server empty, or planned a shard only for servers that were lost before they had it."""
REST_SECONDS = 330.0
"""Longer than every delay of the control loops that matters here, and the interval at which shards are added."""
RESTS_MAX = 12


def cause_trouble(cluster: SimulatedCluster, zones: list[str], events: int) -> None:
    """Servers join, fail, return, drain and leave, also during moves. At the end, those that are not removed run."""
    chance, away = cluster.chance, set[int]()
    for _ in range(events):
        staying = cluster.members.member_states().keys()
        server = chance.choice(sorted(cluster.running.keys() & staying or cluster.running))
        match chance.randrange(8):
            case 0 | 1:
                cluster.join(chance.choice(zones))
            case 2 if len(cluster.running.keys() & staying) > 1:
                # Possibly the majority of some groups.
                cluster.stop(server, for_long=chance.random() < 0.5)
                away.add(server)
            case 3 if cluster.can_lose({server}) and len(cluster.running.keys() & staying) > 3 and not away:
                cluster.stop(server)
                cluster.members.set_state(server, SERVER_LEAVING)
                cluster.run(30)
            case 4 if len(staying) > 1:
                cluster.members.set_state(server, SERVER_LEAVING)
            case 5 if server in staying:
                cluster.running[server].member.drain(server, ends=False)
            case _ if away:
                cluster.start(away.pop())
        cluster.run(chance.choice([0, 3, 9, 90]))
    for server in away:
        cluster.start(server)
    for server, state in cluster.members.member_states().items():
        if server in cluster.running and state is not MemberState.MEMBER:
            cluster.running[server].member.drain(server, ends=True)


def await_rest(cluster: SimulatedCluster) -> None:
    """Runs until nothing has changed for long."""
    for _ in range(RESTS_MAX):
        before = cluster.activity
        cluster.run(REST_SECONDS)
        if cluster.activity == before:
            return
    pytest.fail(f"the cluster keeps changing: {cluster.groups}")


def check(cluster: SimulatedCluster) -> None:
    """Checks members, copies, zones and leaders, by rules of its own."""
    servers = set(cluster.running)
    states = {number: entry.state for number, entry in cluster.members.all().items()}
    assert states == {number: SERVER_MEMBER if number in servers else SERVER_REMOVED for number in states}
    metadata, *groups = cluster.groups.values()
    assert metadata.shard == METADATA_SHARD
    assert metadata.members == servers
    assert len(metadata.voters) >= min(len(servers), 5) or len(servers) == 2
    zone = {server: cluster.zones[server] or server for server in servers}
    zones = len({*zone.values()})
    # Of four servers, three or all may store a shard with five copies.
    copies = {min(cluster.flag or len(servers), len(servers))} | ({3} if cluster.flag and len(servers) == 4 else set())
    for group in groups:
        assert group.leader
        assert group.members == (group.copies & servers) - group.outdated == group.copies & servers, group
        assert len(group.members) in copies, group
        assert not group.learners or len(group.members) == 2, group
        assert len({zone[server] for server in group.members}) == min(len(group.members), zones), group
    assert {server for group in groups for server in group.members} == servers, "no server is empty"
    leads = Counter(group.leader for group in groups)
    assert all(leads[group.leader] - leads[server] <= 1 for group in groups for server in group.voters)


@pytest.mark.parametrize("seed", variants(sorted({*range(SEEDS), *FORMER_FAILURES}), quick=FORMER_FAILURES))
def test_a_small_cluster_comes_to_rest(seed: int) -> None:
    """It grows from one server, with and without a number of copies and zones."""
    chance = random.Random(seed)
    zones = chance.choice([[""], list("ab"), list("abc"), list("abcde")])
    cluster = SimulatedCluster(chance, chance.choice([1, 2, 5]), chance.choice([0, 3, 3, 5]), zones[0])
    for _ in range(chance.randrange(7)):
        cluster.join(chance.choice(zones))
    cause_trouble(cluster, zones, 20)
    await_rest(cluster)
    check(cluster)


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_a_cluster_grows_to_a_hundred_servers() -> None:
    """A hundred servers in ten zones begin with too few shards. A whole zone fails for long, then single servers."""
    zones = list("abcdefghij")
    cluster = SimulatedCluster(random.Random(0), 16, 3, zones[0])
    for number in range(1, 100):
        cluster.join(zones[number % 10])
    await_rest(cluster)
    check(cluster)
    lost = {server for server, zone in cluster.zones.items() if zone == "c"}
    assert cluster.can_lose(lost)
    for server in lost:
        cluster.stop(server, for_long=True)
    cluster.run(REST_SECONDS)
    assert not any(group.voters & lost for group in cluster.groups.values())
    for server in lost:
        cluster.start(server)
    cause_trouble(cluster, zones, 20)
    await_rest(cluster)
    check(cluster)


def test_a_further_server_copies_only_its_share() -> None:
    """Three servers store everything. The fourth needs no space for that, not even for a while."""
    cluster = SimulatedCluster(random.Random(0), 8, 3)
    for _ in range(2):
        cluster.join()
    await_rest(cluster)
    before, new = cluster.copied, cluster.join()
    await_rest(cluster)
    assert 0 < cluster.copied - before == sum(new in cluster.groups[shard].voters for shard in range(8)) < 8


@pytest.mark.parametrize("zones", ["....", ".......", "abca", "abcaaa", "abaaa", "abcdaa"])
def test_a_new_server_has_a_shard_within_minutes(zones: str) -> None:
    """The cluster has one shard with three copies, so each server after the third may need a split."""
    names = [zone.strip(".") for zone in zones]
    cluster = SimulatedCluster(random.Random(0), 1, 3, names[0])
    for zone in names[1:]:
        new = cluster.join(zone)
        cluster.run(6 * 60)
        assert any(new in cluster.groups[shard].members for shard in range(cluster.run_shards)), new
    check(cluster)


@pytest.mark.parametrize(("load", "leaders"), [(0.2, 5), (0.02, 3)], ids=["busy", "calm"])
def test_new_servers_of_a_busy_cluster_lead_within_minutes(
    load: float, leaders: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Three shards have enough replicas for five servers, and none of them is busy enough to split."""
    idle_reports = SimulatedServer.reports

    def reports(server: SimulatedServer) -> dict[int, ServerReport]:
        found = idle_reports(server)
        for report in found.values():
            report.threads = 1
            report.loads.update(dict.fromkeys(report.store_bytes, load))
        return found

    monkeypatch.setattr(SimulatedServer, "reports", reports)
    cluster = SimulatedCluster(random.Random(0), 3, 3)
    for _ in range(4):
        cluster.join()
    cluster.run(7 * 60)
    assert len({cluster.groups[shard].leader for shard in range(cluster.run_shards)}) == leaders
