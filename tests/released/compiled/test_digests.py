"""Unchanged workflows compile to what the last release has made of them, unless a change is recorded as deliberate.

Another `code` or `wf_spec` makes the next deployment a new version, and workers must then trust the stored code of open
runs (03/E-2481). The digests of 0.5.0 were recorded with Python 3.11, so they also show that Python's version changes
nothing.
"""

from pathlib import Path

import pytest

from tests.released import copies
from tests.released.compiled import pins

# Together, they reach each pass of the compiler.
QUICK_GROUPS = ("examples", "mixed", "projects", "secret-answers", "services", "settings", "decorator-settings")


@pytest.mark.locked
@pytest.mark.parametrize(
    "group", [pytest.param(group, marks=() if group in QUICK_GROUPS else pytest.mark.slow) for group in pins.groups()]
)
def test_bundles_and_wf_specs_change_only_on_purpose(group: str, tmp_path: Path) -> None:
    advice = "If that is deliberate, run: python -m tests.released.compiled.pins accept NAME REASON"
    assert pins.unexplained(group, copies.unpack(pins.PROGRAMS, tmp_path)) == {}, advice
