"""Generates the pages of the reference from the declarations that the product itself uses.

The pages are committed, so that users can read them without a build. `__main__.py` renews them.
"""

from __future__ import annotations

import posixpath
from functools import cache
from pathlib import Path

from tools.manual.reference import commands, contract, routes, sdk
from tools.manual.reference.page import FOLDER, Page, wrap

INDEX = "reference/README.md"
_INTRODUCTION = """\
These pages are generated from the code, and cover [the public modules](modules.md). If you have an error message, start
with [Errors and remedies](errors.md)."""


@cache
def generate() -> dict[str, list[Page]]:
    """Returns the pages by their sections."""
    return {"Python SDK": sdk.pages(), "Commands": commands.pages(), "APIs": [routes.page(), contract.page()]}


def outdated(docs: Path) -> list[str]:
    """Returns the paths of the pages in `docs` that are missing, differ from the code, or are no longer generated."""
    files = [*docs.glob(INDEX), *docs.glob(f"{FOLDER}/**/*.md")]
    written = {file.relative_to(docs).as_posix(): file.read_text("utf-8") for file in files}
    current = _texts()
    return sorted(path for path in written | current if written.get(path) != current.get(path))


def renew(docs: Path) -> list[str]:
    """Writes or deletes the outdated pages, and returns their paths."""
    current = _texts()
    paths = outdated(docs)
    for path in paths:
        file = docs / path
        if path in current:
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(current[path], "utf-8")
        else:
            file.unlink()
    return paths


def _texts() -> dict[str, str]:
    pages = [page for section in generate().values() for page in section]
    return {page.path: page.text for page in [_index(), *pages]}


def _index() -> Page:
    blocks = [_INTRODUCTION]
    for name, section in generate().items():
        items = (f"* [{page.title}]({posixpath.relpath(page.path, 'reference')}): {page.summary}" for page in section)
        blocks += [f"## {name}", "\n".join(map(wrap, items))]
    return Page(INDEX, "SDK, `lh` and HTTP API", "", blocks)
