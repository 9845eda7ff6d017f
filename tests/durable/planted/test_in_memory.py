"""A rescued run does what CPython does with the fixed code. `LH_BUG_SEEDS=0:2000` tries further runs.

Each seed has its own order of outcomes. Five seeds share a program, because compiling takes most of the time.
`changes/test_planted_bugs.py` rescues the same programs on a real server.
"""

import asyncio
import itertools
import logging
import os
import random
from collections import Counter
from pathlib import Path

import pytest

from littlehorse._connection.admin.workflow_activation_pb2 import ActivationVariable
from littlehorse.durable import DirectRun
from littlehorse.durable.definitions import AnyWorkflow
from littlehorse.model import VariableValue
from tests.durable.changes.company import PRELUDE
from tests.durable.planted.programs import INPUTS, LEDGER, SECRET, PlantedBug, check_effects, generate
from tests.durable.planted.recorded_run import RecordedRun, Release
from tests.durable.versions.releases import Shop

SEEDS = range(*map(int, os.environ.get("LH_BUG_SEEDS", "0:60").split(":")))
SEEDS_PER_PROGRAM = 5


def releases_of(program: PlantedBug, folder: Path) -> list[Release]:
    """Returns the wrong and the fixed one."""
    with pytest.MonkeyPatch.context() as monkeypatch:
        shop = Shop(folder, monkeypatch)
        return [Release(shop.load(text=PRELUDE + program.source(is_fixed))[-1]) for is_fixed in (False, True)]


def failed_run(release: Release, dice: random.Random) -> tuple[RecordedRun, int]:
    """Returns a run that the bug has hit, with its input."""
    for number in dice.sample(INPUTS, len(INPUTS)):
        inputs = [
            ActivationVariable(name="run", value={"str": f"rescued{number}"}),
            ActivationVariable(name="seed", value={"int": number}),
            ActivationVariable(name="bonus", value={"int": 0}),
            ActivationVariable(name="secret", value={"str": SECRET}, is_masked=True),
        ]
        run = RecordedRun(release, inputs, dice)
        run.events += range(number, number + 3)
        run.proceed()
        if run.result is None:
            return run, number
    pytest.fail("the bug has hit no run")


async def plain_result(workflow: AnyWorkflow, number: int, bonus: int) -> VariableValue:
    run = DirectRun(workflow(f"fresh{number}", number, bonus, SECRET))
    for content in range(number, number + 3):
        run.send_event("number", content)
    return VariableValue(int=await run.result())


def check_seed(seed: int, program: PlantedBug, wrong: Release, fixed: Release) -> str:
    """Returns whether the rescue has taken force."""
    LEDGER.clear()
    run, number = failed_run(wrong, random.Random(seed))
    bonus = 4 if program.takes_correction and number % 2 else 0
    if bonus:
        run.correct(ActivationVariable(name="bonus", value={"int": bonus}))
    refusal = " ".join(report.refusal for report in run.rescue(fixed, is_forced=False)).strip()
    if refusal:
        assert not "".join(report.refusal for report in run.rescue(fixed, is_forced=True))
    run.proceed()
    expected = asyncio.run(plain_result(fixed.workflow, number, 0 if program.ignores_correction else bonus))
    assert run.result == expected, refusal
    return check_effects(program, number, refusal)


@pytest.mark.timeout(120 + 5 * len(SEEDS))
def test_rescued_runs_do_what_python_does_and_few_need_force(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """03/E-3003, E-3004, E-3005"""
    caplog.set_level(logging.CRITICAL, "littlehorse")  # each planted bug would log its traceback
    verdicts: Counter[str] = Counter()
    failures = {}
    for number, seeds in itertools.groupby(SEEDS, lambda seed: seed // SEEDS_PER_PROGRAM):
        program = generate(number)
        wrong, fixed = releases_of(program, tmp_path)
        for seed in seeds:
            try:
                verdicts[check_seed(seed, program, wrong, fixed)] += 1
            except AssertionError as failure:
                failures[seed] = str(failure)
                print(seed, failure, flush=True)
    print(verdicts)
    assert not failures
    assert verdicts["forced"] <= 0.05 * (verdicts["forced"] + verdicts["rescued"])
