"""Tests a cluster under load with all faults: `python -m tests.server.cluster.live --kills 100 --seed 1`."""

import argparse
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.faults.soak.run import Plan
from tests.server.cluster.live.faults import FAULTS
from tests.server.cluster.live.trial import Trial
from tests.support.driver import ROOT


def main() -> int:
    """Runs a trial, prints its outcome and the verdict of the checker; returns the exit code."""
    parser = argparse.ArgumentParser(prog="tests.server.cluster.live", description=__doc__)
    parser.add_argument("--kills", type=int, default=100)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--shards", type=int, default=2)
    parser.add_argument("--servers", type=int, default=3)
    parser.add_argument("--copies", type=int, help="servers that store each run shard; unset = all")
    parser.add_argument("--runs", type=int, default=Plan.runs, help="of each load process at a time")
    parser.add_argument("--only", default=",".join(FAULTS), metavar="FAULT,...", help="(%(default)s)")
    parser.add_argument("--longest", type=float, default=30.0, help="seconds that a fault lasts at most")
    parser.add_argument("--keep", type=Path, help="an empty directory for all files, which are kept")
    parser.add_argument("--checker", type=Path, default=ROOT / "target/sim/lh_sim", help="the built history checker")
    chosen = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="lh-cluster-") as temporary:
        folder = chosen.keep or Path(temporary)
        folder.mkdir(parents=True, exist_ok=True)
        plan = Plan(seed=chosen.seed, kills=chosen.kills, operations=0, shards=chosen.shards, runs=chosen.runs)
        outcome = Trial(folder, plan, chosen.only.split(","), chosen.longest, chosen.servers, chosen.copies).run()
        print(f"seed {plan.seed}: {outcome.summary()}", flush=True)
        return subprocess.run([chosen.checker, "check", outcome.history, "--ended", str(plan.kills)]).returncode


if __name__ == "__main__":
    sys.exit(main())
