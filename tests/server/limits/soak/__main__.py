"""Kills servers and workers while limited tasks run: `python -m tests.server.limits.soak --kills 100 --seed 1`."""

from __future__ import annotations

import argparse
import sys
import tempfile
import time
from pathlib import Path

from tests.server.limits.soak.run import LimitSoak, Plan, excess


def main() -> int:
    """Runs a soak and prints its outcome; returns the exit code."""
    parser = argparse.ArgumentParser(prog="tests.server.limits.soak", description=__doc__)
    parser.add_argument("--kills", type=int, default=100)
    parser.add_argument("--seed", type=int, default=1)
    chosen = parser.parse_args()
    began = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="lh-limits-") as folder:
        outcome = LimitSoak(Plan(seed=chosen.seed, kills=chosen.kills), Path(folder)).run()
    print(
        f"{outcome.server_kills} servers and {outcome.worker_kills} workers killed, {outcome.runs} runs, "
        f"{outcome.attempts} attempts in {time.monotonic() - began:.0f} s; most at a time: {outcome.most}"
    )
    for name, most in excess(outcome).items():
        print(f"limit {name} was exceeded: {most}")
    return 1 if excess(outcome) else 0


if __name__ == "__main__":
    sys.exit(main())
