"""Parses the Markdown in the notes of a user task into elements that the page draws (06/E-5745, E-5746).

The page never parses HTML, and no element loads anything. Whatever is not recognised stays text, as do line breaks.
"""

from __future__ import annotations

import itertools
import re
from collections.abc import Iterator
from typing import NotRequired, TypedDict

MARKDOWN_CHARS_MAX = 64 << 10
"""Longer notes stay plain text, because their elements would make the page slow."""


class Element(TypedDict):
    """An HTML element without attributes, except for the address of a link and the number of a list's item."""

    tag: str
    parts: list[Element | str]
    href: NotRequired[str]
    number: NotRequired[int]


# An address must not have a user name, which could pass for the host, as in https://bank.example@other.example.
_ADDRESS = (
    r"https?://[^\s<>()\[\]\"`\\/?#@*]{1,300}+(?![@\\])(?:[/?#](?:[^\s<>()\"`]|\([^\s<>()\"`]{0,100}+\)){0,2000}+)?"
)
_INLINE = re.compile(
    r"\\(?P<escaped>[*_`\[\]#|])"
    r"|`(?P<code>[^`\n]{1,2000}+)`"
    rf"|!?\[(?P<label>[^\[\]\n]{{1,300}}+)\]\((?P<target>{_ADDRESS})\)"
    rf"|<(?P<bracketed>{_ADDRESS})>"
    rf"|(?<!\w)(?P<bare>{_ADDRESS})"
    r"|(?<![\w*])\*\*(?=\S)(?P<strong>[^*\n]{1,2000}+)(?<=\S)\*\*(?![\w*])"
    r"|(?<![\w*])\*(?=\S)(?P<starred>[^*\n]{1,2000}+)(?<=\S)\*(?![\w*])"
    r"|(?<!\w)_(?=\S)(?P<underlined>[^_\n]{1,2000}+)(?<=\S)_(?!\w)"
)
# A sign before a number is part of the amount: `- 500` is no item, and `> 1000` no quotation.
_LINE_KINDS = {
    "h2": re.compile(r"#{1,6} +(?=[^\s\d])"),
    "ul": re.compile(r"(?:\* +|- +(?![\d ]))(?=\S)"),
    "ol": re.compile(r"([1-9][0-9]{0,2})\. +(?=\S)"),
    "blockquote": re.compile(r"> +(?=[^\s\d])"),
    "table": re.compile(r"(?=\|)"),
}
_TABLE_RULE = re.compile(r"[|: -]+")
_FENCE = re.compile(r"```[\w-]{0,20} *")
_SENTENCE_END = ".,;:!?'*"


def parse_markdown(text: str) -> list[Element]:
    """Returns the paragraphs, headings, lists, quotations, tables and blocks of code of a text."""
    if len(text) > MARKDOWN_CHARS_MAX:
        return [Element(tag="p", parts=[text])]
    blocks: list[Element] = []
    prose: list[str] = []
    lines = iter(text.replace("\r\n", "\n").split("\n"))
    for line in lines:
        if not _FENCE.fullmatch(line):
            prose.append(line)
            continue
        code = itertools.takewhile(lambda inner: inner.rstrip() != "```", lines)
        blocks += [*_blocks(prose), Element(tag="pre", parts=["\n".join(code)])]
        prose = []
    return [*blocks, *_blocks(prose)]


def plain_text(text: str) -> str:
    """Returns the words of a text without its markup, on one line. Tables would be unreadable, and are left out."""
    blocks = (block for block in parse_markdown(text) if block["tag"] != "table")
    return " ".join("".join(map(_text_of, blocks)).split())


def _text_of(part: Element | str) -> str:
    if isinstance(part, str):
        return part
    text = "".join(map(_text_of, part["parts"]))
    if part["tag"] == "h2":
        return f"{text.rstrip(':')}: "
    return text if part["tag"] in ("a", "code", "em", "strong") else f"{text} "


def _kind_of(line: str) -> str:
    return next((kind for kind, start in _LINE_KINDS.items() if start.match(line)), "p" if line.strip() else "")


def _blocks(prose: list[str]) -> Iterator[Element]:
    for kind, group in itertools.groupby(prose, _kind_of):
        lines = list(group)
        if kind == "table":
            yield _table(lines) or Element(tag="p", parts=_inline("\n".join(lines)))
        elif kind in ("ul", "ol"):
            yield Element(tag=kind, parts=[_item(kind, line) for line in lines])
        elif kind:
            texts = lines if kind == "p" else [_without_marker(kind, line) for line in lines]
            yield Element(tag=kind, parts=_inline("\n".join(texts)))


def _without_marker(kind: str, line: str) -> str:
    marker = _LINE_KINDS[kind].match(line)
    return line[marker.end() :] if marker else line


def _item(kind: str, line: str) -> Element:
    """Returns an item of a list. The item keeps its number, which may be a date or a position of an invoice."""
    item = Element(tag="li", parts=_inline(_without_marker(kind, line)))
    if kind == "ol":
        item["number"] = int(line.partition(".")[0])
    return item


def _table(lines: list[str]) -> Element | None:
    """Returns the lines as a table; None unless the second line is the rule below the head, such as `|---|---|`."""
    if len(lines) < 2 or "-" not in lines[1] or not _TABLE_RULE.fullmatch(lines[1]):
        return None
    rows: list[Element | str] = [_row("th", lines[0]), *(_row("td", line) for line in lines[2:])]
    return Element(tag="table", parts=[Element(tag="tbody", parts=rows)])


def _row(cell_tag: str, line: str) -> Element:
    cells = re.split(r"(?<!\\)\|", line.strip().removeprefix("|").removesuffix("|"))
    return Element(tag="tr", parts=[Element(tag=cell_tag, parts=_inline(cell.strip())) for cell in cells])


def _inline(text: str) -> list[Element | str]:
    parts: list[Element | str] = []
    end = 0
    for found in _INLINE.finditer(text):
        parts += [text[end : found.start()], *_span(found)]
        end = found.end()
    return [part for part in [*parts, text[end:]] if part]


def _span(found: re.Match[str]) -> list[Element | str]:
    if found["escaped"]:
        return [found["escaped"]]
    if found["code"]:
        return [Element(tag="code", parts=[found["code"]])]
    if found["target"]:  # an image becomes a link too
        return [Element(tag="a", parts=[found["label"]], href=found["target"])]
    if written := found["bracketed"] or found["bare"]:
        address = found["bracketed"] or written.rstrip(_SENTENCE_END)
        return [Element(tag="a", parts=[address], href=address), written[len(address) :]]
    tag = "strong" if found["strong"] else "em"
    return [Element(tag=tag, parts=_inline(found["strong"] or found["starred"] or found["underlined"]))]
