"""Lets a `receive` without an annotation return the content of its event (03/E-5310).

The frozen `receive` ignores the content if it gets no annotation. So the calls whose result may be used get the
annotation `object`. A plain `await receive("go")` stays as it is, and keeps its shortcuts.
"""

from __future__ import annotations

import ast
import asyncio
from collections.abc import Iterable, Iterator

from littlehorse.durable.analysis.trees import walk
from littlehorse.durable.compiler.syntax.resolution import static_callee
from littlehorse.durable.compiler.syntax.templates import expression
from littlehorse.durable.format.functions import ANY_CONTENT
from littlehorse.durable.primitives import receive

_PASSING_RESULTS_ON = (asyncio.wait_for, asyncio.gather, asyncio.shield)


def annotate_untyped_receives(trees: Iterable[ast.AST]) -> None:
    """Lets each `receive` without an annotation accept and return any value, if its result may be used."""
    nodes = [node for tree in trees for node in walk(tree)]
    calls = [node for node in nodes if isinstance(node, ast.Call) and static_callee(node) is receive]
    discarded = {part for node in nodes if isinstance(node, ast.Expr) for part in _discarded_parts(node.value)}
    for call in calls:
        if len(call.args) == 1 and call not in discarded:
            call.args.append(expression(ANY_CONTENT, call))


def _discarded_parts(discarded: ast.expr) -> Iterator[ast.expr]:
    """Yields an expression whose value is discarded, and the operands that only pass their results on to it."""
    yield discarded
    if isinstance(discarded, ast.Await):
        yield from _discarded_parts(discarded.value)
    elif isinstance(discarded, ast.Call) and any(static_callee(discarded) is known for known in _PASSING_RESULTS_ON):
        for argument in discarded.args:
            yield from _discarded_parts(argument)
