"""Evaluates the annotations that are written inside functions, which Python itself never does.

An *outline* is the description of a type that `format/outlines.py` defines.
"""

from __future__ import annotations

import ast
import contextlib
from collections.abc import Iterator
from typing import Any

from littlehorse._values.converter import UnsupportedAnnotation
from littlehorse._values.passing.annotations import type_of
from littlehorse._values.passing.losses import Unstorable
from littlehorse._values.passing.types import Type
from littlehorse.durable.analysis.names import NamedFunction, own_nodes
from littlehorse.durable.analysis.trees import children, walk
from littlehorse.durable.compiler.freezing.unit_table import UnitTable
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.compiler.syntax.resolution import UNKNOWN, is_resolved, static_value
from littlehorse.durable.format.outlines import Outline, outline_of

Annotation = object
"""A class, or a form of `typing` such as `list[Item] | None`."""


def evaluated(node: ast.AST | None, unit: Unit, with_bounds: bool = False) -> Annotation:
    """Returns the type that an expression such as `list[Item]` stands for; UNKNOWN if only a run knows it.

    `with_bounds` allows calls such as `Field(gt=0)` in an `Annotated`, whose results only a schema can keep.
    """
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        node = ast.parse(node.value, mode="eval").body
    if node is None:
        return UNKNOWN
    parts = walk(node)
    has_call = _calls_outside_metadata(node) if with_bounds else any(isinstance(part, ast.Call) for part in parts)
    if has_call or any(isinstance(part, ast.Await) for part in parts):
        return UNKNOWN
    resolved = {part.id: static_value(part) for part in parts if isinstance(part, ast.Name) and is_resolved(part)}
    try:
        return eval(ast.unparse(node), {**unit.variables, **unit.closure, **resolved})
    except Exception:  # it reads a variable of the workflow
        return UNKNOWN


def _calls_outside_metadata(node: ast.AST) -> bool:
    """Returns whether an annotation has a call, other than in `Annotated` metadata or of a type such as `conint`."""
    match node:
        case ast.Subscript(value=ast.Name(id="Annotated") | ast.Attribute(attr="Annotated"), slice=ast.Tuple(items)):
            return any(map(_calls_outside_metadata, items[:1]))
        case ast.Call(func=callee) if getattr(static_value(callee), "__module__", "") == "pydantic.types":
            return any(map(_calls_outside_metadata, node.args))
    return isinstance(node, ast.Call) or any(map(_calls_outside_metadata, children(node)))


def passed_type(annotation: Annotation) -> Type:
    """Returns how the values of an annotation are passed. An unknown or unsupported annotation counts as `Any`."""
    try:
        return type_of(Any if annotation is UNKNOWN else annotation)
    except UnsupportedAnnotation, Unstorable:
        return type_of(Any)


def helper_types(table: UnitTable, main: Unit) -> dict[str, Outline]:
    """Returns the outlines of the annotations in the workflow's helpers, by keys such as `total of price()`."""
    outlines = {}
    for unit in table.own_trees():
        owner = f"{unit.value.__name__}." if isinstance(unit.value, type) else ""
        written = written_tree(table, unit)
        if written is None:
            continue
        for function in walk(written):
            if not isinstance(function, NamedFunction) or (unit is main and function is written):
                continue
            for name, annotation in dict(_annotations_in(function)).items():
                with contextlib.suppress(SyntaxError):  # a text that is no type
                    outline = outline_of(evaluated(annotation, unit))
                    if outline:
                        outlines[f"{name} of {owner}{function.name}()"] = outline
    return outlines


def written_tree(table: UnitTable, unit: Unit) -> ast.AST | None:
    """Returns a definition as the user has written it, with the annotations that freezing removes."""
    if table.project.has_function(unit.value):
        function = table.project.function_source(unit.value)
        return function.tree if function else None
    statement = table.project.class_source(unit.value) if isinstance(unit.value, type) else None
    return statement.tree if statement else None


def _annotations_in(function: NamedFunction) -> Iterator[tuple[str, ast.expr | None]]:
    yield "the result", function.returns
    for node in own_nodes(function.args, *function.body):
        if isinstance(node, ast.arg):
            yield node.arg, node.annotation
        elif isinstance(node, ast.AnnAssign):
            yield ast.unparse(node.target), node.annotation
