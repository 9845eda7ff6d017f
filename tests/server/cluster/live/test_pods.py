"""The pods of `kubernetes-three.yaml` form one cluster, and survive restarts at which all get new addresses."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.server.cluster.live import pods
from tests.server.cluster.live.pods import Pods

START_SECONDS = 120.0
# Restarts of all pods; POD_RESTARTS=10 repeats what a release must survive.
RESTARTS = int(os.environ.get("POD_RESTARTS", "2"))


@pytest.fixture
def running(tmp_path: Path) -> Iterator[Pods]:
    """Three pods that are ready."""
    if reason := pods.missing():
        pytest.skip(reason)
    with Pods(tmp_path) as three:
        three.start(*three.names)
        three.wait_ready(START_SECONDS)
        yield three


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_pods_survive_new_addresses_and_lost_disks(running: Pods) -> None:
    """Nothing that was stored is lost, and the pods never form a second cluster."""
    first, *others = running.names
    stored = []
    for restart in range(RESTARTS):
        stored.append(f"tenant-{restart}")
        done = running.run(others[restart % 2], "lh", "put", "tenant", stored[-1])
        assert done.returncode == 0, done.stderr
        for name in running.names:
            running.kill(name)
        running.start(*running.names)
        running.wait_ready(START_SECONDS)
    running.kill(first)
    shutil.rmtree(running.data_dir(first))
    running.start(first)
    running.wait_ready(START_SECONDS)
    for name in running.names:
        found = running.run(name, "lh", "search", "tenant").stdout
        assert all(tenant in found for tenant in stored), (name, found)
    status = running.run(first, "lh", "cluster", "status").stdout
    assert "1 of 3 servers may fail." in status
