"""`make verify` and published advisories: which of them make it fail."""

import json
import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest

KNOWN = {"id": "RUSTSEC-2024-0437", "aliases": ["CVE-2024-7254"]}


def cargo(*advisories: dict[str, Any]) -> dict[str, Any]:
    """Returns a report of `cargo audit`."""
    package = {"name": "protobuf", "version": "2.28.0"}
    return {"vulnerabilities": {"list": [{"advisory": found, "package": package} for found in advisories]}}


def pip(*advisories: dict[str, Any]) -> dict[str, Any]:
    """Returns a report of `pip-audit`."""
    return {"dependencies": [{"name": "requests", "version": "2.0", "vulns": list(advisories)}], "fixes": []}


@pytest.mark.parametrize(
    ("reports", "code", "expected"),
    [
        ({"cargo": cargo(KNOWN), "pip-audit": pip()}, 0, []),
        ({"cargo": cargo({"id": "RUSTSEC-1"}), "pip-audit": pip()}, 1, ["protobuf 2.28.0 has RUSTSEC-1: renew it"]),
        ({"cargo": cargo(), "pip-audit": pip({"id": "PYSEC-1"})}, 1, ["requests 2.0 has PYSEC-1: renew it"]),
        ({"pip-audit": pip()}, 0, ["Cargo.lock: not compared with published advisories by `cargo audit`"]),
        ({"cargo": None, "pip-audit": None}, 0, ["cargo audit`: no network", "pip-audit`: no network"]),
        ({"cargo": cargo(), "pip-audit": {"dependencies": [{"name": "a", "skip_reason": "?"}]}}, 0, ["says nothing"]),
    ],
)
def test_only_findings_without_a_reason_fail(
    repository: Path, tmp_path: Path, reports: dict[str, Any], code: int, expected: list[str]
) -> None:
    """One line for each, also for a tool that is missing or cannot reach its database."""
    for name, report in reports.items():
        (tmp_path / f"{name}.json").write_text("" if report is None else json.dumps(report))
        tool = tmp_path / name
        # Like the real one, which rejects files that together name a package twice.
        refuses = "case \"$*\" in *--requirement*--requirement*) echo 'error: duplicate' >&2; exit 1;; esac"
        answers = f"/bin/cat '{tmp_path}/{name}.json'\necho 'no network' >&2\nexit 1"
        tool.write_text(f"#!/bin/sh\n{refuses}\n{answers}\n")
        tool.chmod(0o755)
    command = [sys.executable, str(repository / "tools" / "advisories.py")]
    done = subprocess.run(command, env=os.environ | {"PATH": str(tmp_path)}, capture_output=True, text=True)
    lines = done.stdout.splitlines()
    assert (done.returncode, len(lines), done.stderr) == (code, len(expected), "")
    assert all(text in line for text, line in zip(expected, lines, strict=True)), lines


def test_the_nightly_check_fails_without_its_tools(repository: Path, tmp_path: Path) -> None:
    command = [sys.executable, str(repository / "tools" / "advisories.py"), "--strict"]
    done = subprocess.run(command, env=os.environ | {"PATH": str(tmp_path)}, capture_output=True, text=True)
    assert (done.returncode, done.stdout.count("it is not installed")) == (1, 2)
