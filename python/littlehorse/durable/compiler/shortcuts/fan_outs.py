"""Executes a plain `gather` or `each` of calls as threads of the contract (03/E-1133).

    prices = await asyncio.gather(*(quote(item) for item in items))

becomes a node that starts one thread for each item, and one that waits for them. The threads have a ThreadSpec of their
own, with a copy of the node of `quote`. For `gather(a(), b())`, the index of a thread chooses its call.

Such a `gather` or `each` is called a *fan-out*. A *path* is one way through the code from an await to the next, and a
*term* is an expression that the server evaluates (`terms.py`).
"""

from __future__ import annotations

import ast
import asyncio
import itertools
from collections.abc import Mapping
from functools import partial
from types import GenericAlias, NoneType
from typing import get_origin

from littlehorse._definitions.spec_extensions import AT_ONCE, AWAITED, INDEX_VARIABLE
from littlehorse.durable import primitives
from littlehorse.durable.analysis.trees import walk
from littlehorse.durable.compiler.shortcuts import calls
from littlehorse.durable.compiler.shortcuts.annotations import UNKNOWN_TYPE, item_of, list_of, plain
from littlehorse.durable.compiler.shortcuts.calls import Arrival, Input
from littlehorse.durable.compiler.shortcuts.conversions import Conversions
from littlehorse.durable.compiler.shortcuts.paths import Path, indexed
from littlehorse.durable.compiler.shortcuts.points import HIDDEN, Point
from littlehorse.durable.compiler.shortcuts.terms import (
    NONE,
    Term,
    Unsupported,
    all_of,
    constant,
    message,
    output,
    term,
    variable,
)
from littlehorse.durable.compiler.shortcuts.values import Value
from littlehorse.durable.compiler.spec.flow import ENTRY_NODE
from littlehorse.durable.compiler.spec.graph import Step
from littlehorse.durable.compiler.spec.variables import local_definition
from littlehorse.durable.compiler.syntax.resolution import UNKNOWN, static_callee, static_value
from littlehorse.durable.format.nodes import CHILD, TASK
from littlehorse.model.wf_spec_pb2 import Node, ThreadSpec

_THREADS_MAX = 10_000
"""The server's limit on the number of threads that one node starts (03/E-441)."""
_AT_ONCE_MAX = 1_024
"""The server's limit on how many of these threads run at the same time (03/E-1005)."""

_ITEM_NODES = (ast.Name, ast.Attribute, ast.Constant, ast.JoinedStr, ast.FormattedValue)
"""The syntax that is allowed in an argument that reads the loop variable.

The thread evaluates such an argument, and a thread cannot leave a failed computation to a worker.
"""

Position = tuple[int, int]


def position_of(node: ast.expr) -> Position:
    """Returns the line and the column of an expression. They also identify the code that lowering puts there."""
    return node.lineno, node.col_offset


class FanOut:
    """The threads of one awaited `gather` or `each`. Creating it raises Unsupported for any other operand.

    `generators` has the generator expressions as they were before lowering, and `steps` has the steps of the plain
    calls. `is_read` says whether the function uses the results. If it does not, the threads return nothing.
    """

    def __init__(
        self,
        pc: int,
        operand: ast.expr,
        generators: Mapping[Position, ast.GeneratorExp],
        steps: Mapping[ast.AST, Step],
        is_read: bool,
    ) -> None:
        self.name = f"{pc}-threads-INTERNAL"
        self.awaited = f"{pc}-gather-WAIT_FOR_THREADS"
        self._pc = pc
        self._is_read = is_read
        self._generators = generators
        self._at_once: ast.expr = ast.Constant(_AT_ONCE_MAX)
        self._has_own_limit = False
        self._source: ast.expr | None = None
        """The iterable of the comprehension, or None if the calls are listed, as in `gather(a(), b())`."""
        self._item = ""
        """The loop variable of the comprehension."""
        self._steps: list[Step] = []
        for call in self._calls_in(operand):
            if call not in steps or steps[call].kind not in (TASK, CHILD):
                raise Unsupported
            self._steps.append(steps[call])
        # Children may wait for each other, so those of a `gather` must all be open. A worker can open more.
        opens_all = not self._has_own_limit and any(step.kind == CHILD for step in self._steps)
        self._calls_max = _AT_ONCE_MAX if opens_all else _THREADS_MAX
        if len(self._steps) > self._calls_max:
            raise Unsupported
        results = map(calls.result_annotation, self._steps)
        self._results = tuple(UNKNOWN_TYPE if result is NoneType else plain(result) for result in results)
        is_uniform = len(set(self._results)) == 1
        self.annotation = list_of(self._results[0]) if is_uniform else GenericAlias(tuple, self._results)

    def _calls_in(self, operand: ast.expr) -> list[ast.expr]:
        callee = static_callee(operand)
        match operand:
            case ast.Call(_, [ast.Starred(comprehension)], []) if callee is asyncio.gather:
                return [self._element(comprehension)]
            case ast.Call(_, [_, *_] as listed, []) if callee is asyncio.gather:
                return list(listed)
            case ast.Call(_, [comprehension], [ast.keyword("at_once", limit)]) if callee is primitives.each:
                self._at_once, self._has_own_limit = limit, True
                return [self._element(comprehension)]
        raise Unsupported

    def _element(self, node: ast.expr) -> ast.expr:
        """Returns the call in a comprehension with one plain loop, and records the loop's iterable and variable."""
        match node:
            case ast.ListComp(element, [loop]) | ast.GeneratorExp(element, [loop]):
                if isinstance(loop.target, ast.Name) and not (loop.ifs or loop.is_async):
                    self._source = loop.iter
                    self._item = loop.target.id
                    return element
            case ast.Call(_, [ast.Call(_, [source])]) if position_of(node) in self._generators:
                element = self._element(self._generators[position_of(node)])  # lowering has made a function of it
                self._source = source
                return element
        raise Unsupported

    def result(self, path: Conversions) -> Value:
        """Returns the list of the results."""
        results = output(self.awaited)
        known = () if self._source else self._results
        parts = tuple(path.part(term("getitem", results, index), part, ()) for index, part in enumerate(known))
        return Value(results, self.annotation if get_origin(self.annotation) is list else tuple, (), parts)

    def enter(self, arrival: Arrival) -> None:
        """Prepares the nodes and the ThreadSpec."""
        index = f"{INDEX_VARIABLE}{self._pc}"
        inside = Path(arrival.path.variables, Point(0, {}))
        if self._source is None:
            iterable = term("list", *range(len(self._steps)))
        else:
            iterable, annotation = self._store_items(self._source, arrival)
            inside.values[self._item] = Value(term("getitem", iterable, variable(index)), annotation)
        thread = ThreadSpec(variable_defs=[local_definition(index, int)], nodes={ENTRY_NODE: Node(entrypoint={})})
        for number, step in enumerate(self._steps):
            is_chosen = None if self._source else message(term("eq", variable(index), number))
            thread.nodes[ENTRY_NODE].outgoing_edges.add(sink_node_name=step.name, condition=is_chosen)
            self._add_nodes(thread, step, f"{number}-exit-EXIT", arrival, inside)
        thread_name = f"gather-{self._pc}"
        arrival.threads[thread_name] = thread
        limit = {AT_ONCE: message(self._limit(arrival))}
        arrival.nodes[self.name] = Node(
            start_multiple_threads={"thread_spec_name": thread_name, "iterable": message(iterable), "variables": limit},
            outgoing_edges=[{"sink_node_name": self.awaited}],
        )
        arrival.nodes[self.awaited] = Node(
            wait_for_threads={"thread_list": message(output(self.name), is_part=True)},
            failure_handlers=[{"specific_failure": AWAITED}],
        )

    def _store_items(self, source: ast.expr, arrival: Arrival) -> tuple[Term, object]:
        """Has the edge write the items to a hidden variable. Returns that variable and the annotation of an item."""
        items = arrival.path.items(source)
        arrival.path.require(term("le", term("len", items.term), self._calls_max))
        annotation = item_of(items.annotation)
        if annotation is float and not isinstance(source, ast.Name):  # a model would convert its ints
            raise Unsupported
        name = f"{HIDDEN}items{self._pc}"
        arrival.writes[name] = indexed(items)
        return variable(name), plain(annotation)

    def _add_nodes(self, thread: ThreadSpec, step: Step, end: str, arrival: Arrival, inside: Path) -> None:
        """Adds copies of the nodes of a call, under the names that a worker would use, and an exit."""
        inputs = {name: self._argument(given, arrival, inside) for name, given in calls.inputs_of(step).items()}
        for name, successor in itertools.pairwise(dict.fromkeys((step.name, step.awaited, end))):
            node = thread.nodes[name]
            node.CopyFrom(calls.with_inputs(arrival.graph.thread.nodes[name], inputs))
            del node.failure_handlers[:]
            del node.outgoing_edges[:]
            node.outgoing_edges.add(sink_node_name=successor)
        content = calls.result(step, inside).term if self._is_read else NONE
        thread.nodes[end].exit.return_content.CopyFrom(message(content))

    def _argument(self, given: Input, arrival: Arrival, inside: Path) -> Term:
        """Returns the term for an argument. The thread computes it only if it reads the loop variable."""
        parts = walk(given.expression)
        names = [part for part in parts if isinstance(part, ast.Name)]
        if all(name.id != self._item for name in names):
            return arrival.operand(given.operand, has_outputs=False)
        if not all(isinstance(part, _ITEM_NODES) for part in parts):
            raise Unsupported
        for name in names:
            if name.id != self._item:
                arrival.path.require(term("ok", arrival.path.evaluate(name).term))
        return given.operand(inside)

    def _limit(self, arrival: Arrival) -> Term:
        """Returns the term for the number of threads that may run at the same time."""
        known = static_value(self._at_once)
        if known is not UNKNOWN:
            if not isinstance(known, (int, float)) or known not in range(1, _AT_ONCE_MAX + 1):
                raise Unsupported
            return constant(int(known))
        limit = calls.passed(self._at_once, int, arrival.path)
        arrival.path.require(all_of([term("le", 1, limit), term("le", limit, _AT_ONCE_MAX)]))
        return arrival.operand(partial(calls.passed, self._at_once, int), has_outputs=False)
