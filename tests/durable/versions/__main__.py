"""Deploys random edits under open runs, with old and new workers side by side, and compares the runs with CPython."""

import argparse
import sys
from collections import Counter

from tests.durable.versions.rollout import PATIENCE_SECONDS, SEEDS_PER_SERVER, outcomes_of


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.durable.versions", description=__doc__)
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--seeds", type=int, default=5000)
    parser.add_argument("--patience", type=float, default=PATIENCE_SECONDS, help="seconds until idle runs are stuck")
    arguments, counts, tasks = parser.parse_args(), Counter[str](), Counter[str]()
    seeds = range(arguments.first, arguments.first + arguments.seeds)
    for start in range(0, len(seeds), SEEDS_PER_SERVER):
        for seed, outcome, details in outcomes_of(seeds[start : start + SEEDS_PER_SERVER], arguments.patience):
            counts[outcome] += 1
            if outcome == "right":
                tasks.update(details.split())
            elif outcome in ("wrong", "refused, although harmless"):
                print(seed, outcome, details, flush=True)
        print(f"{counts.total()} seeds: {dict(counts)}; tasks of old runs by worker: {dict(tasks)}", flush=True)
    return int("wrong" in counts or "refused, although harmless" in counts)


if __name__ == "__main__":
    sys.exit(main())
