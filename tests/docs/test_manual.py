"""The manual is complete. `make docs` also checks that the built site has no broken link."""

import re
from pathlib import Path

import pytest

from littlehorse._connection.client_settings import NAMES
from tests.tidy.rules import citations, defined_rules
from tests.tidy.source import text
from tools.manual import dialect, navigation, pages, site_check
from tools.manual.reference import generate, sdk

# A rule of the specification, or the mark of a limitation in the text that follows it.
_RULE_OR_MARK = re.compile(r"(?:\*\*|^\|\s*)([A-Z]{1,4}-\d+[a-z]?)\b|LITTLEHORSE\s+LIMITATION", re.MULTILINE)


def test_every_page_is_in_the_navigation() -> None:
    """A new page needs a line in docs/README.md, unless its folder has one."""
    listed = set(re.findall(r"'([^']+\.md)'", repr(navigation.build(generate()))))
    own = {pages.site_path(name) for name in pages.files() if name.startswith("docs/") and name.endswith(".md")}
    assert own - listed == set()


def test_the_modules_of_the_reference_are_declared_public(repository: Path) -> None:
    """And every module that the page names exists."""
    declared = set(re.findall(r"`(littlehorse[\w.]*)`", text(repository / "docs/reference/modules.md")))
    assert set(sdk.MODULES) - declared == set()
    paths = {name: repository / "python" / name.replace(".", "/") for name in declared}
    assert [name for name, path in paths.items() if not path.is_dir() and not path.with_suffix(".py").exists()] == []


def test_every_setting_of_clients_is_described(repository: Path) -> None:
    """And no other."""
    assert set(re.findall(r"`(LH[CW]_\w+)`", text(repository / "docs/reference/client-settings.md"))) == NAMES


def test_every_difference_from_littlehorse_is_listed(repository: Path) -> None:
    """The two lists cite each rule in which the specification marks a limitation of LittleHorse."""
    marked = set()
    for chapter in (repository / "docs/spec").glob("0*.md"):
        rule = ""
        for found in _RULE_OR_MARK.finditer(text(chapter)):
            rule = found[1] or rule
            if rule and not found[1]:
                marked.add(f"{chapter.name[:2]}/{rule}")
    lists = text(repository / "docs/compatibility/from-littlehorse.md") + text(repository / "docs/spec/differences.md")
    cited = citations(" ".join(lists.split()))
    assert len(marked) > 100
    assert marked - cited == set()
    assert cited - defined_rules() == set()


@pytest.mark.parametrize(
    ("written", "converted"),
    [
        ("Text:\n* a\n  more\n* b\n", "Text:\n\n* a\n    more\n* b\n"),
        ("- a\n  - b\n- c\n", "- a\n\n    - b\n\n- c\n"),
        ("1. a\n\n   ```sh\n   * x\n     y\n   ```\n", "1. a\n\n    ```sh\n    * x\n      y\n    ```\n"),
        ("Up to\n64. Then more.\n", "Up to\n64. Then more.\n"),
        ("Text\n| `a \\| b` | c \\| d |\n", "Text\n\n| <code>a &#124; b</code> | c \\| d |\n"),
    ],
)
def test_markdown_keeps_its_structure_on_the_site(written: str, converted: str) -> None:
    """Lists after text, nested lists, code in an item, a number that ends a sentence, and pipes in a table."""
    assert dialect.convert(written) == converted


def test_faults_of_the_site_are_found(tmp_path: Path) -> None:
    """A missing page and anchor, and a script of another host. A link to another host is allowed."""
    (tmp_path / "other.html").write_text('<h1 id="here">')
    links = ["other.html#here", "other.html#gone", "none.html", "https://example.org/"]
    page = "".join(f'<a href="{link}">' for link in links) + '<script defer src="https://example.org/a.js">'
    (tmp_path / "index.html").write_text(page)
    assert site_check.problems(tmp_path) == [
        "index.html links to none.html, which does not exist",
        "index.html links to other.html#gone, which does not exist",
        "index.html loads https://example.org/a.js from another host",
    ]
