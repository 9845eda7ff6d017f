"""Each row gives the result of plain Python with each effect once, and a search finds its runs afterwards.

LH_CONFORMANCE_SEED=7 pytest tests/conformance/test_rows.py       other rows with all pairs
LH_CONFORMANCE_ROWS='job,start,lh,none' pytest tests/conformance/test_rows.py     these rows; `;` separates them
"""

import os
import shlex
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.conformance.disturbances import DISTURBANCES, Server
from tests.conformance.known_faults import KNOWN_FAULTS
from tests.conformance.rows import Row, covering_rows
from tests.conformance.sites import Site
from tests.conformance.trial import play
from tests.support.driver import ROOT

# `make test` plays these, which have the cheap disturbances.
SAMPLE = [
    Row("workflow", "event to a run", "HTTP", "renamed field"),
    Row("external job", "start", "lh", "none"),
    Row("awaited agent", "search", "dashboard", "unchanged deployment"),
]


def _rows() -> list[object]:
    if chosen := os.environ.get("LH_CONFORMANCE_ROWS"):
        return [Row.parse(text) for text in chosen.split(";")]
    drawn = covering_rows(int(os.environ.get("LH_CONFORMANCE_SEED", "0")))
    others = dict.fromkeys([*drawn, *(Row.parse(entry.witness) for entry in KNOWN_FAULTS)])
    return [*SAMPLE, *(pytest.param(row, marks=pytest.mark.slow) for row in others if row not in SAMPLE)]


@pytest.mark.parametrize("row", _rows(), ids=str)
def test_row(
    row: Row,
    site_for: Callable[[Server], Site],
    forker: "subprocess.Popen[str]",
    clocks: Callable[[str], None],
    tmp_path: Path,
) -> None:
    """03/E-5300, 03/E-5301, 03/E-5310, 05/E-5311, 06/E-5320, 07/E-5200."""
    clocks("Europe/Berlin")
    repetition = (
        f"LH_CONFORMANCE_ROWS={shlex.quote(str(row))} .venv/bin/python -m pytest {Path(__file__).relative_to(ROOT)}"
    )
    print(f"To repeat this row: {repetition}")
    faults = play(row, site_for(DISTURBANCES[row.disturbance].server), forker, tmp_path)
    known = [entry for entry in KNOWN_FAULTS if any(entry.explains(row, fault) for fault in faults)]
    problems = [fault for fault in faults if not any(entry.explains(row, fault) for entry in known)]
    gone = [entry.name for entry in KNOWN_FAULTS if entry.witness == str(row) and entry not in known]
    problems += [f"the known fault `{name}` is gone: remove it from known_faults.py" for name in gone]
    if problems:
        pytest.fail("\n".join([f"Row: {row}", *(f"* {problem}" for problem in problems)]), pytrace=False)
    if known:
        pytest.xfail(", ".join(entry.name for entry in known))
