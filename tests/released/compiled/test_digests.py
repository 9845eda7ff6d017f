"""Unchanged workflows compile to what a59bcc16 has made of them, byte for byte.

A worker without a key executes only code with its own digest, so another `code` strands open runs. Another `wf_spec`
makes the next deployment of an unchanged workflow a new version.
"""

from pathlib import Path

import pytest

from tests.released import copies
from tests.released.compiled.pins import PINS, PROGRAMS, by_workflow, dumped

# Together, they reach each pass of the compiler.
QUICK = ("tests/durable/samples/", "tests/durable/activation/masked_", "tests/durable/external/", "projects/")

CORRECTED = {
    # The schema of a model that names a later class depended on whether the program had already made an instance.
    "projects/models:main": ["wf_spec=fc3cb2949999"],
    # Its shortcuts left a `try` without raising the postponed cancellation that it catches (03/E-2901).
    "tests/durable/external/external_programs.py:releasing": ["wf_spec=57eeab5f0c15"],
}


@pytest.mark.locked
@pytest.mark.parametrize(
    "is_quick", [pytest.param(True, id="some"), pytest.param(False, id="others", marks=pytest.mark.slow)]
)
def test_bundles_and_wf_specs_are_unchanged(is_quick: bool, tmp_path: Path) -> None:
    """`python -m tests.released.compiled.pins` shows a difference."""
    pinned = by_workflow(line for line in PINS.read_text().splitlines() if line.startswith(QUICK) == is_quick)
    paths = dict.fromkeys(name.partition(":")[0] for name in pinned)
    compiled = by_workflow(dumped(copies.unpack(PROGRAMS, tmp_path), paths))
    changed = {name: sorted(set(digests) - set(compiled.get(name, ()))) for name, digests in pinned.items()}
    assert len(pinned) > 40
    assert {name: parts for name, parts in changed.items() if parts and parts != CORRECTED.get(name)} == {}
