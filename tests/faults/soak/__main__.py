"""Kills a server under load, then checks the history: `python -m tests.faults.soak --kills 200 --seed 1`."""

import argparse
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.faults.soak.keys import violations
from tests.faults.soak.operator import SERVE_SECONDS
from tests.faults.soak.run import Plan, Soak
from tests.support.driver import ROOT


def main() -> int:
    """Runs a soak, prints its outcome and the verdict of the checker; returns the exit code."""
    parser = argparse.ArgumentParser(prog="tests.faults.soak", description=__doc__)
    parser.add_argument("--kills", type=int, default=200)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--operations", type=int, default=200_000, help="acknowledged writes")
    parser.add_argument("--crowds", type=int, default=3, help="processes of 150 clients and 40 workers each")
    parser.add_argument(
        "--life", type=float, default=SERVE_SECONDS, metavar="SECONDS", help="longest life between two kills"
    )
    parser.add_argument(
        "--doctor-every", type=int, default=10, metavar="KILLS", help="how often the files are examined"
    )
    parser.add_argument("--shards", type=int, default=2)
    parser.add_argument("--added-shards", type=int, default=0, help="shards that restarts add one after the other")
    parser.add_argument("--keep", type=Path, help="an empty directory for all files, which are kept")
    parser.add_argument("--checker", type=Path, default=ROOT / "target/sim/lh_sim", help="the built history checker")
    chosen = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="lh-soak-") as temporary:
        folder = chosen.keep or Path(temporary)
        folder.mkdir(parents=True, exist_ok=True)
        plan = Plan(
            seed=chosen.seed,
            kills=chosen.kills,
            operations=chosen.operations,
            load_processes=chosen.crowds,
            shards=chosen.shards,
            added_shards=chosen.added_shards,
            doctor_every=chosen.doctor_every,
            serve_seconds=chosen.life,
        )
        outcome = Soak(plan, folder).run()
        print(outcome.replay, end="")
        print(
            f"seed {plan.seed}: {outcome.kills} kills ({outcome.early_kills} of them before the server was ready), "
            f"{outcome.acknowledged} acknowledged writes, {outcome.seconds:.0f} s",
            flush=True,
        )
        print(f"{outcome.doctors} times `lh doctor`: the counters equal a recount, at last of {outcome.recounted} runs")
        sufficient = ["--acknowledged", str(plan.operations), "--ended", str(plan.kills)]
        broken = violations(outcome.keys)
        print(
            f"{len(outcome.keys.requests)} starts with options, {len(broken)} violations", *broken, sep="\n", flush=True
        )
        return subprocess.run([chosen.checker, "check", outcome.history, *sufficient]).returncode or int(bool(broken))


if __name__ == "__main__":
    sys.exit(main())
