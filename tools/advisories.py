"""Searches for published advisories about the packages in the lock files, for `make verify`.

Fails for each finding without a reason in advisories.toml. If a tool or the network is missing, it prints one line and
does not fail, except with `--strict`, as in `make advisories`.
"""

import json
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

ROOT = Path(__file__).resolve().parents[1]
REASONS = ROOT / "tools" / "advisories.toml"
# Timeout for some hundred packages. A slower tool does not respond at all.
TIMEOUT_S = 180

Report = dict[str, Any]


class Finding(NamedTuple):
    """An advisory about a package of a lock file. It may have several ids."""

    ids: tuple[str, ...]
    package: str


class QueryFailed(Exception):
    """The databases could not be queried. The message has the reason."""


def cargo_findings(reports: list[Report]) -> Iterator[Finding]:
    """Yields the findings of `cargo audit --json`, without crates that are merely unmaintained."""
    for found in (found for report in reports for found in report["vulnerabilities"]["list"]):
        advisory, package = found["advisory"], found["package"]
        yield Finding((advisory["id"], *advisory.get("aliases", [])), f"{package['name']} {package['version']}")


def pip_findings(reports: list[Report]) -> Iterator[Finding]:
    """Yields the findings of `pip-audit --format json`. Raises QueryFailed if the index knows none of the packages."""
    packages = [package for report in reports for package in report["dependencies"]]
    audited = [package for package in packages if "skip_reason" not in package]
    if not audited:
        raise QueryFailed("the index says nothing about these packages")
    for package in audited:
        for found in package["vulns"]:
            yield Finding((found["id"], *found.get("aliases", [])), f"{package['name']} {package['version']}")


def run_tool(command: list[str]) -> Report:
    """Returns the JSON output of a tool. Raises QueryFailed if the tool is missing or has no valid output."""
    try:
        done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=TIMEOUT_S)
    except FileNotFoundError:
        raise QueryFailed("it is not installed") from None
    except subprocess.TimeoutExpired:
        raise QueryFailed(f"no answer within {TIMEOUT_S} seconds") from None
    try:
        report = json.loads(done.stdout)
    except ValueError:  # both tools exit with 1 for findings, and for a network that refuses
        report = None
    if not isinstance(report, dict):
        lines = done.stderr.strip().splitlines() or [f"it ended with {done.returncode}"]
        raise QueryFailed(next((line for line in lines if "error" in line.lower()), lines[-1]).strip())
    return report


def main(is_strict: bool) -> int:
    """Prints findings and failed queries. Returns 1 if a finding has no reason, or a strict query fails."""
    reasons = tomllib.loads(REASONS.read_text())
    python = sorted([*ROOT.glob("requirements/*.txt"), ROOT / "loadtest" / "requirements.txt"])
    flags = ["--format", "json", "--desc", "off", "--progress-spinner", "off", "--no-deps", "--disable-pip"]
    failed = False
    for name, commands, read in (
        ("Cargo.lock", [["cargo", "audit", "--json"]], cargo_findings),
        # One file per call: it refuses duplicate packages, and these files are for separate environments.
        ("requirements", [["pip-audit", *flags, "--requirement", str(file)] for file in python], pip_findings),
    ):
        tool = " ".join(commands[0][:2]) if commands[0][0] == "cargo" else commands[0][0]
        try:
            findings = dict.fromkeys(read([run_tool(command) for command in commands]))
        except QueryFailed as reason:
            print(f"{name}: not compared with published advisories by `{tool}`: {reason}")
            failed |= is_strict
            continue
        for finding in findings:
            if not any(reasons.get(id, {}).get("reason", "").strip() for id in finding.ids):
                failed = True
                advice = f"renew it, or say in {REASONS.name} why it is harmless"
                print(f"{name}: {finding.package} has {finding.ids[0]}: {advice}")
    return int(failed)


if __name__ == "__main__":
    sys.exit(main(is_strict="--strict" in sys.argv))
