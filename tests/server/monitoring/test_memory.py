"""Tests the default memory limit and its division, and the limits of control groups."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from littlehorse._process.cgroups import available_processors
from littlehorse._server.monitoring import memory
from littlehorse.shard.store import StoreMemory

MIB = 1 << 20


def files(root: Path, **contents: str) -> None:
    """Writes these files; `__` in a name is a `/`, `_dot_` a dot."""
    for name, content in contents.items():
        path = root / name.replace("__", "/").replace("_dot_", ".")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(content)


@pytest.mark.parametrize(
    ("membership", "limits", "expected"),
    [
        ("0::/\n", {"memory_dot_max": "536870912\n"}, 512 * MIB),
        ("0::/\n", {"memory_dot_max": "max\n"}, None),
        ("0::/\n", {}, None),
        ("0::/\n", {"memory_dot_max": "max\n", "memory_dot_high": str(400 * MIB)}, 400 * MIB),
        ("0::/\n", {"memory_dot_max": str(300 * MIB), "memory_dot_high": str(400 * MIB)}, 300 * MIB),
        ("0::/a/b\n", {"a__b__memory_dot_max": "max\n", "a__memory_dot_max": str(300 * MIB)}, 300 * MIB),
        ("0::/a/b\n", {"a__b__memory_dot_max": str(200 * MIB), "a__memory_dot_max": str(300 * MIB)}, 200 * MIB),
        # Version 1: the container's own group is mounted as the root, under another path than the process sees.
        (
            "5:cpu,cpuacct:/docker/1f\n4:memory:/docker/1f\n0::/\n",
            {"memory__memory_dot_limit_in_bytes": str(256 * MIB)},
            256 * MIB,
        ),
        ("4:memory:/\n", {"memory__memory_dot_limit_in_bytes": "9223372036854771712\n"}, None),
    ],
)
def test_limits_of_control_groups(
    membership: str, limits: dict[str, str], expected: int | None, tmp_path: Path
) -> None:
    """None = the memory of the machine."""
    files(tmp_path, membership=membership)
    files(tmp_path / "groups", **limits)
    machine = memory.available_bytes(tmp_path / "no such file", tmp_path)
    found = memory.available_bytes(tmp_path / "membership", tmp_path / "groups")
    assert found == (machine if expected is None else min(expected, machine))


@pytest.mark.parametrize(
    ("membership", "quotas", "expected"),
    [
        ("0::/\n", {"cpu_dot_max": "400000 100000\n"}, 4),
        ("0::/\n", {"cpu_dot_max": "50000 100000\n"}, 1),
        ("0::/\n", {"cpu_dot_max": "max 100000\n"}, 64),
        ("0::/\n", {"cpu_dot_max": "9900000 100000\n"}, 64),
        ("0::/a/b\n", {"a__b__cpu_dot_max": "max 100000\n", "a__cpu_dot_max": "250000 100000\n"}, 2),
        (
            "5:cpu,cpuacct:/docker/1f\n3:cpuset:/\n0::/\n",
            {"cpu__cpu_dot_cfs_quota_us": "150000\n", "cpu__cpu_dot_cfs_period_us": "50000\n"},
            3,
        ),
        ("5:cpu:/\n", {"cpu__cpu_dot_cfs_quota_us": "-1\n", "cpu__cpu_dot_cfs_period_us": "100000\n"}, 64),
    ],
)
def test_quotas_of_control_groups(
    membership: str, quotas: dict[str, str], expected: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """03/E-1520: the host has 64 processors."""
    monkeypatch.setattr(os, "cpu_count", lambda: 64)
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: range(64), raising=False)
    files(tmp_path, membership=membership)
    files(tmp_path / "groups", **quotas)
    assert available_processors(tmp_path / "membership", tmp_path / "groups") == expected


@pytest.mark.parametrize(
    ("available", "threads", "limit"),
    [
        (64 << 30, 1, 1024),
        (1 << 30, 1, 512),
        (512 * MIB, 1, 256),
        (100 * MIB, 1, 64),
        (64 << 30, 8, 4608),
        (2 << 30, 24, 1024),
    ],
)
def test_the_default_leaves_half(monkeypatch: pytest.MonkeyPatch, available: int, threads: int, limit: int) -> None:
    """08/E-5050: it grows with the threads, and is at least what a server needs to start."""
    monkeypatch.setattr(memory, "available_bytes", lambda: available)
    assert memory.default_limit(threads) == limit * MIB


@pytest.mark.parametrize("threads", [1, 2, 8, 24, 64])
def test_write_buffers_keep_their_size_on_a_large_machine(monkeypatch: pytest.MonkeyPatch, threads: int) -> None:
    """08/E-5050: the machine has two processors and 4 GiB for each thread."""
    monkeypatch.setattr(memory, "available_bytes", lambda: threads * (4 << 30))
    shares = memory.split(memory.default_limit(threads))
    assert 23 * MIB < StoreMemory.buffer_bytes(shares.stores, stores=threads + 1) < 26 * MIB


@pytest.mark.parametrize("limit", [64, 256, 1024, 16_384])
def test_the_parts_fit_into_the_limit(limit: int) -> None:
    """The limit includes the process itself and the peak of cached runs; with small limits every part still gets
    memory."""
    shares = memory.split(limit * MIB)
    assert min(shares.stores, shares.runs, shares.calls) > limit * MIB // 32
    total = memory.PROCESS_BYTES + shares.stores + memory.RUNS_PEAK * shares.runs + shares.calls
    assert total <= limit * MIB or limit * MIB < memory.RESERVE_BYTES
