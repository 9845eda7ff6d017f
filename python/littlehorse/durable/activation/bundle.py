"""Defines the stored form of a version's frozen code: JSON that is the same on every Python version."""

from __future__ import annotations
import __future__

import ast
import hashlib
import json
import marshal
import zlib
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache, cached_property, lru_cache
from types import CodeType
from typing import Any

FUNCTION_LINE = 1_000_000
"""The first line of a frozen function is this plus its number, by which its code object is found."""

RELIED_ON = "relied_on"
"""Key in `lines` for the `bases` and `attributes` that a workflow may use of its tasks' exceptions and their parts."""
LIVE_PARAMETERS = "live_parameters"
"""Key there for the positional parameters and for the other ones of the project's live functions and classes."""

_BUNDLE_BYTES_MAX = 128 << 20
"""Size of the JSON at which decompression ends."""

_LISTS = frozenset((
    "args", "bases", "body", "cases", "comparators", "decorator_list", "defaults", "elts", "finalbody", "generators",
    "handlers", "ifs", "items", "keys", "keywords", "kw_defaults", "kwd_attrs", "kwd_patterns", "kwonlyargs", "names",
    "ops", "orelse", "patterns", "posonlyargs", "targets", "type_ignores", "type_params", "values",
))  # fmt: skip
_LOAD = ast.Load()


def _digest(data: Any) -> str:
    return hashlib.sha256(json.dumps(data, sort_keys=True, separators=(",", ":")).encode()).hexdigest()


@dataclass(frozen=True)
class Bundle:
    """A version's `code`, its computed constants (`data`), and its files and `lines`, which no digest covers."""

    code: dict[str, Any]
    data: dict[str, Any]
    lines: dict[str, Any]

    @cached_property
    def code_digest(self) -> str:
        """Identifies the code."""
        return _digest(self.code)

    @cached_property
    def data_digest(self) -> str:
        """Identifies the computed constants."""
        return _digest(self.data)

    @cached_property
    def header(self) -> str:
        """The first input of the version's activations."""
        return json.dumps({"code": self.code_digest, "data": self.data_digest})

    def to_bytes(self) -> bytes:
        """Returns the form that the server stores."""
        return zlib.compress(json.dumps([self.code, self.data, self.lines], separators=(",", ":")).encode())

    @classmethod
    def from_bytes(cls, stored: bytes) -> Bundle:
        """Reverses `to_bytes`. Raises ValueError."""
        try:
            return cls(*json.loads(zlib.decompressobj().decompress(stored, _BUNDLE_BYTES_MAX)))
        except (zlib.error, TypeError, RecursionError) as error:
            raise ValueError(str(error)) from error


def digests_in(header: str) -> tuple[str, str]:
    """Returns the digests of the code and of the data; empty ones for a text that is no header."""
    try:
        digests = json.loads(header)
        return digests["code"], digests["data"]
    except (ValueError, LookupError, TypeError):
        return "", ""


@cache
def _layout(cls: Any) -> tuple[list[str], bool]:
    """Returns the stored fields of a class in their order, and whether its nodes have lines."""
    return sorted(set(cls._fields) - {"type_comment"}), "lineno" in cls._attributes


def tree_data(node: Any, lines: list[int]) -> Any:
    """Returns a syntax tree as JSON, and appends the lines of its nodes to `lines`."""
    cls: Any = type(node)
    if cls is list:
        return [tree_data(each, lines) for each in node]
    if not isinstance(node, ast.AST):
        return node
    data: dict[str, Any] = {"": cls.__name__}
    fields, has_line = _layout(cls)
    if has_line:
        lines.append(getattr(node, "lineno", None) or (lines[-1] if lines else 1))
    if "number_" in (held := vars(node)):
        data["#"] = held["number_"]
    if cls is ast.Constant or cls is ast.MatchSingleton:
        value = held["value"]
        is_plain = value is None or type(value) in (bool, str) or (type(value) is int and value.bit_length() < 64)
        return data | {"value": value if is_plain else [type(value).__name__, _constant_text(value)]}
    if cls is ast.JoinedStr:  # some versions of Python add empty parts
        held["values"] = [each for each in held["values"] if getattr(each, "value", None) != ""]
    for name in fields:
        if (value := held.get(name)) is not None and value != [] and type(value) is not ast.Load:
            data[name] = value if type(value) is str else tree_data(value, lines)
    return data


def _constant_text(value: Any) -> str:
    return hex(value) if type(value) is int else value.hex() if type(value) is bytes else repr(value)


_CONSTANTS: dict[str, Any] = {
    "int": lambda text: int(text, 16),
    "bytes": bytes.fromhex,
    "float": float,
    "complex": complex,
    "ellipsis": lambda _: ...,
}


def tree_of(data: Any, lines: Iterator[int]) -> Any:
    """Reverses `tree_data`. Raises LookupError for syntax that this Python lacks."""
    if type(data) is list:
        return [tree_of(each, lines) for each in data]
    if type(data) is not dict:
        return data
    node = ast.AST.__new__(cls := vars(ast)[data[""]])
    fields, has_line = _layout(cls)
    held, line, count = vars(node), next(lines) if has_line else None, 1 + ("#" in data)
    for name in fields:
        if name in data:
            held[name], count = tree_of(data[name], lines), count + 1
        else:
            held[name] = _LOAD if name == "ctx" else [] if name in _LISTS else None
    if count < len(data):
        raise LookupError(", ".join(data.keys() - {"", "#", *fields}))
    if (cls is ast.Constant or cls is ast.MatchSingleton) and type(value := data["value"]) is list:
        held["value"] = _CONSTANTS[value[0]](value[1])
    if has_line:
        line = data.get("#", line)
        held.update(lineno=line, end_lineno=line, col_offset=-1, end_col_offset=-1)
    if "#" in data and held.get("decorator_list"):  # the code of a function begins with its first decorator
        vars(held["decorator_list"][0]).update(lineno=line, end_lineno=line)
    return node


def codes_of(tree: Any, file: str, lines: list[int], is_lazy: bool) -> list[CodeType]:
    """Compiles each statement of a stored tree; an expression is assigned to `_`. `is_lazy` is about annotations."""
    return _compiled(marshal.dumps((tree, file, lines, is_lazy), 2))  # later formats depend on reference counts


@lru_cache(maxsize=256)  # workflows share their helpers and `library/`, and versions most of their code
def _compiled(arguments: bytes) -> list[CodeType]:
    data, file, lines, is_lazy = marshal.loads(arguments)
    tree = tree_of(data, iter(lines))
    if isinstance(tree, ast.expr):
        tree = ast.copy_location(ast.Assign([ast.copy_location(ast.Name("_", ast.Store()), tree)], tree), tree)
    body = tree.body if isinstance(tree, ast.Module) else [tree]
    flags = __future__.annotations.compiler_flag if is_lazy else 0
    return [compile(ast.Module([each], []), file, "exec", flags, True) for each in body]
