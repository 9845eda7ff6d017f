"""Runs a short nemesis soak, and shows that its checks find faults. `make nemesis-soak` also judges the times."""

from __future__ import annotations

from pathlib import Path

import pytest

from littlehorse.client import RunFailed
from tests import programs
from tests.server.cluster.live.nemesis.customers import faults_of_payments, faults_of_search
from tests.server.cluster.live.nemesis.faults import FAULTS
from tests.server.cluster.live.nemesis.soak import Nemesis, Settings, schedule
from tests.server.cluster.live.test_cluster import CHECKER

FAILED = RunFailed("timed out", "ERROR", "TIMEOUT", None)


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_sick_servers_lose_and_repeat_nothing(tmp_path: Path) -> None:
    """A table is damaged and a server is frozen at the same time, during a split."""
    programs.build("lh_sim")
    soak = Nemesis(tmp_path, Settings(faults=2, only="freeze,flip-table", pairs=1, long=0))
    soak.run()
    soak.check_history(CHECKER)
    print(soak.summary())
    assert soak.violations == []
    assert [soak.counts[name] for name in ("faults", "splits")] == [2, 1]


def test_a_seed_has_every_fault_and_change() -> None:
    """Splits are limited, and go on until the end."""
    rounds = list(schedule(Settings(faults=300)))
    assert rounds == list(schedule(Settings(faults=300))) != list(schedule(Settings(faults=300, seed=2)))
    assert sum(len(it.faults) for it in rounds) == 300
    assert {it.faults for it in rounds} > {(kind,) for kind in FAULTS}
    assert {(it.faults[0], it.change) for it in rounds} >= {(kind, it) for kind in FAULTS for it in ("move", "backup")}
    assert {kind for it in rounds if it.seconds > 15 for kind in it.faults} == FAULTS.keys()
    splits = [number for number, it in enumerate(rounds) if it.change == "split"]
    assert (len(splits), splits[-1] > 0.8 * len(rounds)) == (Settings.splits, True)


@pytest.mark.parametrize(
    ("result", "notes", "fault"),
    [
        ("a", "began a,returned a", ""),
        (FAILED, "", ""),
        ("b", "began a,began b,returned b", "charged 2 times"),
        (FAILED, "began a,returned a", "lost its result"),
        (FAILED, "began a", "lost its result"),
        ("b", "began a,returned a", "lost its result"),
        ("a", "", "lost its result"),
    ],
)
def test_doubled_and_lost_payments_are_found(result: str | RunFailed, notes: str, fault: str) -> None:
    found = "".join(faults_of_payments({"order": result}, [f"order {it}" for it in notes.split(",") if it]))
    assert fault in found if fault else not found


def test_a_wrong_search_is_found() -> None:
    assert [len(list(faults_of_search(found, "ab"))) for found in ("ba", "a", "abb", "abc")] == [0, 1, 1, 1]
