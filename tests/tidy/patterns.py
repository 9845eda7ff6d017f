"""Finds the regular expressions of the package, and texts for which their work grows faster than the text."""

from __future__ import annotations

import ast
import importlib
import re
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from re import _parser  # type: ignore[attr-defined]
from typing import Any

PACKAGE = Path(__file__).resolve().parents[2] / "python" / "littlehorse"

_ANCHORED = {"match", "fullmatch"}
_SCANNING = {"search", "findall", "finditer", "split", "sub", "subn"}
_CATEGORIES = {"DIGIT": "1", "SPACE": " \n", "WORD": "a1", "NOT_DIGIT": "a", "NOT_SPACE": "a", "NOT_WORD": "-"}
# Two lengths of a text, and a growth of the work between them that is suspicious: linear work grows by 8, quadratic
# work by 64. The long texts only confirm a suspicion, and several times, because the measurement is imprecise.
_STAGES = ((125, 1_000, 12), *[(1_000, 8_000, 28)] * 3)


@dataclass(frozen=True)
class Use:
    """An expression, its file, and whether it is tried at every position of a text."""

    pattern: re.Pattern[str]
    file: str
    is_scanning: bool


def uses() -> Iterator[Use]:
    """Yields the expression of each call of the module `re`. A part that is only known at run time becomes `x`."""
    sources = {path: path.read_text() for path in sorted(PACKAGE.rglob("*.py")) if "_pb2" not in path.name}
    everything = "\n".join(sources.values())
    for path, source in sources.items():
        tree = ast.parse(source if re.search(r"\bre\.", source) else "")
        names = {id(it.value): ast.unparse(it.targets[0]) for it in ast.walk(tree) if isinstance(it, ast.Assign)}
        for call in ast.walk(tree):
            function = ast.unparse(call.func) if isinstance(call, ast.Call) else ""
            method = function.removeprefix("re.")
            if (
                not isinstance(call, ast.Call)
                or method == function
                or method not in {"compile", *_ANCHORED, *_SCANNING}
            ):
                continue
            methods = {method}
            if method == "compile" and (name := names.get(id(call))):
                scope = source if name.startswith("_") else everything
                methods = set(re.findall(rf"\b{re.escape(name)}\.(\w+)", scope)) - {"pattern"}
            flags = sum({int(re.RegexFlag[flag]) for flag in re.findall(r"\bre\.([A-Z]+)\b", ast.unparse(call))})
            pattern = re.compile(_text(call.args[0], path), flags)
            yield Use(pattern, str(path.relative_to(PACKAGE)), not methods or not methods <= _ANCHORED)


def _text(node: ast.expr, path: Path) -> str:
    if isinstance(node, ast.Constant):
        return node.value.decode("latin-1") if isinstance(node.value, bytes) else str(node.value)
    if isinstance(node, ast.JoinedStr):
        return "".join(_text(it.value if isinstance(it, ast.FormattedValue) else it, path) for it in node.values)
    module = importlib.import_module(".".join(path.relative_to(PACKAGE.parent).with_suffix("").parts))
    try:
        return str(eval(ast.unparse(node), vars(module)))
    except NameError:  # a local variable
        return "x"


def slow_text(pattern: re.Pattern[str], is_scanning: bool) -> str | None:
    """Describes a text for which the work grows faster than the text; None if none is found.

    The texts match up to some part of the expression, repeat one piece, and then fail.
    """
    apply: Callable[[str], object] = pattern.findall if is_scanning else pattern.fullmatch
    starts: set[str] = {""}
    pieces: set[str] = {" ", "a", "1"}
    _sample(_parser.parse(pattern.pattern, pattern.flags), "", starts, pieces)
    pairs = {(start, piece) for start in starts for piece in pieces} | {("", start) for start in starts}
    for start, piece in sorted(pair for pair in pairs if pair[1]):
        for end in ("\0", "\n\0"):
            work = partial(_seconds, apply, start, piece, end)
            if all(work(long) > growth * work(short) for short, long, growth in _STAGES):
                return f"{start!r} + {piece!r} * n + {end!r}"
    return None


def _seconds(apply: Callable[[str], object], start: str, piece: str, end: str, length: int) -> float:
    """Returns the processor time for a text, which other processes do not lengthen."""
    text = start + piece * (length // len(piece) + 1) + end
    before = time.thread_time()
    apply(text)
    return time.thread_time() - before


def _sample(items: Any, before: str, starts: set[str], pieces: set[str]) -> str:
    """Returns a text that the items match. Collects the texts that lead to each item, and those that it consumes."""
    text = ""
    for operation, value in items:
        kind, start = str(operation), before + text
        if kind.endswith("REPEAT"):
            starts.add(start)
            options = [_sample(value[2], start, starts, pieces) * max(1, min(value[0], 40))]
        elif kind == "BRANCH":
            options = [_sample(branch, start, starts, pieces) for branch in value[1]]
        elif kind in ("SUBPATTERN", "ATOMIC_GROUP"):
            options = [_sample(value[3] if kind == "SUBPATTERN" else value, start, starts, pieces)]
        elif kind.startswith("ASSERT"):
            _sample(value[1], start, starts, pieces)
            options = [""]
        else:
            options = list(_characters(kind, value)[:4]) or [""]
        pieces.update(options)
        text += options[0]
    starts.add(before + text)
    return text


def _characters(kind: str, value: Any) -> str:
    if kind == "IN":
        return "a1 " if str(value[0][0]) == "NEGATE" else "".join(_characters(str(it), part) for it, part in value)
    if kind in ("LITERAL", "RANGE"):
        return chr(value if kind == "LITERAL" else value[0])
    if kind == "CATEGORY":
        return _CATEGORIES[str(value).removeprefix("CATEGORY_")]
    return "a" if kind in ("ANY", "NOT_LITERAL") else ""
