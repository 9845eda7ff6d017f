"""Hides the defaults of masked parameters from users who may read a WfSpec, but not its stored code (03/E-1357).

    @workflow(masked=["pin", "key"])
    async def unlock(pin: str = "0000", key: str = os.environ["KEY"]): ...

The server supplies the default of `pin`, and leaves it out of what it returns. The default of `key` is *hidden*: it is
computed, so only a worker supplies it. The stored source shows neither.
"""

from __future__ import annotations

import ast
import inspect

from littlehorse.durable.analysis.names import defaults_of
from littlehorse.durable.analysis.trees import walk
from littlehorse.durable.compiler.freezing.constants import call_rules
from littlehorse.durable.definitions import AnyDefinition

_FIRST_LINE = 2
"""The number that `_defaults_in` gives the first line of a text."""


def is_marked_masked(parameter: inspect.Parameter) -> bool:
    """Returns whether the annotation of a parameter has an `LHType` that masks it."""
    return any(getattr(mark, "masked", False) for mark in getattr(parameter.annotation, "__metadata__", ()))


def masked_defaults(definition: AnyDefinition) -> list[str]:
    """Returns the masked parameters whose defaults are not empty."""
    return [
        name
        for name, parameter in definition.signature.parameters.items()
        if name in definition.options.masked or is_marked_masked(parameter)
        if name in call_rules(definition).worker_defaults
        or (parameter.default is not parameter.empty and parameter.default)
    ]


def hidden_defaults(definition: AnyDefinition) -> list[str]:
    """Returns the masked parameters whose defaults are not literals, so that only a worker supplies them."""
    masked = masked_defaults(definition)
    if not masked:
        return []
    try:
        written = _defaults_in(inspect.getsource(definition.function))
    except OSError, TypeError:  # without the source, every default counts as computed
        return masked
    return [name for name in masked if not isinstance(written.get(name), ast.Constant)]


def without_defaults(source: str, names: list[str]) -> str:
    """Returns the source of a function with the named parameters' defaults masked. Line numbers do not change."""
    if not names:
        return source
    lines = source.encode().splitlines(keepends=True)  # columns count bytes
    for name, default in reversed(_defaults_in(source).items()):
        if name in names and not isinstance(default, (ast.Name, ast.Attribute)):
            first = default.lineno - _FIRST_LINE
            last = (default.end_lineno or 0) - _FIRST_LINE
            mask = b'"*****"' + b"\n" * (last - first)
            text = lines[first][: default.col_offset] + mask + lines[last][default.end_col_offset :]
            lines[first : last + 1] = text.splitlines(keepends=True)
    return b"".join(lines).decode()


def _defaults_in(source: str) -> dict[str, ast.expr]:
    """Returns the defaults of the first function in a text, which may be indented, in their order."""
    opening = "if True:\n" if source[0].isspace() else "\n"
    try:
        tree = ast.parse(opening + source)
    except SyntaxError:  # a lambda in a part of a statement
        return {}
    return next((defaults_of(node) for node in walk(tree) if isinstance(node, ast.arguments)), {})
