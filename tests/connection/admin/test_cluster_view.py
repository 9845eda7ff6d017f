"""The merged status of a cluster, and what it says to an operator."""

from __future__ import annotations

from typing import Any

import pytest

from littlehorse._connection.admin.admin_pb2 import (
    SERVER_DRAINING,
    SERVER_JOINING,
    SERVER_LEAVING,
    SERVER_REMOVED,
    MemberProgress,
    PlacementDelays,
    ReplicaCopy,
    ServerHealth,
    ShardStatus,
)
from littlehorse._connection.admin.cluster_advice import (
    advice,
    removal_obstacle,
    reported_problems,
    server_state,
    summary,
)
from littlehorse._connection.admin.cluster_view import ClusterView
from tests.connection.admin.statuses import group, member, peers, view


def texts(cluster: ClusterView) -> str:
    """Returns all sentences about a cluster."""
    return " ".join([summary(cluster).text, *(one.text for one in advice(cluster))])


def test_the_latest_term_counts() -> None:
    """Server 1 is partitioned and does not know the leader that the other servers have elected."""
    cluster = view({1: group(1), 2: group(2, applied=100, term=5), 3: group(2, applied=90, term=5)})
    assert (cluster.leaders["0"], cluster.led(1), cluster.led(2)) == (2, [], ["0"])
    assert [cluster.lag(server) for server in (1, 2, 3)] == [30, 0, 10]
    assert texts(cluster) == "1 of 3 servers may fail."


@pytest.mark.parametrize(
    ("size", "copies", "tones"), [(3, 0, []), (4, 0, ["wait"]), (5, 0, ["good"]), (6, 0, ["wait"]), (6, 3, [])]
)
def test_servers_that_add_no_capacity_are_pointed_out(size: int, copies: int, tones: list[str]) -> None:
    """The advice ends as soon as the number of copies is set, although the replicas have yet to move."""
    servers = range(1, size + 1)
    found = advice(view(dict.fromkeys(servers, group(1, servers)), size, copies=dict.fromkeys(servers, copies)))
    assert [one.tone for one in found if "`lh cluster set copies 3`" in one.text] == tones


def test_a_silent_server_is_no_spare() -> None:
    """Neither if it does not respond at all, nor if only the leader gets no answer from it."""
    for cluster in (
        view({1: group(1, others=peers(3)), 2: group(1)}),
        view({1: group(1, others=peers(3)), 2: group(1), 3: group(1)}),
    ):
        assert summary(cluster).text.startswith("If one more voting server fails, work stops")
    assert "Server 3 does not answer: start it again, or replace it if it is lost." in texts(
        view({1: group(1, others=peers(3)), 2: group(1)})
    )


@pytest.mark.parametrize(
    ("reached", "expected"),
    [
        ({1: [2], 2: [1], 3: []}, "Server 3 runs, but has no connection to servers 1 and 2"),
        ({1: [2, 3], 2: [1, 3], 3: [1]}, "Server 2 runs, but has no connection to server 3"),
        # The caller does not reach server 3, but server 2 does.
        ({1: [2], 2: [1, 3]}, "Server 1 runs, but has no connection to server 3"),
        ({1: [2], 2: [1]}, "Server 3 does not answer"),
    ],
)
def test_broken_links_are_named_once(reached: dict[int, list[int]], expected: str) -> None:
    """03/E-1515: a server that nothing reaches is silent instead."""
    health = {server: ServerHealth(reached=others) for server, others in reached.items()}
    cluster = view(dict.fromkeys(reached, group(1)), health=health)
    assert [one.text.partition(":")[0] for one in advice(cluster)] == [expected]


def test_problems_are_listed_as_far_as_they_are_known() -> None:
    """03/E-1515: server 3 has a problem with a replica, server 4 is busy, and server 5 is down."""
    health = {
        1: ServerHealth(problems=["shared", "own"], reached=[2, 3, 4]),
        2: ServerHealth(problems=["shared"], obstacle="it waits", reached=[1, 3, 4]),
        3: ServerHealth(reached=[1, 2, 4]),
        4: None,
    }
    groups: Any = {1: group(1), 2: group(1), 3: group(1), 4: []}
    cluster = view(groups, 5, health=health, replica_problems={1: ["own"], 3: ["a replica"]})
    assert [one.text for one in reported_problems(cluster)] == [
        "Servers 1 and 2 each report: shared.",
        "Server 1: own.",
        "Server 2: it is not ready, because it waits.",
        "Server 3: a replica.",
        "This status is partial: it lacks the problems of server 4 (running, but no report in time: check its load, "
        "disk and network), server 5 (no answer).",
    ]
    assert (server_state(cluster, 1).text, cluster.broken_links) == ("has problems", {})


def test_a_silent_server_is_no_problem_of_the_others() -> None:
    """Although each of them reports it."""
    silence = "server 3 (host-3:2023) does not respond: start it or check the network"
    health = {1: ServerHealth(reached=[2], problems=[silence]), 2: ServerHealth(reached=[1], problems=[silence, "own"])}
    cluster = view({1: group(1, others=peers(3)), 2: group(1)}, health=health)
    assert [server_state(cluster, server).text for server in (1, 2, 3)] == ["works", "has problems", "silent"]


def test_a_busy_leader_is_not_silent() -> None:
    """It responds to the other servers, but not with its status."""
    cluster = view({2: group(1), 1: [], 3: group(1)})
    assert cluster.servers_without_details == [1]
    assert texts(cluster) == "Stop no other server yet: wait for server 1 to be ready."
    unstored = view({2: [group(2, [2, 3, 4]), ShardStatus(shard="1", leader=1)], 1: [], 3: group(2), 4: group(2)}, 4)
    assert unstored.leaderless_shards == []


def test_a_shard_without_any_running_server_has_stopped() -> None:
    """The other servers still name its last leader."""
    lost = ShardStatus(shard="1", leader=4, planned=[4, 5, 6])
    cluster = view({1: [group(1), lost], 2: group(1), 3: group(1)}, 6)
    assert (cluster.stopped_shards, cluster.led(4)) == (["1"], [])
    assert summary(cluster).text.startswith("WORK HAS STOPPED in shard 1")


def test_only_ready_servers_allow_the_next_restart() -> None:
    """03/E-1942: the leader still counts server 3 as heard and up to date in each case."""
    groups = {1: group(1, others=peers()), 2: group(1), 3: group(1)}
    unready = view(groups, health={3: ServerHealth(obstacle="it is stopping", reached=[1, 2])})
    assert texts(unready) == "Stop no other server yet: wait for server 3 to be ready."
    assert "may fail" not in texts(view(groups, health={3: ServerHealth(reached=[1])}))
    stopped = texts(view({1: groups[1], 2: groups[2]}))
    assert stopped.startswith("If one more voting server fails")
    assert "Server 3 does not answer" in stopped
    five = dict.fromkeys(range(1, 6), group(1, range(1, 6)))
    assert texts(view(five, 5, health={3: ServerHealth(obstacle="it waits", reached=five)})).startswith("1 of 5")


def test_a_lagging_server_is_no_spare() -> None:
    """In a rolling restart, operators wait until the restarted server has caught up."""
    current = {server: group(1, applied=5_000) for server in (1, 2)}
    assert "1 of 3 servers may fail." in texts(view(current | {3: group(1, applied=4_000)}))
    behind = view(current | {3: group(1, applied=3_999)})
    assert "may fail" not in texts(behind)
    assert server_state(behind, 3).text == "behind"


def test_a_server_that_cannot_catch_up_is_reported() -> None:
    """The leader has compacted the entries that the server needs next."""
    others = [MemberProgress(server=3, matched=5, is_heard=True, lacks_entries=True)]
    said = texts(view({1: group(1, others=others), 2: group(1), 3: group(1)}))
    assert "Server 3 lacks entries of shard 0 that the other servers no longer keep" in said
    assert "If one more voting server fails, work stops" in said


def test_a_wrong_clock_is_reported() -> None:
    """Each server reports its own clock offset."""
    cluster = view({1: group(1), 2: group(1), 3: group(1)}, clock_ahead_seconds={2: -0.4, 3: -3600.2})
    assert "The clock of server 3 is 3,600 s behind those of the other servers: correct it." in texts(cluster)
    assert "clock of server 2" not in texts(cluster)


def test_more_copies_than_servers_are_reported() -> None:
    """Otherwise the operator expects the cluster to survive two failures."""
    groups = {server: group(1) for server in (1, 2, 3)}
    warning = "3 servers cannot store 5 copies of each shard: start 2 more"
    assert warning in texts(view(groups, copies=dict.fromkeys(groups, 5)))
    assert texts(view(groups, copies=dict.fromkeys(groups, 3))) == "1 of 3 servers may fail."
    assert "cannot store" not in texts(view(groups, 5, copies=dict.fromkeys(groups, 5)))


def test_a_single_server_is_alone() -> None:
    """It says how to add others."""
    assert texts(view({1: group(1, voters=[1])}, members=0)) == (
        "This server is not part of a cluster: start others with --join and its address."
    )


def test_a_full_disk_of_a_single_server_is_reported() -> None:
    """It has no other servers that could report it."""
    [full] = advice(view({1: group(1, voters=[1])}, members=0, disk_space={1: 2}, free_bytes={1: 300 << 20}))
    assert full.text == "The disk of server 1 is full (300 MiB free), so it refuses new runs: free some space."


def test_two_servers_need_a_third_one() -> None:
    """The second one has no vote."""
    cluster = view({1: group(1, voters=[1], learners=[2]), 2: group(1, voters=[1], learners=[2])}, members=2)
    assert texts(cluster) == "With two servers, neither may fail: start a third one with --join."


def test_a_missing_leader_is_reported_first() -> None:
    """Two of three servers have failed: there is no work that a further failure could stop."""
    cluster = view({1: group(0)})
    assert summary(cluster).text == (
        "WORK HAS STOPPED in shard 0: there is no leader, because servers 2 and 3 do not answer."
    )
    assert "may fail" not in texts(cluster)
    assert "If one more" not in texts(cluster)


def with_stopped_shard(**fields: Any) -> ClusterView:
    """Returns five servers, of which 2 and 3 are silent: shard 0 has stopped, and shard 1 works."""
    stopped, working = group(0), group(4, [1, 4, 5], shard="1")
    return view({1: [stopped, working], 4: [working], 5: [working]}, **({"members": 5} | fields))


@pytest.mark.parametrize("seconds", [0.0, 500.0])
def test_a_stopped_shard_needs_its_servers(seconds: float) -> None:
    """It can neither be copied nor change its members, also if the removal of one has begun."""
    delays = PlacementDelays(silent=[PlacementDelays.Server(server=it, seconds=seconds) for it in (2, 3)])
    members = [member(1), member(2, state=SERVER_LEAVING), member(3), member(4), member(5)]
    said = texts(with_stopped_shard(members=members, delays={1: delays}))
    for server in (2, 3):
        assert f"Server {server} does not answer: start it again with its data" in said
    assert "Runs in shard 1 continue." in said
    assert "`lh cluster recover-shards`" in said
    for wrong in ("--unsafe", "need not start", "take over", "taking over", "lh cluster remove", "it stops when"):
        assert wrong not in said


def test_no_voter_of_a_stopped_shard_can_be_removed() -> None:
    """Neither a silent one nor the one with the last copy."""
    cluster = with_stopped_shard()
    assert [server for server in cluster.servers if removal_obstacle(cluster, server)] == [1, 2, 3]
    assert "First start servers 2 and 3 again" in str(removal_obstacle(cluster, 2))
    assert removal_obstacle(view({1: group(1, others=peers(3)), 2: group(1)}), 3) is None


def test_an_election_is_no_incident() -> None:
    """Each transfer of leadership and each restart causes one."""
    said = summary(view({1: group(0, term=5), 2: group(1), 3: group(0, term=5)}))
    assert said.tone == "busy"
    assert said.text.startswith("Shard 0 elects a new leader, which takes a second or two with fast disks.")
    assert "network" not in said.text


def test_each_state_of_a_server_has_a_name() -> None:
    """The worst one counts."""
    members = [
        member(1),
        member(2, state=SERVER_DRAINING),
        member(3, state=SERVER_LEAVING),
        member(4, state=SERVER_JOINING),
        member(5),
        member(6),
        member(7, state=SERVER_REMOVED),
    ]
    voters = [1, 2, 3, 5, 6]
    cluster = view({server: group(1, voters) for server in (1, 2, 3, 5)}, members, disk_space={5: 2})
    states = {server: server_state(cluster, server).text for server in cluster.servers}
    assert states == {1: "works", 2: "draining", 3: "leaving", 4: "joining", 5: "disk full", 6: "silent"}
    assert "Server 3 is leaving: it stops when the others have copies of shard 0." in texts(cluster)
    assert "The disk of server 5 is full" in texts(cluster)
    assert "Server 4" not in texts(cluster)


@pytest.mark.parametrize(
    ("seconds", "sentence"),
    [
        (530.0, "If it is not back within 9 minutes, other servers take over its shards."),
        (10.0, "within 1 minute,"),
        (0.0, "Server 3 has been silent for a long time: other servers are taking over replicas of its shards."),
    ],
)
def test_a_silent_server_is_replaced_after_a_while(seconds: float, sentence: str) -> None:
    """The server that plans the replicas knows when."""
    delays = PlacementDelays(silent=[PlacementDelays.Server(server=3, seconds=seconds)])
    assert sentence in texts(view({1: group(1, others=peers(3)), 2: group(1)}, delays={2: delays}))


def test_shards_without_space_are_counted() -> None:
    """A long list names the first ones."""
    groups = {server: group(1) for server in (1, 2, 3)}
    one, many = (PlacementDelays(without_space=map(str, range(number))) for number in (1, 200))
    assert "Shard 0 lacks a copy, because no other server has space: add a server" in texts(
        view(groups, delays={1: one})
    )
    assert "200 shards (0, 1, 2, 3, …) lack a copy" in texts(view(groups, delays={1: many}))


def test_a_zone_with_most_copies_is_reported() -> None:
    """For the shards of which it has most: others have theirs in different zones."""
    members = [member(1, zone="a"), member(2, zone="a"), member(3, zone="b"), member(4, zone="c")]
    risky, safe = group(1, [1, 2, 3]), group(1, [1, 3, 4], shard="1")
    cluster = view({1: [risky, safe], 2: [risky], 3: [risky, safe], 4: [safe]}, members)
    assert "Work in shard 0 stops if zone a fails" in texts(cluster)
    everything = view({server: group(1) for server in (1, 2, 3)}, members[:3])
    assert "Work stops if zone a fails, because servers 1 and 2 are the majority" in texts(everything)


def moving(**fields: object) -> ShardStatus:
    """Returns shard 0 while server 4 replaces server 3."""
    return group(1, planned=[1, 2, 4], planned_ms=1_000, **fields)


@pytest.mark.parametrize(
    ("fourth", "copy", "expected"),
    [
        ([], ReplicaCopy(shard="0", source=1, copied_bytes=60, total_bytes=100), (0.6, "server 1 sends the data")),
        ([], ReplicaCopy(shard="7", source=1), (None, "waits until server 4 has shard 7")),
        ([], ReplicaCopy(), (None, "waits for server 4 to begin")),
        ([group(1, applied=70)], ReplicaCopy(), (None, "nearly complete")),
        (None, ReplicaCopy(), (None, "waits for server 4, which does not answer")),
    ],
)
def test_a_move_says_what_it_waits_for(
    fourth: list[ShardStatus] | None, copy: ReplicaCopy, expected: tuple[float | None, str]
) -> None:
    """From the copy in progress on the new server."""
    groups: dict[int, ShardStatus | list[ShardStatus]] = {1: moving(others=peers()), 2: moving(), 3: moving()}
    if fourth is not None:
        groups[4] = fourth
    cluster = view(groups, 4, copy={4: copy})
    [move] = cluster.moves
    assert (move.shard, move.going, move.coming, move.planned_ms) == ("0", [3], [4], 1_000)
    assert (move.progress, move.state) == expected


def test_the_second_of_two_servers_is_complete_without_a_vote() -> None:
    """Its shard moves only until it has the data."""
    two = group(1, (1,), learners=[2], planned=[1, 2])
    assert [move.coming for move in view({1: two, 2: ShardStatus(shard="0", leader=1)}, 2).moves] == [[2]]
    assert view({1: two, 2: two}, 2).moves == []


def test_the_server_that_reports_may_get_the_copy() -> None:
    """It has the name of the shard before it has the data."""
    copy = ReplicaCopy(shard="0", source=1, copied_bytes=1, total_bytes=4)
    unstored = ShardStatus(shard="0", leader=1)
    [move] = view({4: unstored, 1: moving(others=peers()), 2: moving(), 3: moving()}, 4, copy={4: copy}).moves
    assert move.progress == 0.25


def test_servers_store_different_shards() -> None:
    """A server has no lag in shards that it does not store, and one may fail although each shard has three copies."""
    voters = [[1, 2, 3], [2, 3, 4], [3, 4, 1]]
    shards = [group(found[0], found, shard=str(number), applied=9_000) for number, found in enumerate(voters)]
    remote = ShardStatus(shard="1", leader=2, term=4)
    cluster = view(
        {server: [it for it in shards if server in it.voters] + [remote] * (server == 1) for server in (1, 2, 3, 4)},
        4,
    )
    assert [cluster.lag(server) for server in cluster.servers] == [0, 0, 0, 0]
    assert [cluster.stored(server) for server in (1, 2)] == [["0", "2"], ["0", "1"]]
    assert texts(cluster) == "1 of 4 servers may fail."


def test_a_failure_replaces_the_advice_to_start_a_server() -> None:
    """03/E-1842: the reason of a server that reports again is outdated."""
    members = [member(1), member(2, failure="old"), member(3, failure="its log is damaged")]
    found = advice(view({1: group(1, others=peers(3)), 2: group(1)}, members))
    assert [it.text for it in found] == ["Server 3 has stopped, and reported: its log is damaged."]
