"""Selects the files that the tidy checks read, and parses them."""

import ast
import gc
import re
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]

LINES_PER_FUNCTION = 70


@dataclass(frozen=True)
class Function:
    """A function and its length (Python: without the docstring)."""

    name: str
    first_line: int
    lines: int


@cache
def tracked(*suffixes: str) -> tuple[Path, ...]:
    """Returns the tracked and new files of the repository with one of these suffixes (none given: all)."""
    listed = subprocess.run(
        ["git", "ls-files", "--cached", "--others", "--exclude-standard"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=True,
    ).stdout.splitlines()
    paths = (ROOT / name for name in sorted(set(listed)))
    return tuple(path for path in paths if path.is_file() and (not suffixes or path.suffix in suffixes))


@cache
def text(path: Path) -> str:
    """Returns the content of a text file."""
    return path.read_text(encoding="utf-8")


def relative(path: Path) -> str:
    """Returns the path relative to the repository."""
    return path.relative_to(ROOT).as_posix()


@cache
def statements(source: str) -> list[ast.AST]:
    """Returns all statements of a Python module without visiting expressions, which are most of the tree."""
    found: list[ast.AST] = []
    pending: list[ast.AST] = [ast.parse(source)]
    while pending:
        for node in ast.iter_child_nodes(pending.pop()):
            if isinstance(node, ast.stmt | ast.excepthandler | ast.match_case):
                pending.append(node)
                found.append(node)
    gc.freeze()  # otherwise each full collection visits all trees that are kept
    return found


def python_functions(source: str) -> Iterator[Function]:
    """Yields all functions and methods of a Python module."""
    for node in statements(source):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            lines = (node.end_lineno or node.lineno) - node.lineno + 1
            first = node.body[0]
            if ast.get_docstring(node) is not None:
                lines -= (first.end_lineno or first.lineno) - first.lineno + 1
            yield Function(node.name, node.lineno, lines)


def python_imports(source: str) -> set[str]:
    """Returns the full names of modules, and of names from them, that a Python module imports (also for types)."""
    names: set[str] = set()
    for node in statements(source):
        if isinstance(node, ast.Import):
            names.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            names.add(node.module)
            names.update(f"{node.module}.{alias.name}" for alias in node.names)
    return names


# Everything in Rust source that may contain braces or words that are no code. A lifetime ('a) is no character literal.
_NO_CODE = re.compile(
    r"""//[^\n]* | /\*.*?\*/ | b?r(\#*)".*?"\1 | b?"(?:\\.|[^"\\])*" | b?'(?:\\(?:x..|u\{[^}]*\}|.)|[^'\\])'""",
    re.VERBOSE | re.DOTALL,
)
_BRACES = re.compile(r"[][(){};]")
_FUNCTION = re.compile(r"\bfn\s+(?P<name>\w+)")
_USE = re.compile(r"\buse\s+(?P<tree>[^;]+);")


def rust_code(source: str) -> str:
    """Returns Rust source with comments, strings and character literals blanked out; line numbers stay."""
    return _NO_CODE.sub(lambda match: re.sub(r"[^\n]", " ", match.group()), source)


def rust_uses(source: str) -> set[str]:
    """Returns the full paths in the `use` items of a Rust file. Groups are expanded; `self` and `*` mean the parent."""
    return {path for use in _USE.finditer(rust_code(source)) for path in _branches(re.sub(r"\s+", " ", use["tree"]))}


def _branches(tree: str) -> Iterator[str]:
    """Yields the paths of one `use` tree such as `crate::{ports::{Clock, Disk}, shard}`."""
    stem, brace, inner = tree.strip().partition("{")
    if not brace:
        yield stem.partition(" as ")[0].removesuffix("::self").removesuffix("::*").strip()
        return
    depth, start = 0, 0
    inner = inner.strip().removesuffix("}") + ","
    for position, letter in enumerate(inner):
        depth += {"{": 1, "}": -1}.get(letter, 0)
        if letter == "," and depth == 0:
            if inner[start:position].strip():
                yield from _branches(stem.strip() + inner[start:position].strip())
            start = position + 1


def rust_functions(source: str) -> Iterator[Function]:
    """Yields all functions with a body in a Rust file, found by counting braces."""
    code = rust_code(source)
    for match in _FUNCTION.finditer(code):
        body = _body(code, match.end())
        if body is not None:
            first = code.count("\n", 0, match.start()) + 1
            yield Function(match["name"], first, code.count("\n", 0, body) + 2 - first)


def _body(code: str, start: int) -> int | None:
    """Returns the end of the body of the function whose signature continues at `start`; None if it has none."""
    depth = 0
    round_depth = 0
    for found in _BRACES.finditer(code, start):
        letter, position = found.group(), found.start()
        if letter in "([":
            round_depth += 1
        elif letter in ")]":
            round_depth -= 1
        elif letter == ";" and depth == 0 and round_depth == 0:
            return None
        elif letter == "{":
            depth += 1
        elif letter == "}":
            depth -= 1
            if depth == 0 and round_depth == 0:
                return position
    return None


def rust_test_code(path: Path) -> str:
    """Returns the test code of a Rust file: all of a `tests` folder or file, else the part after `#[cfg(test)]`."""
    parts = Path(relative(path)).parts
    if "tests" in parts or path.stem == "tests" or path.stem.endswith(("_test", "_tests")):
        return text(path)
    return text(path).partition("#[cfg(test)]")[2]
