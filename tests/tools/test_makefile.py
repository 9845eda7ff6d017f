"""`make` documents itself: every public target has one line."""

import subprocess
from pathlib import Path

TARGETS = {
    "build",
    "release",
    "release-pgo",
    "wheel",
    "run",
    "check",
    "test",
    "test-all",
    "verify",
    "fix",
    "bench",
    "bench-suites",
    "load",
    "load-web",
    "fuzz",
    "sim",
    "kill-walk",
    "status",
}


def test_help_names_every_target(repository: Path) -> None:
    """`make` alone lists the targets in groups, one line each, and builds nothing."""
    done = subprocess.run(["make", "--no-print-directory"], cwd=repository, capture_output=True, text=True, check=True)
    lines = [line for line in done.stdout.splitlines() if line]
    assert [line for line in lines if not line.startswith(" ")][:2] == ["Build and run:", "Check:"]
    rows = [line.split(maxsplit=2) for line in lines if line.startswith(" ")]
    assert {name for _, name, _ in rows} >= TARGETS
    assert all(made == "make" and explained for made, _, explained in rows)


def planned(repository: Path, stamps: Path, target: str) -> str:
    """Returns the commands of a target, given these stamp files of earlier builds."""
    command = ["make", "--no-print-directory", "--dry-run", target, f"STAMPS={stamps}"]
    return subprocess.run(command, cwd=repository, capture_output=True, text=True, check=True).stdout


def test_an_optimised_build_is_not_replaced_by_a_slower_one(repository: Path, tmp_path: Path) -> None:
    """After `make release`, `make build` without a change does nothing. In reverse order, the build is optimised."""
    for stamp in ("prerequisites", "requirements", "model", "quick"):
        (tmp_path / stamp).touch()
    assert "maturin" not in planned(repository, tmp_path, "build")
    assert "maturin develop --locked --release" in planned(repository, tmp_path, "release")
    assert f"touch {tmp_path}/quick {tmp_path}/release" in planned(repository, tmp_path, "release")
    (tmp_path / "release").touch()
    assert "maturin" not in planned(repository, tmp_path, "release")
