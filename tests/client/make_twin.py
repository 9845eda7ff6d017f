"""Generates the synchronous client from the asynchronous one: `python -m tests.client.make_twin`."""

import re
import subprocess
import sys
from pathlib import Path

PACKAGE = Path(__file__).resolve().parents[2] / "python/littlehorse/client"
SOURCE, TWIN = PACKAGE / "asynchronous", PACKAGE / "synchronous"

# Replaced in this order in the whole text, so that the documentation changes with the code.
REPLACEMENTS = (
    (r"\bawait ", ""),
    (r"\basync (def|for|with) ", r"\1 "),
    (r"\bAsync(?=[A-Z])", ""),
    (r"\bAwaitable\[(\w+)\]", r"\1"),
    (r"\bAwaitable, ", ""),
    (r"__a(enter|exit)__", r"__\1__"),
    (r"littlehorse\.client\.asynchronous", "littlehorse.client.synchronous"),
)
NOTE = "\nMade of `asynchronous/{name}` by `python -m tests.client.make_twin`: change that file, not this one.\n"


def twin_of(source: Path) -> str:
    """Returns the synchronous text for an asynchronous file."""
    text = source.read_text()
    for pattern, replacement in REPLACEMENTS:
        text = re.sub(pattern, replacement, text)
    first_line, rest = text.split("\n", 1)
    text = first_line.removesuffix('"""') + "\n" + NOTE.format(name=source.name) + '"""\n' + rest
    for command in (["check", "--select", "I,UP028,C416", "--fix-only", "--unsafe-fixes", "--quiet"], ["format"]):
        ruff = [sys.executable, "-m", "ruff", *command, "--stdin-filename", str(TWIN / source.name), "-"]
        text = subprocess.run(ruff, input=text, capture_output=True, text=True, check=True).stdout
    return text


def sources() -> list[Path]:
    """Returns the files that have a twin."""
    return sorted(path for path in SOURCE.glob("*.py") if path.name != "__init__.py")


if __name__ == "__main__":
    for path in sources():
        (TWIN / path.name).write_text(twin_of(path))
