"""The control loops of 200 servers in ten zones with 1,024 shards come to rest, and cost a server no more than with 20.

`make placement-seeds` runs more seeds.
"""

from __future__ import annotations

import gc
import os
import random
from collections import Counter
from collections.abc import Iterator

import pytest

from littlehorse._server.cluster.placement import placement_planner
from littlehorse._server.cluster.placement.server_loads import Placement
from littlehorse._server.cluster.placement.slot_plan import owners_of
from littlehorse._server.settings.setting import SHARDS_MAX
from tests.server.cluster.simulation import messages
from tests.server.cluster.simulation.large import ZONES, LargeCluster
from tests.server.cluster.simulation.servers import REPLACE_AFTER_SECONDS
from tests.server.cluster.simulation.test_convergence import cause_trouble, check

SEEDS = int(os.environ.get("LH_LARGE_SEEDS", "2"))
SERVERS = 200
EVENTS = 4
REST_SECONDS = 1.5 * REPLACE_AFTER_SECONDS
RESTS_MAX = 20


@pytest.fixture(autouse=True)
def saved_time(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Leaders move after two rounds instead of twenty, and garbage is collected once per test."""
    monkeypatch.setattr(placement_planner, "ROUNDS_BEFORE_BALANCING", 2)
    gc.disable()
    yield
    gc.collect(0)
    gc.enable()


def stop_zone(cluster: LargeCluster, zone: str, *, for_long: bool) -> list[int]:
    """Kills all servers of a zone, and returns them."""
    servers = [server for server in cluster.running if cluster.zones[server] == zone]
    assert cluster.can_lose(set(servers))
    for server in servers:
        cluster.stop(server, for_long=for_long)
    return servers


def run_seed(seed: int) -> None:
    """Single servers fail, join and leave in all seeds. In some, a zone fails first, or shards are added meanwhile."""
    chance = random.Random(seed)
    shards = SHARDS_MAX - chance.choices([0, 1, 10], [7, 2, 1])[0]
    cluster = LargeCluster(chance, SERVERS, shards, SHARDS_MAX)
    if outage := chance.choices([0, 9, 2 * REPLACE_AFTER_SECONDS], [78, 20, 2])[0]:
        stopped = stop_zone(cluster, chance.choice(ZONES), for_long=outage > REPLACE_AFTER_SECONDS)
        cluster.run(outage)
        for server in stopped:
            cluster.start(server)
    cause_trouble(cluster, ZONES, EVENTS)
    for _ in range(RESTS_MAX):
        before = cluster.activity
        cluster.run(REST_SECONDS)
        if cluster.activity == before:
            break
    else:
        pytest.fail("the cluster keeps changing")
    check(cluster)
    table = cluster.table()
    assert not table.HasField("move")
    assert Counter(owners_of(table)) == dict.fromkeys(range(SHARDS_MAX), 1)
    assert {cluster.opened[server] for server in cluster.running} == {SHARDS_MAX}
    replicas = Counter(server for shard in range(SHARDS_MAX) for server in cluster.groups[shard].voters)
    assert max(replicas.values()) <= 1.5 * min(replicas.values()), "data are even"


@pytest.mark.parametrize("seed", range(SEEDS))
def test_a_large_cluster_comes_to_rest(seed: int) -> None:
    """Afterwards it is as the documentation promises."""
    run_seed(seed)


def test_a_planner_that_ignores_zones_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    """The seeds can fail."""
    monkeypatch.setattr(Placement, "zone_sizes", lambda _self, _replicas: Counter({"": 0}))
    with pytest.raises(AssertionError, match="Group"):
        run_seed(0)


def message_rates(servers: int) -> list[messages.MessageRates]:
    """Returns the rates at rest, while a zone is silent, and while its replicas are replaced."""
    shards = SHARDS_MAX * servers // SERVERS
    cluster = LargeCluster(random.Random(0), servers, shards, shards)
    rates = [messages.measure(cluster)]
    stop_zone(cluster, ZONES[-1], for_long=True)
    rates.append(messages.measure(cluster))
    cluster.run(REPLACE_AFTER_SECONDS - messages.WINDOW_SECONDS)
    copied = cluster.copied
    rates.append(messages.measure(cluster))
    assert cluster.copied > copied
    return rates


@pytest.mark.slow
def test_messages_per_server_do_not_grow_with_the_cluster() -> None:
    """Both clusters have the same number of shards per server."""
    for small, large in zip(message_rates(SERVERS // 10), message_rates(SERVERS), strict=True):
        print(f"20 servers: {small}; 200 servers: {large}")
        assert large.control_loops <= 2 * small.control_loops
        assert large.total <= 2 * small.total
