"""Compares generated calls with plain Python: `python -m tests.durable.calls --seeds 2000 [--first N] [--show]`."""

import argparse
import sys
import tempfile
from pathlib import Path

from tests.durable.calls.comparison import Verdicts, compare
from tests.durable.calls.generator import Program
from tests.durable.calls.retained_settings import RetainedSettings
from tests.durable.calls.second_release import compare_releases

BATCH_SEEDS = 50
REFUSED_SHARE_MAX = 0.02


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=2000)
    parser.add_argument("--first", type=int, default=0)
    parser.add_argument("--show", action="store_true", help="print the programs instead")
    parser.add_argument("--releases", action="store_true", help="change retained settings under open runs instead")
    arguments = parser.parse_args()
    seeds = range(arguments.first, arguments.first + arguments.seeds)
    if arguments.show:
        print(*(RetainedSettings(seed).source() if arguments.releases else Program(seed).source for seed in seeds))
        return
    total = Verdicts()
    for number, start in enumerate(range(0, len(seeds), BATCH_SEEDS)):
        with tempfile.TemporaryDirectory(prefix="lh-calls-") as folder:
            batch = seeds[start : start + BATCH_SEEDS]
            if arguments.releases:
                found = compare_releases(batch, Path(folder))
            else:
                found = compare(batch, Path(folder), is_installed=number % 2 == 0)
        for seed, text in (found.wrong | found.refused).items():
            print(f"seed {seed} is {'wrong' if seed in found.wrong else 'refused'}: {text}", flush=True)
        total.wrong |= found.wrong
        total.refused |= found.refused
    share = len(total.refused) / len(seeds)
    print(f"{len(seeds)} seeds: {len(total.wrong)} wrong, {len(total.refused)} refused ({share:.1%})")
    sys.exit(bool(total.wrong) or share >= REFUSED_SHARE_MAX)


main()
