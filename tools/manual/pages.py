"""Collects the pages of the site: those in docs/, and whatever else of the repository they link to.

Links in the repository are relative paths, so that they work in any viewer. On the site, docs/ is the root and all
other files are below repository/. A source file becomes a page that shows it, and a folder a page that lists it.
"""

from __future__ import annotations

import posixpath
import re
import subprocess
from functools import cache
from pathlib import Path

from tools.manual.dialect import CODE, convert

ROOT = Path(__file__).resolve().parents[2]
INDEX = "README.md"
_PICTURES = (".png", ".svg")
_LINK = re.compile(rf"{CODE}|\]\((?!https?:|mailto:)(?P<path>[^)#\s]+)")
_LANGUAGES = {".py": "python", ".proto": "protobuf", ".html": "html", ".yaml": "yaml", ".toml": "toml", ".rs": "rust"}
# Their many matches would hide those of the manual.
_NOT_SEARCHED = ("spec/", "decisions/", "repository/examples/", "repository/tests/", "repository/proto/")


@cache
def files() -> tuple[str, ...]:
    """Returns the paths of the tracked and new files of the repository."""
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    listed = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout.split("\0")
    return tuple(sorted({name for name in listed if (ROOT / name).is_file()}))


def entries(folder: str) -> list[str]:
    """Returns the paths of the files and folders in a folder, except its index and empty or hidden files."""
    below = (name.removeprefix(f"{folder}/") for name in files() if name.startswith(f"{folder}/"))
    names = {name.partition("/")[0] for name in below if (ROOT / folder / name).stat().st_size}
    return [f"{folder}/{name}" for name in sorted(names - {INDEX}) if not name.startswith(".")]


def title(source: str) -> str:
    """Returns the first heading of a page, or the name of another file or a folder."""
    path = ROOT / source / INDEX if (ROOT / source / INDEX).exists() else ROOT / source
    heading = re.match(r"# (.+)", path.read_text("utf-8")) if path.suffix == ".md" else None
    return heading[1] if heading else f"`{posixpath.basename(source)}`"


def site_path(source: str) -> str:
    """Returns where a file or folder of the repository is among the pages."""
    if (ROOT / source).is_dir():
        source = f"{source}/{INDEX}"
    elif not source.endswith((".md", *_PICTURES)):
        source = f"{source}.md"
    return source.removeprefix("docs/") if source.startswith("docs/") else f"repository/{source}"


def collect() -> dict[str, str | bytes]:
    """Returns the pages and pictures by their paths on the site. Raises FileNotFoundError for a broken link."""
    content: dict[str, str | bytes] = {}
    pending = [name for name in files() if name.startswith("docs/") and name.endswith(".md")]
    while pending:
        source = pending.pop()
        if (path := site_path(source)) in content:
            continue
        if source.endswith(_PICTURES):
            content[path] = (ROOT / source).read_bytes()
            continue
        source = f"{source}/{INDEX}" if (ROOT / source).is_dir() else source
        text, targets = _relink(_markdown(source), source)
        pending += targets
        front_matter = "---\nsearch:\n  exclude: true\n---\n\n" if path.startswith(_NOT_SEARCHED) else ""
        content[path] = front_matter + text
    return content


def _markdown(source: str) -> str:
    path, folder = ROOT / source, posixpath.dirname(source)
    if not path.exists():
        return f"# {folder}/\n\n{_listing(folder)}"
    text = path.read_text("utf-8")
    if path.suffix != ".md":
        return f"# `{source}`\n\n``````{_LANGUAGES.get(path.suffix, 'text')}\n{text}``````\n"
    # A viewer of the repository shows the files of an example next to its page.
    is_example = path.name == INDEX and source.startswith("examples/")
    return convert(text) + (f"\n## Files\n\n{_listing(folder)}" if is_example else "")


def _listing(folder: str) -> str:
    return "".join(f"* [{title(entry)}]({posixpath.basename(entry)})\n" for entry in entries(folder))


def _relink(text: str, source: str) -> tuple[str, list[str]]:
    """Returns a page with the links that it needs on the site, and their targets in the repository."""
    targets: list[str] = []

    def replace(link: re.Match[str]) -> str:
        if link["path"] is None:
            return link[0]
        target = posixpath.normpath(posixpath.join(posixpath.dirname(source), link["path"]))
        if not (ROOT / target).exists():
            raise FileNotFoundError(f"{source} links to {link['path']}, which does not exist")
        targets.append(target)
        return "](" + posixpath.relpath(site_path(target), posixpath.dirname(site_path(source)) or ".")

    return _LINK.sub(replace, text), targets
