"""With default options, a bank books what plain Python would, whatever disturbs the run.

LH_BANK_SEEDS=100:200 pytest tests/conformance/test_bank.py -k generated       other programs
"""

import os
from pathlib import Path

import pytest

from tests.conformance.bank.trial import DISTURBANCES, WITNESSES, Trial

_FIRST, _END = map(int, os.environ.get("LH_BANK_SEEDS", f"0:{2 * len(DISTURBANCES)}").split(":"))
_QUICK = ("restore", "stop and resume", "timeout of a thread", "used event")


@pytest.mark.parametrize("name", [it if it in _QUICK else pytest.param(it, marks=pytest.mark.slow) for it in WITNESSES])
def test_a_known_way_to_pay_twice_pays_once(name: str, tmp_path: Path) -> None:
    """04/E-7000, 04/E-7002, 04/E-7020, 04/E-7030, 03/E-7031, 03/E-7040, 07/E-7041, 05/E-7050, 03/E-7060, 09/E-7003."""
    assert WITNESSES[name].faults(tmp_path) == []


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(_FIRST, _END))
def test_a_generated_program_pays_once(seed: int, tmp_path: Path) -> None:
    """04/E-7000, 04/E-7001, 04/E-7002, 04/E-7004."""
    trial = Trial.draw(seed)
    print(f"{trial.disturbance}:\n{trial.program.body}")
    assert trial.faults(tmp_path) == []
