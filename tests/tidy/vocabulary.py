"""Finds words in comments and names that the vocabulary of the code does not have, and second names of operations.

Run as a script, it prints what it finds below the given paths: `python tests/tidy/vocabulary.py rust/lh_core`.
"""

import ast
import io
import re
import sys
import tokenize
from collections.abc import Iterator
from pathlib import Path

if __name__ == "__main__":
    sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from tests.tidy.source import relative, statements, text, tracked

# A comment names its subject, such as a caller or a server, and does not treat a program as a person.
FORBIDDEN_IN_COMMENTS = {
    "he", "him", "his", "himself", "she", "her", "hers", "stranger", "strangers", "untold", "anew", "hearsay",
}  # fmt: skip
# These are ordinary in a sentence, but a name has a more precise term: `caller`, `reported`, `received`, `remote`.
FORBIDDEN_IN_NAMES = FORBIDDEN_IN_COMMENTS | {
    "who", "whom", "whoever", "somebody", "someone", "nobody", "anybody", "everybody", "everyone", "newcomer",
    "newcomers", "told", "heard", "elsewhere",
}  # fmt: skip
# Attributes of `littlehorse._runs.story.Story`, which programs use.
PUBLISHED_NAMES = {"told", "heard_of"}
PUBLISHED_IN = "python/littlehorse/_runs/story/model.py"
# Participles that name a type say what happened to a value, not what the value is.
_PARTICIPLE = re.compile(r"[A-Z][a-z]+(?:ed|ing)")
NOUNS = {
    "Thing", "String", "Setting", "Meeting", "Listing", "Greeting", "Finding", "Encoding", "Building", "Ring",
    "Keyring",
}  # fmt: skip
IRREGULAR = {
    "Told",
    "Sent",
    "Held",
    "Known",
    "Shown",
    "Gone",
    "Kept",
    "Lent",
    "Left",
    "Begun",
    "Seen",
    "Given",
    "Taken",
}

_RUNS = r"(?:an? |the |its |many |all )(?:failed |stopped )?runs?\b(?!'s)"
# Each operation on a run has one name (docs/contributing/glossary.md). These are the phrases that it replaces.
OTHER_NAMES = {
    "rerun": rf're-run|Run again|[Rr]un(?:s|ning)? (?:\w+ ){{0,4}}again,? from|[Rr]epeats? {_RUNS}|Repeated as|"Repeat"'
    r"|Repeat (?:all|it|them|the other)\b",
    "rescue": rf"[Tt]ry the (?:failed )?step again|(?:[Rr]etry|[Rr]edrive) {_RUNS}|Repair (?:it|the other)\b",
    "stop": rf"(?:[Pp]ause|[Ss]uspend)s? {_RUNS}|[Pp]aused runs?\b",
    "cancel": rf"(?:[Aa]bort|[Tt]erminate|[Kk]ill)s? {_RUNS}",
    "delete": rf"(?:[Rr]emove|[Pp]urge)s? {_RUNS}",
    "correct": r"(?:[Ee]dit|[Pp]atch|[Oo]verride)s? a variable",
}
_OTHER_NAME = re.compile(rf"(?<!\w)(?:{'|'.join(f'(?P<{name}>{it})' for name, it in OTHER_NAMES.items())})")
# Where the texts are that users read. The glossary lists the other names, and the specification has the contract's.
USER_TEXTS = (
    "README.md", "docs/", "examples/",
    *(f"rust/lh_machine/src/operations/{it}" for it in ("cancel/mod.rs", "correct/mod.rs", "gate/", "rerun/mod.rs")),
    *(f"python/littlehorse/{it}/" for it in ("_cli", "client", "_mcp", "_runs", "_server/rpc", "_web")),
)  # fmt: skip
NOT_USER_TEXTS = ("docs/contributing/glossary.md", "docs/decisions/", "docs/spec/")

_RUST_COMMENT = re.compile(
    r"""b?r(?P<hashes>\#*)".*?"(?P=hashes) | b?"(?:\\.|[^"\\])*" | b?'(?:\\(?:x..|u\{[^}]*\}|.)|[^'\\])'
    | (?P<comment>//[^\n]* | /\*.*?\*/)""",
    re.VERBOSE | re.DOTALL,
)
_RUST_TYPE = re.compile(r"^\s*(?:pub(?:\([^)]*\))?\s+)?(?:struct|enum|union|trait)\s+(?P<name>\w+)", re.MULTILINE)
_WORD = re.compile(r"[A-Za-z]+")
_NAME_PART = re.compile(r"[A-Z]?[a-z]+|[A-Z]+(?![a-z])")
_QUOTED = re.compile(r"`[^`]*`|\"[^\"]*\"")


def _words(source: str) -> set[str]:
    """Returns the words of a text, also those inside names."""
    return {word.lower() for word in set(_NAME_PART.findall(source))}


def comments(path: Path) -> Iterator[tuple[int, str]]:
    """Yields the comments and docstrings of a source file with their line numbers."""
    source = text(path)
    if path.suffix == ".rs":
        for match in _RUST_COMMENT.finditer(source):
            if match["comment"]:
                yield source.count("\n", 0, match.start()) + 1, match["comment"]
        return
    for token in tokenize.generate_tokens(io.StringIO(source).readline):
        if token.type == tokenize.COMMENT:
            yield token.start[0], token.string
    for node in statements(source):
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant) and isinstance(node.value.value, str):
            yield node.lineno, node.value.value


def forbidden_in_comments(path: Path) -> Iterator[tuple[int, str]]:
    """Yields line and word for each forbidden word in a comment; quoted text may have any word."""
    if not _words(text(path)) & FORBIDDEN_IN_COMMENTS:
        return
    for line, comment in comments(path):
        plain = _QUOTED.sub(lambda match: re.sub(r"[^\n]", " ", match[0]), comment)
        for match in _WORD.finditer(plain):
            if match[0].lower() in FORBIDDEN_IN_COMMENTS:
                yield line + plain.count("\n", 0, match.start()), match[0]


def defined_names(path: Path) -> Iterator[tuple[int, str]]:
    """Yields the names that a source file defines: functions, types, parameters and variables."""
    source = text(path)
    if path.suffix == ".rs":
        code = _RUST_COMMENT.sub(lambda match: re.sub(r"[^\n]", " ", match[0]), source)
        for match in re.finditer(r"\b(?:fn|struct|enum|trait|type|const|static|mod|let(?:\s+mut)?)\s+(\w+)", code):
            yield code.count("\n", 0, match.start()) + 1, match[1]
        return
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            yield node.lineno, node.name
        elif isinstance(node, ast.arg):
            yield node.lineno, node.arg
        elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
            yield node.lineno, node.id


def forbidden_in_names(path: Path) -> Iterator[tuple[int, str]]:
    """Yields line and name for each defined name with a forbidden word."""
    if not _words(text(path)) & FORBIDDEN_IN_NAMES:
        return
    published = PUBLISHED_NAMES if path.as_posix().endswith(PUBLISHED_IN) else set()
    for line, name in defined_names(path):
        if name not in published and {part.lower() for part in _NAME_PART.findall(name)} & FORBIDDEN_IN_NAMES:
            yield line, name


def rust_types(path: Path) -> list[str]:
    """Returns the names of the types that a Rust file defines outside its test module."""
    return [match["name"] for match in _RUST_TYPE.finditer(text(path).partition("#[cfg(test)]")[0])]


def is_bare_participle(name: str) -> bool:
    """Returns whether a type is named by a participle alone, such as `Admitted` or `Waiting`."""
    return name in IRREGULAR or (_PARTICIPLE.fullmatch(name) is not None and name not in NOUNS)


def other_names(path: Path) -> Iterator[tuple[int, str]]:
    """Yields line and phrase, with the right name, wherever a file has a second name for an operation."""
    source = text(path)
    for match in _OTHER_NAME.finditer(source.replace("\n", " ")):
        yield source.count("\n", 0, match.start()) + 1, f"{match[0]} (say {match.lastgroup})"


def findings(path: Path) -> list[str]:
    """Returns `path:line: word` for everything that is forbidden in a source file or a page."""
    found: list[tuple[int, str]] = []
    if relative(path).startswith(USER_TEXTS) and not relative(path).startswith(NOT_USER_TEXTS):
        found += other_names(path)
    if path.suffix in (".py", ".rs"):
        found += [*forbidden_in_comments(path), *forbidden_in_names(path)]
    if path.suffix == ".rs":
        found += [(1, f"type {name}") for name in rust_types(path) if is_bare_participle(name)]
    return [f"{relative(path)}:{line}: {word}" for line, word in found]


def main() -> int:
    """Prints the findings below the given paths, or everywhere; returns 1 if there are any."""
    roots = tuple(sys.argv[1:]) or ("",)
    found = []
    for path in tracked(".rs", ".py", ".md", ".tsx"):
        if relative(path).startswith(roots) and path.name != Path(__file__).name:
            found += findings(path)
    print("\n".join(found))
    return bool(found)


if __name__ == "__main__":
    sys.exit(main())
