"""Some points of the kill walk (`make kill-walk` tests all): a disk fault at a certain call of a script."""

from pathlib import Path

import pytest

from tests.faults.script import Script
from tests.faults.tracing import SURFACES, Fault, TracedServer, needs_strace
from tests.faults.walk import doctor, run_script, run_with_fault

SURFACE = {surface.name: surface for surface in SURFACES}


@pytest.mark.slow
@needs_strace
@pytest.mark.parametrize(
    ("surface", "call", "kind", "number"),
    [
        ("identity", "rename", "KILL", 1),
        ("segments", "fdatasync", "KILL", 3),
        ("segments", "write", "ENOSPC", 2),
        ("log", "fdatasync", "KILL", 20),
        ("log", "fdatasync", "EIO", 12),
        ("log", "pwrite64", "EIO", 1),  # while its shards recover for the first time
        ("log", "pwrite64", "EIO", 2),  # while it starts for the first time
        ("log", "rename", "KILL", 1),
        ("store", "write", "KILL", 9),
        ("store", "fdatasync", "EIO", 4),
        ("meta", "fdatasync", "EIO", 6),  # while it stops
    ],
)
def test_a_disk_fault_loses_and_repeats_nothing(
    surface: str, call: str, kind: str, number: int, tmp_path: Path
) -> None:
    """03/E-001, E-961, 04/TW-22, TW-23: see walk.run_with_fault. A fault that did not happen proves nothing."""
    assert run_with_fault(Fault(SURFACE[surface], call, kind, number), tmp_path) is not None


@needs_strace
def test_the_creation_of_a_segment_is_retried(tmp_path: Path) -> None:
    """On a full disk, even the creation of a file may fail; then there is no file to remove either."""
    fault = Fault(SURFACE["new segments"], "openat", "ENOSPC", 3)
    server = TracedServer(tmp_path / "data", fault)
    script = Script()
    try:
        assert run_script(server, script), server.log()
        assert server.happened
    finally:
        server.kill()
        script.close()
    doctor(tmp_path / "data")
