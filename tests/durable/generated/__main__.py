"""Compares generated programs with CPython, as simulated runs or on servers of its own."""

import argparse
import logging
import sys
from collections import Counter, defaultdict
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from functools import partial

from tests.durable.generated.comparison import Finding, Verdict, compare
from tests.durable.generated.shares import PROGRAMS_PER_PROCESS, PROGRAMS_PER_SERVER, findings_of, on_new_server
from tests.durable.generated.shrinking import shrink


def _report(faults: Sequence[Finding], shown: int, on_server: bool, repairs: bool, trees: bool) -> None:
    """Prints the seeds of each kind of fault, and its shortest programs after shrinking."""
    kinds = defaultdict[str, list[Finding]](list)
    for fault in sorted(faults, key=lambda fault: len(str(fault.program))):
        kinds[f"{fault.verdict.value}: {fault.kind}"].append(fault)
    for kind, found in kinds.items():
        print(f"{len(found)} {kind}; seeds {' '.join(str(fault.program.seed) for fault in found[:20])}", flush=True)
        print(*(f"    {it.program.seed}: {it.details[-500:]}" for it in found[:10]), sep="\n")
    logging.disable(logging.CRITICAL)
    check = partial(on_new_server, repairs=repairs, trees=trees) if on_server else compare
    for fault in (each for found in kinds.values() for each in found[:shown]):
        print(f"\n{shrink(fault, check)}", flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.durable.generated", description=__doc__)
    parser.add_argument("--seeds", type=int, default=1000, help="number of programs")
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--shrink", type=int, default=1, help="number of programs to shrink for each kind of fault")
    parser.add_argument("--processes", type=int, default=1)
    parser.add_argument("--server", action="store_true", help="use real servers, with and without each fast path")
    parser.add_argument(
        "--disturb", type=int, default=0, metavar="N", help="restart every Nth server, and kill a worker"
    )
    parser.add_argument(
        "--repairs", action="store_true", help="fail a call of each run on a real server, and repair it"
    )
    parser.add_argument("--trees", action="store_true", help="compare the tree of calls of each run on a real server")
    given = parser.parse_args()
    given.server |= given.repairs or given.trees
    seeds, size = (
        range(given.first, given.first + given.seeds),
        PROGRAMS_PER_SERVER if given.server and not given.repairs else PROGRAMS_PER_PROCESS,
    )
    counts, faults = Counter[Verdict](), list[Finding]()
    with ProcessPoolExecutor(given.processes, max_tasks_per_child=1) as pool:
        shares = [seeds[start : start + size] for start in range(0, len(seeds), size)]
        for findings in pool.map(partial(findings_of, given.server, given.disturb, given.repairs, given.trees), shares):
            counts.update(finding.verdict for finding in findings)
            faults += [finding for finding in findings if finding.is_fault]
            print(f"{counts.total()} programs:", ", ".join(f"{counts[it]} {it.value}" for it in Verdict), flush=True)
    _report(faults, given.shrink, given.server, given.repairs, given.trees)
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(main())
