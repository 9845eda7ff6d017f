"""Defines the stored form of a version's frozen code: JSON that is the same on every Python version."""

from __future__ import annotations

import ast
import hashlib
import json
import zlib
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Any

FUNCTION_LINE = 1_000_000
"""The first line of a frozen function is this plus its number, by which its code object is found."""

_BUNDLE_BYTES_MAX = 128 << 20
"""Size of the JSON at which decompression ends."""

_LISTS = frozenset((
    "args", "bases", "body", "cases", "comparators", "decorator_list", "defaults", "elts", "finalbody", "generators",
    "handlers", "ifs", "items", "keys", "keywords", "kw_defaults", "kwd_attrs", "kwd_patterns", "kwonlyargs", "names",
    "ops", "orelse", "patterns", "posonlyargs", "targets", "type_ignores", "type_params", "values",
))  # fmt: skip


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


def tree_data(node: Any, lines: list[int]) -> Any:
    """Returns a syntax tree as JSON, and appends the lines of its nodes to `lines`."""
    if isinstance(node, list):
        return [tree_data(each, lines) for each in node]
    if not isinstance(node, ast.AST):
        return node
    data: dict[str, Any] = {"": type(node).__name__}
    if "lineno" in node._attributes:
        lines.append(getattr(node, "lineno", lines[-1] if lines else 1))
    if hasattr(node, "number_"):
        data["#"] = node.number_
    if isinstance(node, (ast.Constant, ast.MatchSingleton)):
        value = node.value
        is_plain = value is None or type(value) in (bool, str) or (type(value) is int and value.bit_length() < 64)
        return data | {"value": value if is_plain else [type(value).__name__, _constant_text(value)]}
    if isinstance(node, ast.JoinedStr):  # some versions of Python add empty parts
        node.values = [each for each in node.values if getattr(each, "value", None) != ""]
    fields = ((name, value) for name, value in sorted(ast.iter_fields(node)) if name != "type_comment")
    return data | {
        name: tree_data(value, lines)
        for name, value in fields
        if value not in (None, []) and type(value) is not ast.Load
    }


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
    if isinstance(data, list):
        return [tree_of(each, lines) for each in data]
    if not isinstance(data, dict):
        return data
    cls = vars(ast)[data[""]]
    line = next(lines) if "lineno" in cls._attributes else None
    if unknown := data.keys() - {"", "#", *cls._fields}:
        raise LookupError(", ".join(unknown))
    fields = {name: tree_of(data[name], lines) for name in sorted(data.keys() - {"", "#"})}
    if cls in (ast.Constant, ast.MatchSingleton) and isinstance(value := data["value"], list):
        fields["value"] = _CONSTANTS[value[0]](value[1])
    for name in set(cls._fields) - fields.keys():
        fields[name] = ast.Load() if name == "ctx" else [] if name in _LISTS else None
    node = cls(**fields)
    for each in (node, *getattr(node, "decorator_list", ())[:1]) if line is not None else ():
        each.lineno = each.end_lineno = data.get("#", line if each is node else each.lineno)
        each.col_offset = each.end_col_offset = -1
    return node
