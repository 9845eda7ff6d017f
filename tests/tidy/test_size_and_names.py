"""Functions are short, names are meaningful, and every source file begins with its purpose."""

import re
from pathlib import Path

from tests.tidy.source import (
    LINES_PER_FUNCTION,
    Function,
    python_functions,
    relative,
    rust_functions,
    text,
    tracked,
)

SOURCES = tracked(".py", ".rs")

# Prose is wrapped at 120 characters. A row of a table cannot be wrapped, so it gets more.
MARKDOWN_LINE_MAX = 200
# A row of these pages has the whole help text of an option.
GENERATED_PAGES = "docs/reference/api/"

# Names that say nothing about the content. The published SDK has `littlehorse.utils` (09/PY-1).
EMPTY_WORDS = {
    "util", "utils", "common", "helper", "helpers", "manager", "managers", "impl", "base", "misc", "v2",
}  # fmt: skip
PUBLISHED_NAMES = {"python/littlehorse/utils.py"}

# Paths that exist on one machine only, and addresses of package mirrors.
_ONE_MACHINE = re.compile(
    r"(?<![\w.])/(?:work|root|home/\w+|Users/\w+|tmp/\w+)/|registry\+(?!https://github\.com/rust-lang/crates\.io-index)"
)
# Comments and empty lines, which may precede the text that a module begins with.
_DOCSTRING = re.compile(r'(?:#.*\n|\s)*[rR]?"')
_INDEX = re.compile(r"--(?:extra-)?index-url|--find-links|--trusted-host|@ (?:file|https?)://")


def test_lines_of_pages_are_short() -> None:
    """Wrap the paragraph; a table whose cells are paragraphs should become a list."""
    assert not [
        f"{relative(path)}:{number}"
        for path in tracked(".md")
        if not relative(path).startswith(GENERATED_PAGES)
        for number, line in enumerate(text(path).splitlines(), 1)
        if len(line) > MARKDOWN_LINE_MAX
    ]


def test_functions_are_short() -> None:
    """A function fits on a screen."""
    long: list[tuple[str, Function]] = []
    for path in SOURCES:
        if len(text(path).splitlines()) <= LINES_PER_FUNCTION:
            continue
        functions = python_functions if path.suffix == ".py" else rust_functions
        long += [(relative(path), found) for found in functions(text(path)) if found.lines > LINES_PER_FUNCTION]
    assert not long


def test_files_say_what_they_are_for() -> None:
    """The first line is a module doc: `//!` in Rust, a docstring in Python."""
    assert not [relative(path) for path in SOURCES if text(path).strip() and not has_purpose(path)]


def has_purpose(path: Path) -> bool:
    """Returns whether the file begins with its module documentation."""
    if path.suffix == ".rs":
        return text(path).startswith("//! ")
    return _DOCSTRING.match(text(path)) is not None


def test_names_say_something() -> None:
    """No file or folder has a name that would fit any other."""
    for name in {relative(path) for path in SOURCES} - PUBLISHED_NAMES:
        words = {word for part in Path(name).with_suffix("").parts for word in re.split(r"[_.-]", part)}
        assert not words & EMPTY_WORDS, name


def test_nothing_belongs_to_one_machine() -> None:
    """No path of one machine, no address of a package mirror; the lock files name packages only."""
    for path in tracked(".py", ".rs", ".pyi", ".toml", ".md", ".sh", ".lock", ".txt", ".proto", ".java", ".xml"):
        if path.name != Path(__file__).name:
            assert not _ONE_MACHINE.search(text(path)), relative(path)
            assert path.parent.name != "requirements" or not _INDEX.search(text(path)), relative(path)
