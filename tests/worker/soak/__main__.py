"""Disturbs real workers and their server: `python -m tests.worker.soak --faults 200 --seed 1`."""

from __future__ import annotations

import argparse
import shutil
import sys
import tempfile
import time
from pathlib import Path

from tests.worker.soak.run import Plan, WorkerSoak


def main() -> int:
    """Runs a soak and prints its outcome; returns the exit code."""
    parser = argparse.ArgumentParser(prog="tests.worker.soak", description=__doc__)
    parser.add_argument("--faults", type=int, default=200)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--without-extension", action="store_true", help="have the workers use only gRPC")
    chosen = parser.parse_args()
    began, folder = time.monotonic(), Path(tempfile.mkdtemp(prefix="lh-workers-"))
    print(f"records and logs are in {folder}, which stays if the soak fails", flush=True)
    outcome = WorkerSoak(Plan(**vars(chosen)), folder).run()
    print(f"faults: {dict(outcome.faults)}\nruns: {dict(outcome.runs)}\ncalls: {dict(outcome.calls)}")
    print(f"{outcome.unfinished} calls did not reach their end; {time.monotonic() - began:.0f} s")
    print("\n".join(outcome.violations) or "no violation")
    if not outcome.violations:
        shutil.rmtree(folder)
    return 1 if outcome.violations else 0


if __name__ == "__main__":
    sys.exit(main())
