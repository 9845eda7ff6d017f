"""Disturbs a cluster and its workers: `python -m tests.server.cluster.live.workers.soak --faults 200 --seed 1`."""

from __future__ import annotations

import argparse
import math
import shutil
import sys
import tempfile
import time
from pathlib import Path

from tests.server.cluster.live.workers.soak.run import Plan, run_soak


def main() -> int:
    """Runs a soak and prints its outcome; returns the exit code."""
    parser = argparse.ArgumentParser(prog="tests.server.cluster.live.workers.soak", description=__doc__)
    parser.add_argument("--faults", type=int, default=200)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--kills-workers", action="store_true", help="also kill workers, and give the tasks retries")
    parser.add_argument("--outages", action="store_true", help="add faults that outlast heartbeats and timeouts")
    parser.add_argument("--reboots", action="store_true", help="use a single server, and reboot it with its workers")
    parser.add_argument("--retries", action="store_true", help="give the tasks retries; none may finish twice")
    parser.add_argument("--minutes", type=float, default=math.inf, help="begin no further fault after this time")
    parser.add_argument("--call-seconds", type=float, default=Plan.call_seconds, help="longest time of a usual task")
    plan = Plan(**vars(parser.parse_args()))
    began = time.monotonic()
    folder = Path(tempfile.mkdtemp(prefix="lh-ledger-"))
    print(f"the ledger and the logs are in {folder}, which stays if the soak fails", flush=True)
    outcome = run_soak(plan, folder)
    print(f"{outcome.faults.total()} faults: {dict(outcome.faults)}")
    print(f"{outcome.orders} orders with {outcome.effects} effects, and {outcome.repeated} calls with a repeated key")
    print(f"{outcome.continued} runs have continued by a late report")
    print("\n".join(outcome.violations) or f"no violation in {time.monotonic() - began:.0f} s")
    if outcome.violations:
        return 1
    shutil.rmtree(folder)
    return 0


if __name__ == "__main__":
    sys.exit(main())
