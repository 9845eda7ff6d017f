"""Names and comments use the standard terms of the field; see docs/STYLE.md, "Names" and "Comments"."""

from collections import Counter
from pathlib import Path

from tests.tidy.source import relative, tracked
from tests.tidy.vocabulary import (
    findings,
    forbidden_in_comments,
    forbidden_in_names,
    is_bare_participle,
    other_names,
    rust_types,
)

SOURCES = [path for path in tracked(".py", ".rs") if path.name != "vocabulary.py"]


def test_names_and_comments_use_standard_terms() -> None:
    """`python tests/tidy/vocabulary.py` prints the same list."""
    assert not [finding for path in [*SOURCES, *tracked(".md", ".tsx")] for finding in findings(path)]


def test_each_rust_type_name_exists_once_per_crate() -> None:
    """A reader finds the one definition by its name."""
    names: Counter[tuple[str, str]] = Counter()
    for path in SOURCES:
        parts = Path(relative(path)).parts
        if path.suffix == ".rs" and "tests" not in parts:
            names.update((parts[1], name) for name in rust_types(path))
    assert not [name for name, count in names.items() if count > 1]


def test_violations_are_found(tmp_path: Path) -> None:
    """The checks read comments, docstrings and names, and skip quoted text and strings."""
    rust = tmp_path / "sample.rs"
    rust.write_text('/// He asks anybody.\nstruct Waiting;\n// `he` is quoted, "anew" too\nlet told = "she";\n')
    assert [*forbidden_in_comments(rust)] == [(1, "He")]
    assert [*forbidden_in_names(rust)] == [(4, "told")]
    assert [name for name in rust_types(rust) if is_bare_participle(name)] == ["Waiting"]
    python = tmp_path / "sample.py"
    python.write_text('"""Serves\nstrangers."""\ndef tell_who(told): ...  # he knows\n')
    assert sorted(forbidden_in_comments(python)) == [(2, "strangers"), (3, "he")]
    assert sorted(forbidden_in_names(python)) == [(3, "tell_who"), (3, "told")]


def test_second_names_of_operations_are_found(tmp_path: Path) -> None:
    """Also across the end of a line. A task may run again, and a request may be repeated."""
    page = tmp_path / "page.md"
    page.write_text("The task runs again: repeat the call.\nRun it again\nfrom a step, or pause the run.\n")
    assert [*other_names(page)] == [(2, "Run it again from (say rerun)"), (3, "pause the run (say stop)")]
