"""Checks the built site, including the links that the theme has added."""

from __future__ import annotations

import html
import posixpath
import re
from pathlib import Path
from urllib.parse import unquote

_ID = re.compile(r'\sid="([^"]*)"')
_REFERENCE = re.compile(r'<(a|link|script|img)\s(?:[^>]*?\s)?(?:href|src)="([^"]*)"')
_EXTERNAL = re.compile(r"[a-z]+:|//")


def problems(site: Path) -> list[str]:
    """Returns broken links, and resources of other hosts."""
    files = {path.relative_to(site).as_posix() for path in site.rglob("*") if path.is_file()}
    # The links of the page for unknown addresses are absolute.
    texts = {name: (site / name).read_text("utf-8") for name in files - {"404.html"} if name.endswith(".html")}
    ids = {name: {html.unescape(each) for each in _ID.findall(text)} for name, text in texts.items()}
    found: list[str] = []
    for name, text in sorted(texts.items()):
        for tag, address in sorted(set(_REFERENCE.findall(text))):
            if _EXTERNAL.match(address):
                found += [] if tag == "a" else [f"{name} loads {address} from another host"]
                continue
            path, _, anchor = unquote(html.unescape(address)).partition("#")
            target = posixpath.normpath(posixpath.join(posixpath.dirname(name), path)) if path else name
            if target not in files or (anchor and anchor not in ids.get(target, ())):
                found.append(f"{name} links to {address}, which does not exist")
    return found
