"""Workers still compile every variant that a release since 0.2.0 has made of an unchanged workflow (03/E-2481)."""

import functools
from pathlib import Path

import pytest

from tests.released import copies
from tests.released.compiled import pins

# Together, they have every kind of variant.
QUICK_GROUPS = ("mixed", "secret-answers", "services", "settings", "decorator-settings")

# Workflows that deploy as a new version since 0.4.0, each with the reason. Nothing excuses a variant that is lost.
REDEPLOYED: dict[str, str] = {
    "tests/durable/activation/early_programs.py:raced": "its `receive` has no type, and keeps the content (03/E-5310)",
}


@functools.cache
def pinned_groups(commit: str) -> dict[str, dict[str, list[str]]]:
    """Returns the digests of a release by the top folder of the program, and then by the workflow."""
    groups: dict[str, dict[str, list[str]]] = {}
    for name, digests in pins.by_workflow(pins.forms_file(commit).read_text().splitlines()).items():
        groups.setdefault(name.partition("/")[0], {})[name] = digests
    return groups


CASES = [
    pytest.param(commit, group, marks=() if group in QUICK_GROUPS else pytest.mark.slow)
    for commit in copies.PINNED_RELEASES.values()
    for group in pinned_groups(commit)
]


@pytest.mark.locked
@pytest.mark.parametrize(("commit", "group"), CASES)
def test_every_variant_is_unchanged(commit: str, group: str, tmp_path: Path) -> None:
    """`python -m tests.released.compiled.pins` shows a difference."""
    pinned = pinned_groups(commit)[group]
    paths = dict.fromkeys(name.partition(":")[0] for name in pinned)
    programs = copies.unpack(pins.programs_file(commit), tmp_path)
    compiled = pins.by_workflow(pins.dumped(programs, ["--forms", *pins.rules_of(commit), *paths]))
    missing = [(name, digest) for name in pinned for digest in pinned[name] if digest not in compiled.get(name, ())]
    lost_forms = [(name, digest) for name, digest in missing if digest.startswith("form=")]
    assert lost_forms == [], "workers without a key would decline the open runs of these forms"
    excused = {} if commit in copies.releases_since("0.4.0") else REDEPLOYED
    redeployed = [(name, digest) for name, digest in missing if name not in excused]
    assert redeployed == [], "a deployment of these unchanged workflows would store something else"
