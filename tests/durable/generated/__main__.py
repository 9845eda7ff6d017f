"""Compares generated programs with CPython on servers of its own: `make durable-seeds SEEDS=10000`."""

import argparse
import asyncio
import logging
import sys
from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from functools import partial

from littlehorse.config import LHConfig
from littlehorse.testing import Server
from tests.durable.generated.comparison import Finding, Verdict, compare
from tests.durable.generated.programs import CONCURRENT_SHARE, generate
from tests.durable.generated.shrinking import Compare, shrink

PROGRAMS_PER_MODULE = 100
PROGRAMS_PER_SERVER = 1000
"""Bounds the memory for definitions, of which a server keeps all."""


@asynccontextmanager
async def _new_server() -> AsyncIterator[Compare]:
    with Server() as server:
        config = LHConfig()
        config.load(server.settings)
        try:
            yield partial(compare, config=config)
        finally:
            await config.aclose()


async def _search(seeds: range, concurrent_share: float) -> list[Finding]:
    """Prints the counts of verdicts, and returns the faults."""
    counts, faults = Counter[Verdict](), list[Finding]()
    for first in range(0, len(seeds), PROGRAMS_PER_SERVER):
        share = seeds[first : first + PROGRAMS_PER_SERVER]
        async with _new_server() as run:
            for start in range(0, len(share), PROGRAMS_PER_MODULE):
                findings = await run(
                    [generate(it, concurrent_share) for it in share[start : start + PROGRAMS_PER_MODULE]]
                )
                counts.update(finding.verdict for finding in findings)
                faults += [finding for finding in findings if finding.is_fault]
        listed = ", ".join(f"{counts[verdict]} {verdict.value}" for verdict in Verdict)
        wrong = sum(fault.verdict is Verdict.REFUSED for fault in faults)
        print(f"{counts.total()} programs: {listed}; {wrong} of the refused ones should be supported", flush=True)
    return faults


async def _report(faults: Sequence[Finding], shown: int) -> None:
    """Prints the seeds of each kind of fault, and its shortest programs after shrinking."""
    kinds = defaultdict[str, list[Finding]](list)
    for fault in sorted(faults, key=lambda fault: len(str(fault.program))):
        kinds[f"{fault.verdict.value}: {fault.kind}"].append(fault)
    for kind, found in kinds.items():
        print(f"{len(found)} {kind}; seeds {' '.join(str(fault.program.seed) for fault in found[:20])}", flush=True)
    async with _new_server() as run:
        for found in kinds.values():
            for fault in found[:shown]:
                print(f"\n{await shrink(fault, run)}", flush=True)


async def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.durable.generated", description=__doc__)
    parser.add_argument("--seeds", type=int, default=1000, help="number of programs")
    parser.add_argument("--first", type=int, default=0, help="the first seed")
    parser.add_argument("--shrink", type=int, default=1, help="number of programs to shrink for each kind of fault")
    parser.add_argument("--concurrent", type=float, default=CONCURRENT_SHARE, help="share of programs with asyncio")
    arguments = parser.parse_args()
    logging.getLogger("littlehorse").setLevel(logging.CRITICAL)  # tasks fail on purpose
    faults = await _search(range(arguments.first, arguments.first + arguments.seeds), arguments.concurrent)
    if faults:
        await _report(faults, arguments.shrink)
    return 1 if faults else 0


if __name__ == "__main__":
    sys.exit(asyncio.run(main()))
