"""Checks the contents of events and the answers of forms, which other programs have written."""

from __future__ import annotations

import ast
from typing import Any

from littlehorse.durable.compat.encoding import ContentReader
from littlehorse.durable.compiler.expression import Expr
from littlehorse.durable.compiler.lower.conversion import declared_type
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.steps import Operation, compute
from littlehorse.durable.compiler.lower.value import UNKNOWN, Value
from littlehorse.durable.compiler.parse.names import names_in
from littlehorse.durable.values.types import JSON


def read_content(code: Lowering, content: Expr, annotation: Any, what: str) -> Value:
    """Returns content as a value of the annotated type. If it is none, the workflow gets a SerdeException."""
    type = declared_type(code, annotation, what)
    if type == JSON:
        return Value(content, JSON)
    name = code.user_code.name_of(ContentReader(annotation, what.capitalize()), what)
    return Value(compute(code, Operation("code", name), [Value(content, JSON)], type).expr, type)


def annotation_in(code: Lowering, node: ast.expr) -> Any:
    """Returns the type that an expression such as `list[Item]` stands for."""
    if isinstance(node, ast.Constant) and isinstance(node.value, str):
        node = ast.parse(node.value, mode="eval").body
    if (found := code.static(node)) is not UNKNOWN:
        return found
    names = {name: code.static(ast.copy_location(ast.Name(name), node)) for name in names_in(node)}
    if any(each is UNKNOWN for each in names.values()) or any(isinstance(it, ast.Call) for it in ast.walk(node)):
        raise code.refusal("the type must be known when the workflow is deployed: write its name", node)
    return eval(compile(ast.Expression(node), "<annotation>", "eval"), names)
