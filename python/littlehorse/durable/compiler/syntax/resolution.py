"""Records which object a global name stands for, and which annotation a variable had, on the nodes of a tree.

Freezing finds both facts. Every other result of a pass is a table beside the trees. These two are stored on the nodes
instead, because later passes copy and move names freely, and each copy must still have them.
"""

from __future__ import annotations

import ast
from typing import Final

UNKNOWN: Final = object()
"""The static value of an expression whose value only a run knows."""

_VALUE = "static_value"
_ANNOTATION = "written_annotation"


def resolve(node: ast.expr, value: object) -> None:
    """Records that a name, or a path such as `asyncio.sleep`, stands for an object outside the function."""
    vars(node)[_VALUE] = value


def is_resolved(node: ast.AST | None) -> bool:
    """Returns whether a node stands for a known object outside the function, rather than for a local variable."""
    return hasattr(node, _VALUE)


def static_value(node: ast.AST | None) -> object:
    """Returns the object that a literal or a resolved name had at the deployment; UNKNOWN for other nodes."""
    return node.value if type(node) is ast.Constant else getattr(node, _VALUE, UNKNOWN)


def static_callee(node: ast.AST | None) -> object:
    """Returns what a call calls; UNKNOWN if only a run knows that, and for other nodes."""
    return static_value(node.func) if type(node) is ast.Call else UNKNOWN


def keep_annotation(target: ast.expr, annotation: ast.expr) -> None:
    """Records the annotation of a variable, which frozen code does not have."""
    vars(target)[_ANNOTATION] = annotation


def written_annotation(target: ast.AST) -> ast.expr | None:
    """Returns the annotation with which a statement has assigned to a target."""
    return getattr(target, _ANNOTATION, None)
