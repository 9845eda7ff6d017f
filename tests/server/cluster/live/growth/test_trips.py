"""Replication adds no trip between a worker and its server."""

from pathlib import Path

import pytest

from tests.durable.activation.test_early import require_fewest_trips, serving
from tests.server.cluster.live.servers import cluster


@pytest.mark.slow
def test_an_order_takes_no_more_trips_in_a_cluster(tmp_path: Path) -> None:
    """03/E-1860: the counts are those of the leader."""
    with cluster(tmp_path) as servers:
        for each in servers.servers:
            each.arguments += ("--health", "127.0.0.1:0")
        servers.start_first()
        servers.grow()
        with serving(servers.servers[servers.leader()]) as ready:
            require_fewest_trips(ready)
