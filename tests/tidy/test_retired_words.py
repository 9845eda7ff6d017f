"""Retired terms do not return to the code, the docs or the names of files."""

import pytest

from tests.tidy.retired_words import EXEMPT_FILES, retired_terms
from tests.tidy.source import ROOT, relative, text, tracked


def test_no_file_has_a_retired_term() -> None:
    """The contract's protos keep their own words."""
    found = []
    for path in (*tracked(".py", ".pyi", ".md", ".proto", ".ts", ".tsx", ".toml", ".yaml"), ROOT / "Makefile"):
        name = relative(path)
        if name in EXEMPT_FILES or name.startswith("proto/littlehorse/"):
            continue
        found += [f"{name}: {term}" for _, term in retired_terms(name)]
        found += [f"{name}:{line}: {term}" for line, term in retired_terms(text(path))]
    assert not found, "\n".join(found)


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("struct LateWords;", (1, "late words (say late report)")),
        ("\n/// Awaits a late\n/// word.", (2, "late word (say late report)")),
        ("_TAPE_BYTES_MAX = 1", (1, "tape (say recorded values)")),
        ("values/all_borders/samples.py", (1, "borders (say boundary)")),
        ("class Misfits: ...", (1, "misfits (say incompatible task, or mismatch)")),
        ("findings.harms", (1, "harms (say breaking change, or break)")),
        ("Today's form is first.", (1, "today s form (say variant)")),
    ],
)
def test_retired_terms_are_found(source: str, expected: tuple[int, str]) -> None:
    assert list(retired_terms(source)) == [expected]


def test_released_names_and_other_meanings_are_allowed() -> None:
    source = 'Report(misfit=Misfit()), result.tape, output["harms"]  # a harmless form tells live variables apart'
    assert list(retired_terms(source)) == []
