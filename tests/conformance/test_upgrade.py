"""The rows for values and searches also pass with workers of release 0.4.0, and while a cluster is upgraded.

The cluster needs a build of the last release, with its server:

LH_LAST_RELEASE=../older/.venv/bin/lh pytest tests/conformance/test_upgrade.py
"""

import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import pytest

from tests.conformance.disturbances import DISTURBANCES, Disturbance, Server
from tests.conformance.rows import Row
from tests.conformance.sites import Site
from tests.conformance.stage import Stage
from tests.conformance.trial import play
from tests.conformance.ways.interface import Access
from tests.durable.teams.company import Company, started_forker
from tests.released.cluster_upgrade import upgrade
from tests.server.cluster.live.servers import cluster

pytestmark = pytest.mark.slow

ReleasedCommands = Callable[[Stage], Company]

WITH_RELEASED_WORKERS = [
    "workflow,start,HTTP,none",
    "workflow,start,released client,none",
    "workflow,schedule,by name,none",
    "workflow,event to a run,lh,renamed field",
    "workflow,event to a key,webhook,none",
    "workflow,event before the start,lh,new field",
    "workflow,answer,dashboard,none",
    "workflow,correction,lh,none",
    "workflow,search,HTTP,renamed field",
    "child,request,typed client,none",
    "child,read,lh,none",
    "job,start,HTTP,none",
    "job,supplied result,lh,none",
    "external task,read,HTTP,none",
]
"""This build deploys their programs."""

DURING_UPGRADE = [
    "workflow,event to a run,typed client,none",
    "workflow,search,HTTP,renamed field",
    "child,start,released client,none",
    "job,read,lh,none",
]
"""Release 0.4.0 deploys their programs. Its versions take files only from Python (03/E-6302)."""


@pytest.fixture(scope="module")
def released_forker(released_python: Callable[[], Path]) -> Iterator["subprocess.Popen[str]"]:
    with started_forker(str(released_python())) as process:
        yield process


@pytest.fixture
def released(released_forker: "subprocess.Popen[str]", tmp_path: Path) -> Iterator[ReleasedCommands]:
    """Returns what runs the commands of release 0.4.0, with the settings of a stage."""
    with ExitStack() as stack:

        def commands_for(stage: Stage) -> Company:
            logs = tmp_path / "released"
            logs.mkdir()
            company = Company(released_forker, logs, stage.access.address)
            company.environment = stage.company.environment
            stack.callback(company.close)
            return company

        yield commands_for


@pytest.mark.parametrize("row", [Row.parse(text) for text in WITH_RELEASED_WORKERS], ids=str)
def test_row_with_released_workers(
    row: Row,
    site_for: Callable[[Server], Site],
    forker: "subprocess.Popen[str]",
    released: ReleasedCommands,
    clocks: Callable[[str], None],
    tmp_path: Path,
) -> None:
    """03/E-5150, E-6302."""

    def use_released_workers(stage: Stage) -> None:
        stage.workers = released(stage)

    clocks("Europe/Berlin")
    disturbance = replace(DISTURBANCES[row.disturbance], before=use_released_workers)
    assert play(row, site_for(disturbance.server), forker, tmp_path, disturbance) == []


@pytest.mark.skipif("LH_LAST_RELEASE" not in os.environ, reason="LH_LAST_RELEASE names no `lh` of the last release")
@pytest.mark.parametrize("finishes", [False, True], ids=["halfway", "to the end"])
@pytest.mark.parametrize("row", [Row.parse(text) for text in DURING_UPGRADE], ids=str)
def test_row_during_a_rolling_upgrade(
    row: Row,
    finishes: bool,
    forker: "subprocess.Popen[str]",
    released: ReleasedCommands,
    clocks: Callable[[str], None],
    tmp_path: Path,
) -> None:
    """The server that clients call is upgraded first. The others, the worker and the program may follow mid-run."""
    clocks("Europe/Berlin")
    named = DISTURBANCES[row.disturbance]
    with cluster(tmp_path, size=3, shards=2) as servers:
        for server in servers.servers:
            server.program = os.environ["LH_LAST_RELEASE"]
        servers.start_first()
        servers.grow()
        first, *others = servers.servers

        def begin(stage: Stage) -> None:
            stage.deployers = stage.workers = released(stage)

        def finish(stage: Stage) -> None:
            for server in others:
                upgrade(servers, server)
            stage.deployers = stage.workers = stage.company
            stage.replace_worker()
            stage.deploy()
            named.strike(stage)

        upgrade(servers, first)
        disturbance = Disturbance(begin, finish if finishes else named.strike, edit=named.edit)
        assert play(row, Site(first, Access(first.address)), forker, tmp_path, disturbance) == []
