"""Converts GitHub's Markdown, in which the pages are written, to that of Python-Markdown, which the site uses.

Python-Markdown needs an empty line before a list or a table, and four spaces for each level of a list. In a table, it
shows the backslash of an escaped pipe in code.
"""

from __future__ import annotations

import html
import re

CODE = r"(?<!`)(?P<ticks>`+)(?!`)(?s:.+?)(?<!`)(?P=ticks)(?!`)"
"""Matches a span or a block of code."""

_ITEM = re.compile(r"(?:[*-]|\d{1,3}\.) +")
_INDENT = " " * 4


def convert(page: str) -> str:
    """Returns the page in the other dialect."""
    lines: list[str] = []
    items: list[int] = []  # for each open list item, the column of its text
    fence_column: int | None = None
    previous = "empty"
    for line in page.splitlines():
        text = line.lstrip(" ")
        column = len(line) - len(text)
        if fence_column is not None:
            lines.append(_INDENT * len(items) + line[min(column, fence_column) :])
            fence_column = None if text.startswith("```") else fence_column
            continue
        kind = _kind(text, previous, is_in_list=bool(items))
        depth = len(items)
        if kind != "empty" and (kind, previous) not in (("text", "text"), ("text", "item")):
            items = [begin for begin in items if begin <= column]
        if _needs_empty_line(kind, previous, is_next_item=len(items) == depth - 1) and lines[-1]:
            lines.append("")
        lines.append(_INDENT * len(items) + (_with_plain_pipes(text) if kind == "row" else text) if text else "")
        if kind == "item":
            items.append(column + len(text) - len(_ITEM.sub("", text, count=1)))
        fence_column = column if kind == "fence" else None
        previous = kind
    return "\n".join(lines) + "\n"


def _kind(text: str, previous: str, *, is_in_list: bool) -> str:
    if not text:
        return "empty"
    if text.startswith("```"):
        return "fence"
    if text.startswith("|"):
        return "row"
    # Within a paragraph, a number other than 1 is the end of a wrapped sentence.
    is_sentence = previous == "text" and not is_in_list and text[0].isdigit() and not text.startswith("1. ")
    return "item" if _ITEM.match(text) and not is_sentence else "text"


def _needs_empty_line(kind: str, previous: str, *, is_next_item: bool) -> bool:
    if "empty" in (kind, previous):
        return False
    if kind == "item":
        return not (is_next_item and previous in ("item", "text"))
    return previous in ("fence", "row") if kind == "text" else (kind, previous) != ("row", "row")


def _with_plain_pipes(row: str) -> str:
    def replace(code: re.Match[str]) -> str:
        if "\\|" not in code[0]:
            return code[0]
        text = html.escape(code[0].strip("`").replace("\\|", "|"), quote=False)
        return "<code>" + re.sub(r"[][|*_\\]", lambda sign: f"&#{ord(sign[0])};", text) + "</code>"

    return re.sub(CODE, replace, row)
