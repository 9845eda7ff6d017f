"""Reads the navigation of the site from docs/README.md, the table of contents in the repository.

A heading of level 2 is a tab, one of level 3 a section, and the first link of a list item a page. A link to a folder
stands for those of its pages that are not listed by themselves, in the order in which its index links to them.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Mapping, Sequence
from typing import TypeAlias

from tools.manual import pages, reference
from tools.manual.reference.page import Page

Entry: TypeAlias = "str | dict[str, str] | dict[str, list[Entry]]"
Sections: TypeAlias = Mapping[str, Sequence[Page]]

_LINE = re.compile(r"^(?:(?P<level>#{2,3}) (?P<heading>.+)|\* \[(?P<title>.+?)\]\((?P<path>.+?)\))", re.MULTILINE)


def build(generated: Sections) -> list[Entry]:
    """Returns the setting `nav`."""
    lines = list(_LINE.finditer((pages.ROOT / "docs" / pages.INDEX).read_text("utf-8")))
    listed = {_source(line) for line in lines if line["path"]}
    tabs: list[Entry] = []
    tab: list[Entry] = []
    section = tab
    for line in lines:
        if line["level"] == "##":
            section = tab = [] if tabs else [pages.INDEX]
            tabs.append({line["heading"]: tab})
        elif line["level"]:
            section = []
            tab.append({line["heading"]: section})
        elif (pages.ROOT / _source(line)).is_dir():
            section.append({line["title"]: _folder(_source(line), listed)})
        else:
            section.append({_plain(line["title"]): pages.site_path(_source(line))})
            if line["path"] == reference.INDEX:
                section += [{name: _generated(each)} for name, each in generated.items()]
    return tabs


def _source(line: re.Match[str]) -> str:
    return posixpath.normpath(f"docs/{line['path']}")


def _folder(folder: str, listed: set[str]) -> list[Entry]:
    index = pages.ROOT / folder / pages.INDEX
    text = index.read_text("utf-8") if index.exists() else ""
    linked = [f"{folder}/{name}" for name in re.findall(r"\]\(([\w-]+\.md)", text)]
    others = (source for source in dict.fromkeys([*linked, *pages.entries(folder)]) if source not in listed)
    return [pages.site_path(folder), *({_plain(pages.title(source)): pages.site_path(source)} for source in others)]


def _generated(section: Sequence[Page]) -> list[Entry]:
    return [{_plain(page.title): page.path} for page in section]


def _plain(title: str) -> str:
    return title.replace("`", "")
