"""Provides the servers for the suites. `make bench-suites` builds what they need first."""

import contextlib
import itertools
from collections.abc import Iterator

import pytest
from pytest_benchmark.fixture import BenchmarkFixture

from bench.clusters.local import Layout, cluster_view, local_cluster
from bench.contract import Contract, task
from bench.server import listed_addresses
from bench.summary import Durability

SPEC = "suite"
TASK_SPEC = "suite-task"


def pytest_addoption(parser: pytest.Parser) -> None:
    """Adds the options that choose the servers."""
    parser.addoption("--cluster", type=int, default=1, metavar="N", help="start N servers")
    parser.addoption("--servers", type=listed_addresses, metavar="HOST:PORT,...", help="use these running servers")


@pytest.fixture(scope="session")
def addresses(pytestconfig: pytest.Config, tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[str]]:
    """The servers of `--servers`, or new servers of this revision."""
    if existing := pytestconfig.getoption("servers"):
        yield existing
        return
    layout = Layout(pytestconfig.getoption("cluster"))
    with local_cluster(layout, tmp_path_factory.mktemp("servers") / "data") as cluster:
        yield cluster.addresses


@pytest.fixture(scope="session")
def contracts(addresses: list[str]) -> Iterator[Iterator[Contract]]:
    """Connections to each server in turn. The runs of `SPEC` end at once, and those of `TASK_SPEC` get no worker."""
    with contextlib.ExitStack() as stack:
        opened = [stack.enter_context(Contract(address)) for address in addresses]
        opened[0].put_wf_spec(SPEC, [])
        opened[0].put_task_def(TASK_SPEC)
        opened[0].put_wf_spec(TASK_SPEC, [task(TASK_SPEC)])
        yield itertools.cycle(opened)


@pytest.fixture
def _described_servers(benchmark: BenchmarkFixture, addresses: list[str]) -> None:
    """Records the shards and copies beside the figures of a test."""
    view = cluster_view(addresses[0])
    durability = Durability(fsync=True, shards=len(view.shards) - 1, replication_factor=len(view.voters["0"]))
    benchmark.extra_info.update(durability.as_keys())
