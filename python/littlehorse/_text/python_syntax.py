"""Parses Python source, also while other threads do the same.

In CPython 3.11, all threads share the counter with which `ast.parse` measures its recursion (gh-106905). If a garbage
collection lets a second thread parse in between, the first thread gets a SystemError. That happens, for example, when
an application starts its workers while it deploys. A lock would not keep other libraries from parsing, so these
functions try again.
"""

from __future__ import annotations

import ast
import contextlib
from collections.abc import Callable
from typing import TypeVar

_Tree = TypeVar("_Tree")

_RETRIES = 20


def parse_module(source: str | bytes) -> ast.Module:
    """Returns the syntax tree of some statements. Raises SyntaxError and ValueError, like `ast.parse`."""
    return _with_retries(lambda: ast.parse(source))


def parse_expression(source: str) -> ast.expr:
    """Returns the syntax tree of an expression. Raises SyntaxError and ValueError, like `ast.parse`."""
    return _with_retries(lambda: ast.parse(source, mode="eval")).body


def _with_retries(parse: Callable[[], _Tree]) -> _Tree:
    for _ in range(_RETRIES):
        with contextlib.suppress(SystemError):  # if it has another cause, the last attempt raises it
            return parse()
    return parse()
