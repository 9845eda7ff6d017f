"""Generates the synchronous client from the asynchronous one: `python tools/backend/synchronous_client.py`."""

import re
from pathlib import Path

PACKAGE = Path(__file__).resolve().parents[2] / "python" / "littlehorse"
SOURCE = PACKAGE / "client" / "asynchronous"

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
NOTE = "# The build generates this file from `asynchronous/{name}`. Change that one.\n"


def twin_of(source: Path) -> str:
    """Returns the synchronous text for an asynchronous file."""
    text = source.read_text("utf-8")
    for pattern, replacement in REPLACEMENTS:
        text = re.sub(pattern, replacement, text)
    return NOTE.format(name=source.name) + text


def main(package: Path = PACKAGE) -> None:
    """Writes `client/synchronous/` in the folder of the package `littlehorse`, and removes files without a source."""
    folder = package / "client" / "synchronous"
    folder.mkdir(parents=True, exist_ok=True)
    texts = {source.name: twin_of(source) for source in SOURCE.glob("*.py")}
    texts["__init__.py"] = '"""The client for programs without an event loop, generated from `asynchronous/`."""\n'
    for name, text in texts.items():
        (folder / name).write_text(text, "utf-8", newline="\n")
    for path in folder.glob("*.py"):
        if path.name not in texts:
            path.unlink()


if __name__ == "__main__":
    main()
