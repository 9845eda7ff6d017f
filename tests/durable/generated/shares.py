"""Compares a range of seeds in a process of its own."""

import asyncio
import gc
import logging
import tempfile
from collections.abc import Sequence
from pathlib import Path

from tests.durable.generated.comparison import Finding, Verdict, compare
from tests.durable.generated.programs import Program, generate

PROGRAMS_PER_PROCESS = 250
"""Bounds the memory for code, of which a process keeps all."""
PROGRAMS_PER_SERVER = 100


def on_new_server(
    programs: Sequence[Program], is_disturbed: bool = False, repairs: bool = False, trees: bool = False
) -> list[Finding]:
    """Compares the effects of programs; with `repairs` after an outage, and with `trees` their trees of calls."""
    from littlehorse.config import LHConfig  # simulated runs need no gRPC
    from tests.durable.generated import on_server
    from tests.support.driver import ServerProcess

    async def run() -> list[Finding]:
        config, (host, _, port) = LHConfig(), server.address.rpartition(":")
        config.load({"LHC_API_HOST": host, "LHC_API_PORT": port})
        try:
            if repairs:
                from tests.durable.generated.repairs import operator_of

                with operator_of(config) as operator:
                    return await on_server.compare(programs, config, check_one=operator.check)
            if trees:
                from tests.durable.generated import call_trees

                with call_trees.recording_calls():
                    return await on_server.compare(programs, config, check_one=call_trees.check)
            return await on_server.compare(programs, config, server if is_disturbed else None)
        finally:
            await config.aclose()

    with tempfile.TemporaryDirectory() as folder:
        server = ServerProcess(Path(folder) / "data", "--shards", "1")
        try:
            server.start()
            return asyncio.run(run())
        finally:
            server.kill()


def findings_of(on_server: bool, disturbed_every: int, repairs: bool, trees: bool, seeds: range) -> list[Finding]:
    logging.disable(logging.CRITICAL)  # tasks fail on purpose
    gc.set_threshold(50_000, 20, 100)  # syntax trees make the collector slow
    if repairs:
        return on_new_server([generate(seed, may_race=False, is_repaired=True) for seed in seeds], repairs=True)
    programs = [generate(seed, may_race=not on_server) for seed in seeds]
    is_disturbed = disturbed_every > 0 and seeds.start // PROGRAMS_PER_SERVER % disturbed_every == 0
    if on_server:
        return list(map(_announced, on_new_server(programs, is_disturbed, trees=trees)))
    return [_announced(*compare([each])) for each in programs]


def _announced(finding: Finding) -> Finding:
    if finding.is_fault or finding.verdict is Verdict.SPARED:
        print(f"seed {finding.program.seed} is {finding.verdict.value}: {finding.details[-500:]}", flush=True)
    return finding
