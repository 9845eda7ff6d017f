"""Searches and counts return what a scan in Python does. `LH_SEARCH_SEEDS=0:1000` tries further seeds.

Each seed applies some operations and then searches. Twenty seeds share a server, so that its runs have a long history.
"""

import os
from contextlib import ExitStack
from pathlib import Path
from random import Random

import pytest

from tests.released import copies
from tests.released.test_data import doctor
from tests.server.cluster.live.servers import Cluster
from tests.server.search import first_version, second_version, third_version
from tests.server.search.model import VALUES
from tests.server.search.shop import STORED_RUNS, VERSIONS, WORKFLOW, Shop, open_shop

SEEDS_PER_SERVER = 20
FIRST_SEED, END_SEED = map(int, os.environ.get("LH_SEARCH_SEEDS", "0:20").split(":"))


@pytest.mark.parametrize("first_seed", range(FIRST_SEED, END_SEED, SEEDS_PER_SERVER))
def test_searches_equal_a_scan(tmp_path: Path, first_seed: int) -> None:
    """07/E-5200, E-5202, E-5203, E-5210, E-5211, E-5212, E-6321."""
    seeds = range(first_seed, first_seed + SEEDS_PER_SERVER)
    *releases, split = Random(first_seed).sample(seeds[3:-3], 4)
    later_versions = dict(zip(sorted(releases), VERSIONS[1:], strict=True))
    found = 0
    with open_shop(tmp_path / "data") as shop:
        shop.release(first_version.purchase)
        for seed in seeds:
            random = Random(seed)
            if seed in later_versions:
                shop.release(later_versions[seed])
                shop.start(random)
            if seed == split:
                shop.split()
            shop.operate(random, 3)
            found += shop.check(random, 5)
        shop.prune()
        assert shop.check(random, 20)
    assert found > len(seeds)


@pytest.mark.parametrize("commit", [pytest.param("a517ba87", id="0.3.0"), pytest.param("163dba0a", id="0.4.0")])
def test_runs_of_an_earlier_release_are_found(tmp_path: Path, commit: str) -> None:
    """07/E-5201, E-6321. Further operations move some runs of 0.3.0 to the new index."""
    folder = copies.unpack(Path(__file__).with_name(f"runs-{commit}.tar.xz"), tmp_path)
    random = Random(FIRST_SEED + 1)
    with open_shop(folder / "server") as shop:
        shop.runs = STORED_RUNS.validate_json((folder / "runs.json").read_bytes())
        shop.version = 2
        assert shop.check(random, 50)
        shop.serve(first_version.purchase)
        shop.serve(second_version.purchase)
        shop.split()
        shop.operate(random, 15)
        shop.release(third_version.purchase)
        shop.start(random)
        shop.operate(random, 15)
        assert shop.check(random, 50)
    assert "shard 1 " in doctor(folder / "server")


@pytest.mark.slow
@pytest.mark.parametrize("servers", [3, 4])
def test_the_servers_of_a_cluster_agree(tmp_path: Path, servers: int) -> None:
    """07/E-5200: with four servers, some shards are read remotely."""
    cluster = Cluster(tmp_path, servers, shards=3, copies=3)
    with ExitStack() as stack:
        for server in cluster.servers:
            stack.callback(server.kill)
        cluster.start_first()
        cluster.grow()
        shops = [Shop(server, stack) for server in cluster.servers]
        shops[0].fill(Random(2), 50)
        for seed, shop in enumerate(shops):
            shop.runs, shop.version = shops[0].runs, shops[0].version
            assert shop.check(Random(seed), 15)


def test_pages_neither_repeat_nor_skip_while_runs_change(tmp_path: Path) -> None:
    """07/S-3, E-5200: between two pages, runs start, end, are rerun and continue as new."""
    random = Random(3)
    with open_shop(tmp_path / "data") as shop:
        shop.fill(random, 24)
        for newest_first in (True, False):
            before = {run.id for run in shop.runs}
            seen: list[str] = []
            cursor = None
            while cursor or not seen:
                page = shop.client.list_runs(
                    WORKFLOW,
                    status=["RUNNING", "COMPLETED", "EXCEPTION"],
                    variables={"customer": VALUES["customer"]},
                    newest_first=newest_first,
                    limit=4,
                    cursor=cursor,
                )
                seen += [row.id for row in page.rows]
                cursor = page.next_cursor
                shop.start(random)
                shop.end(random, random.choice([run for run in shop.runs if run.status == "RUNNING"]))
                shop.operate(random, 2)
            assert len(seen) == len(set(seen))
            assert before <= set(seen)
