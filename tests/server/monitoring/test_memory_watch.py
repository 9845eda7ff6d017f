"""Tests that a server reports when it exceeds its memory limit."""

import pytest

from littlehorse._server import engine
from littlehorse._server.monitoring.memory_watch import MemoryWatch

MIB = 1 << 20


def test_only_a_lasting_excess_is_a_problem(caplog: pytest.LogCaptureFixture) -> None:
    """08/E-4003"""
    used_mib = [600] * 5 + [500] + [600] * 13 + [512]
    readings = iter(used_mib)
    watch = MemoryWatch(512 * MIB, lambda: next(readings) * MIB)
    seconds_with_problem = []
    for second in range(len(used_mib)):
        watch.check(second)
        if watch.problems:
            seconds_with_problem.append(second)
    assert seconds_with_problem == [16, 17, 18]
    assert caplog.text.count("more memory than its limit of 512 MiB") == 1


def test_the_memory_of_the_process_counts() -> None:
    limit = engine.resident_bytes() + 128 * MIB
    watch = MemoryWatch(limit, engine.resident_bytes)
    block = b"x" * (256 * MIB)
    watch.check(0)
    watch.check(10)
    assert watch.problems
    del block
