"""Links between pages have valid targets, and the architecture map names existing files."""

import re
from pathlib import Path

import pytest

from tests.tidy.source import relative, text, tracked

PAGES = [path for path in tracked(".md") if "node_modules" not in path.parts]
MAP = "docs/ARCHITECTURE.md"
MAP_WORDS_MAX = 2600
_LINK = re.compile(r"\]\((?!https?:|mailto:)([^)#\s]*)(?:#([^)\s]+))?\)")
_HEADING = re.compile(r"^#+ +(.+?) *$", re.MULTILINE)
_BLOCK = re.compile(r"```.*?```", re.DOTALL)
_CODE = re.compile(r"```.*?```|`[^`\n]*`", re.DOTALL)
_FILE = re.compile(r"`([\w./-]+(?:\.(?:rs|py|proto|md)|/))`")


def anchors(page: Path) -> set[str]:
    """Returns the anchors of the headings of a page."""
    headings = _HEADING.findall(_BLOCK.sub("", text(page)))
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


def broken(page: Path) -> list[str]:
    """Returns the links of a page that have no target."""
    found = []
    for path, anchor in _LINK.findall(_CODE.sub("", text(page))):
        target = (page.parent / path).resolve() if path else page
        if not target.exists() or (anchor and target.suffix == ".md" and anchor not in anchors(target)):
            found.append(f"{path}#{anchor}" if anchor else path)
    return found


@pytest.mark.parametrize("page", PAGES, ids=relative)
def test_links_lead_somewhere(page: Path) -> None:
    """To files and folders of the repository, and to headings."""
    assert broken(page) == []


def test_broken_links_are_found(tmp_path: Path) -> None:
    """A missing file, and a missing heading in this page and in another."""
    (tmp_path / "other.md").write_text("# Here, it is\n")
    page = tmp_path / "page.md"
    page.write_text("[a](other.md#here-it-is) [b](none.md) [c](#nowhere) [d](other.md#gone) [e](https://example.org/x)")
    assert broken(page) == ["none.md", "#nowhere", "other.md#gone"]


def test_the_map_is_short_and_true(repository: Path) -> None:
    """Every file and folder that it names exists; it can be read in a quarter of an hour."""
    page = text(repository / MAP)
    assert len(page.split()) <= MAP_WORDS_MAX
    files = [f"/{relative(path)}" for path in tracked()]
    named = {name for name in _FILE.findall(_BLOCK.sub("", page)) if name.strip("/")}
    missing = [name for name in sorted(named) if not any(f"/{name}" in file for file in files)]
    assert missing == []
