"""Executes a plain `gather` or `each` of calls as threads of the contract (03/E-1133)."""

from __future__ import annotations

import ast
import asyncio
import itertools
from functools import partial
from types import GenericAlias, NoneType
from typing import Any, get_args

from littlehorse.definitions.spec_extensions import AT_ONCE, AWAITED, INDEX_VARIABLE
from littlehorse.durable import primitives
from littlehorse.durable.compiler.shortcuts.annotations import plain
from littlehorse.durable.compiler.shortcuts.calls import Arrival, Operand, filled, inputs_of, passed, result, result_of
from littlehorse.durable.compiler.shortcuts.conversions import Value
from littlehorse.durable.compiler.shortcuts.paths import Path, Point, indexed
from littlehorse.durable.compiler.shortcuts.terms import (
    Term,
    Unsupported,
    all_of,
    constant,
    message,
    output,
    term,
    variable,
)
from littlehorse.durable.compiler.spec.graph import START, Step
from littlehorse.durable.compiler.spec.interfaces import local_of
from littlehorse.durable.compiler.syntax.names import UNKNOWN, static_value
from littlehorse.durable.compiler.syntax.trees import walk
from littlehorse.durable.machine.operations import CHILD, TASK
from littlehorse.model.wf_spec_pb2 import Node, ThreadSpec

_THREADS_MAX, _AT_ONCE_MAX = 10_000, 1_024
"""The server's limits for the threads of one node (03/E-441, E-1005)."""

_ITEM_NODES = (ast.Name, ast.Attribute, ast.Constant, ast.JoinedStr, ast.FormattedValue, ast.Load)
"""What an argument that reads the item may consist of. A thread cannot leave a failed computation to a worker."""


def position_of(node: ast.expr) -> tuple[int, int]:
    """Returns the line and the column of an expression, which what replaces it has too."""
    return node.lineno, node.col_offset


class FanOut:
    """The threads of one await. `generators` are the generator expressions by their position. Raises Unsupported."""

    def __init__(
        self, pc: int, operand: Any, generators: dict[Any, Any], steps: dict[Any, Step], is_read: bool
    ) -> None:
        self.name, self.awaited = f"{pc}-threads-INTERNAL", f"{pc}-gather-WAIT_FOR_THREADS"
        self._pc, self._is_read, self._target = pc, is_read, ""
        self._at_once: ast.expr = ast.Constant(_AT_ONCE_MAX)
        callee, self._generators = static_value(getattr(operand, "func", None)), generators
        self._source: ast.expr | None = None
        match operand:
            case ast.Call(_, [ast.Starred(inner)], []) if callee is asyncio.gather:
                calls = [self._element(inner)]
            case ast.Call(_, [_, *_], []) if callee is asyncio.gather:
                calls = operand.args
            case ast.Call(_, [inner], [ast.keyword("at_once", limit)]) if callee is primitives.each:
                calls, self._at_once = [self._element(inner)], limit
            case _:
                raise Unsupported
        self._steps = [steps[each] for each in calls if each in steps and steps[each].place.kind in (TASK, CHILD)]
        if len(self._steps) < len(calls):
            raise Unsupported
        self._results = tuple(Any if each is NoneType else plain(each) for each in map(result_of, self._steps))
        is_uniform = len(set(self._results)) == 1
        self.annotation = GenericAlias(list, self._results[0]) if is_uniform else GenericAlias(tuple, self._results)

    def _element(self, node: Any) -> Any:
        match node:
            case ast.ListComp(element, [loop]) | ast.GeneratorExp(element, [loop]) if not (loop.ifs or loop.is_async):
                if isinstance(loop.target, ast.Name):
                    self._source, self._target = loop.iter, loop.target.id
                    return element
            case ast.Call(_, [ast.Call(_, [source])]) if generator := self._generators.get(position_of(node)):
                element, self._source = self._element(generator), source  # lowering has made a function of it
                return element
        raise Unsupported

    def result(self, path: Path) -> Value:
        """Returns the list of the results."""
        found, results = output(self.awaited), () if self._source else self._results
        parts = tuple(path.part(term("getitem", found, index), each, ()) for index, each in enumerate(results))
        return Value(found, self.annotation if self.annotation.__origin__ is list else tuple, (), parts)

    def enter(self, arrival: Arrival) -> None:
        """Prepares the nodes and the ThreadSpec. Its nodes have the names of those that a worker would use."""
        path, index = arrival.path, f"{INDEX_VARIABLE}{self._pc}"
        inner, iterable = Path(path.variables, Point(0, {})), term("list", *range(len(self._steps)))
        if self._source is not None:
            source, iterable = path.items(self._source), variable(items := f"_@items{self._pc}")
            path.require(term("le", term("len", source.term), _THREADS_MAX))
            annotation = get_args(source.annotation)[0]
            if annotation is float and not isinstance(self._source, ast.Name):  # a model would convert its ints
                raise Unsupported
            arrival.writes[items] = indexed(source)
            item = term("getitem", iterable, variable(index))
            inner.values[self._target] = Value(item, plain(annotation))
        thread = ThreadSpec(variable_defs=[local_of(index, int, False)], nodes={START: Node(entrypoint={})})
        for number, step in enumerate(self._steps):
            is_chosen = None if self._source else message(term("eq", variable(index), number))
            thread.nodes[START].outgoing_edges.add(sink_node_name=step.name, condition=is_chosen)
            terms = {name: self._operand(arrival, inner, *each) for name, each in inputs_of(step).items()}
            for name, sink in itertools.pairwise(
                dict.fromkeys((step.name, step.awaited, end := f"{number}-exit-EXIT"))
            ):
                (node := thread.nodes[name]).CopyFrom(filled(arrival.graph.thread.nodes[name], terms))
                del node.failure_handlers[:], node.outgoing_edges[:]
                node.outgoing_edges.add(sink_node_name=sink)
            content = result(step, inner).term if self._is_read else constant(None)
            thread.nodes[end].exit.return_content.CopyFrom(message(content))
        arrival.threads[name := f"gather-{self._pc}"] = thread
        limit = {AT_ONCE: message(self._limit(arrival))}
        arrival.nodes[self.name] = Node(
            start_multiple_threads={"thread_spec_name": name, "iterable": message(iterable), "variables": limit},
            outgoing_edges=[{"sink_node_name": self.awaited}],
        )
        arrival.nodes[self.awaited] = Node(
            wait_for_threads={"thread_list": message(output(self.name), is_part=True)},
            failure_handlers=[{"specific_failure": AWAITED}],
        )

    def _limit(self, arrival: Arrival) -> Term:
        if (known := static_value(self._at_once)) is not UNKNOWN:
            arrival.path.require(constant(known in range(1, _AT_ONCE_MAX + 1)))
            return constant(int(known))
        found = passed(self._at_once, int, arrival.path)
        arrival.path.require(all_of([term("le", 1, found), term("le", found, _AT_ONCE_MAX)]))
        return arrival.operand(partial(passed, self._at_once, int), has_outputs=False)

    def _operand(self, arrival: Arrival, inner: Path, expression: Any, operand: Operand) -> Term:
        parts = list(walk(expression))
        if not any(isinstance(each, ast.Name) and each.id == self._target for each in parts):
            return arrival.operand(operand, has_outputs=False)
        if not all(isinstance(each, _ITEM_NODES) for each in parts):
            raise Unsupported
        for each in (it for it in parts if isinstance(it, ast.Name) and it.id != self._target):
            arrival.path.require(term("ok", arrival.path.evaluate(each).term))
        return operand(inner)
