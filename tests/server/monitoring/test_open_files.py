"""Tests how the limit of open files is divided between stores and connections."""

from __future__ import annotations

import resource
import sys

import pytest

from littlehorse._server.monitoring import open_files
from littlehorse._server.monitoring.open_files import OpenFiles
from littlehorse._server.settings.setting import SHARDS_MAX
from tests.server.processes import Start, ended

INFINITE = resource.RLIM_INFINITY


@pytest.mark.parametrize(
    ("soft", "hard", "run_shards", "shares", "soft_afterwards"),
    [
        (20_000, 20_000, 1, OpenFiles(512, 10_000), None),
        (1_024, 1 << 20, 1, OpenFiles(512, 10_000), 11_536),
        (1_024, INFINITE, 1, OpenFiles(512, 10_000), 11_536),
        (INFINITE, INFINITE, SHARDS_MAX, OpenFiles(512, 10_000), None),
        (1_024, 4_096, 1, OpenFiles(384, 2_560), 3_840),
        (1_024, 1_024, 1, OpenFiles(96, 256), None),
        (20_000, 20_000, 37, OpenFiles(224, 9_760), None),
        (1_024, 4_096, 64, OpenFiles(32, 1_504), 4_096),
    ],
)
def test_shares(
    monkeypatch: pytest.MonkeyPatch,
    soft: int,
    hard: int,
    run_shards: int,
    shares: OpenFiles,
    soft_afterwards: int | None,
) -> None:
    """The soft limit is raised if necessary and possible; files of the stores are never used for connections."""
    changed: list[tuple[int, int]] = []
    monkeypatch.setattr(resource, "getrlimit", lambda _: (soft, hard))
    monkeypatch.setattr(resource, "setrlimit", lambda _, limits: changed.append(limits))
    assert open_files.divide(10_000, run_shards) == shares
    assert changed == ([] if soft_afterwards is None else [(soft_afterwards, hard)])


def test_macos_has_a_limit_that_it_does_not_report(monkeypatch: pytest.MonkeyPatch) -> None:
    """The soft limit stays within `kern.maxfilesperproc`, although the hard limit is infinite."""
    changed: list[tuple[int, int]] = []
    monkeypatch.setattr(sys, "platform", "darwin")
    monkeypatch.setattr(open_files, "_sysctl", {"kern.maxfilesperproc": 4_096}.get)
    monkeypatch.setattr(resource, "getrlimit", lambda _: (256, INFINITE))
    monkeypatch.setattr(resource, "setrlimit", lambda _, limits: changed.append(limits))
    assert open_files.divide(10_000, 1) == OpenFiles(384, 2_560)
    assert changed == [(3_840, INFINITE)]


@pytest.mark.parametrize("hard", [640, 1_024, 2_000])
def test_largest_number_of_shards(monkeypatch: pytest.MonkeyPatch, hard: int) -> None:
    """A server starts with that number, and with no greater one."""
    monkeypatch.setattr(resource, "getrlimit", lambda _: (hard, hard))
    assert open_files.divide(10_000, open_files.shards_max()).connections >= open_files.CONNECTIONS_MIN
    with pytest.raises(OSError, match="raise the hard limit"):
        open_files.divide(10_000, open_files.shards_max() + 1)


@pytest.mark.parametrize(
    ("hard", "first", "last"),
    [(INFINITE, 1, SHARDS_MAX), (65_536, 1, SHARDS_MAX), (20_000, 1, 64), (20_000, 37, 64), (1_024, 1, 3)],
)
def test_files_for_added_shards(monkeypatch: pytest.MonkeyPatch, hard: int, first: int, last: int) -> None:
    """A running server adds stores within its limit, and can start again with all of them."""
    limits = [(1_024, hard)]
    monkeypatch.setattr(resource, "getrlimit", lambda _: limits[-1])
    monkeypatch.setattr(resource, "setrlimit", lambda _, new: limits.append(new))
    in_use = open_files.divide(10_000, first).total(first)
    for run_shards in range(first, last):
        in_use += open_files.reserve_for_store(in_use, run_shards)
        assert in_use <= limits[-1][0]
    assert hard == INFINITE or in_use <= hard
    assert last <= open_files.shards_max()
    if last < open_files.RESERVED_SHARDS_MIN:
        with pytest.raises(OSError, match="leaves none for another store"):
            open_files.reserve_for_store(in_use, last)


def limited(files: int) -> tuple[str, ...]:
    """Returns a wrapper that sets the hard limit of open files."""
    return "sh", "-c", f'ulimit -n {files} && exec "$0" "$@"'


def test_too_few_open_files_are_an_error(start: Start) -> None:
    """A server that starts with one possible connection would be hard to diagnose; the error names the required
    limit."""
    process = start("--shards", "1", wrapper=limited(600))
    assert process.stdout is not None
    assert process.stdout.readline() == "", "it does not serve"
    code, _, err = ended(process)
    assert code == 78
    assert "1 shards need at least 640, and 10,000 connections need 11,536" in err
