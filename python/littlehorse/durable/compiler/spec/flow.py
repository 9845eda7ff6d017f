"""Finds which place can follow which, for the diagram. No run depends on it, so it guesses what the source hides."""

from __future__ import annotations

import ast
import asyncio
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

from littlehorse.definitions.spec_extensions import END_NODE, RAISE, RETURN_NODE
from littlehorse.durable.compiler.spec.places import Places
from littlehorse.durable.compiler.syntax.names import COMPREHENSIONS, UNKNOWN, static_value, suspends
from littlehorse.durable.machine.operations import DEADLINE, HANDLE

ENTRY = "0-entrypoint-ENTRYPOINT"
"""The node at which a run begins. While a function is visited, it stands for whatever precedes its call."""

_FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)

Stops = frozenset[Any]
"""Places, names of nodes, and the operands or statements at which a branch waits for others."""


@dataclass
class _Walk:
    """The stops of one function, by what follows them."""

    front: Stops = frozenset([ENTRY])
    """Those that the current statement follows."""
    first: Stops = frozenset()
    returned: Stops = frozenset()
    raised: Stops = frozenset()
    broken: Stops = frozenset()
    continued: Stops = frozenset()
    branches: Stops = frozenset()
    """The last stops of the branches that nothing has awaited yet."""
    forks: Stops = frozenset()
    """Those at which these branches begin."""
    seen: list[Any] = field(default_factory=list)

    def take(self, name: str, replacement: Stops = frozenset()) -> Stops:
        """Returns one of the sets, and replaces it."""
        stops: Stops = getattr(self, name)
        setattr(self, name, replacement)
        return stops


class Flow(ast.NodeVisitor):
    """The `edges` between the stops of a workflow. It reads the trees before they are lowered."""

    def __init__(self, places: Places, main: Any) -> None:
        self.edges: set[tuple[Any, Any]] = set()
        self._places, self._walks, self._walk = places, dict[Any, _Walk](), _Walk()
        self._functions = [it for unit in places.units for it in ast.walk(unit.tree) if isinstance(it, _FUNCTIONS)]
        self._link(self._call(main), [RETURN_NODE])
        self._link(self._walk.raised, [RAISE])
        self.edges |= {(ENTRY, each) for each in self._walk.first}

    def _link(self, sources: Iterable[Any], sinks: Iterable[Any]) -> None:
        for source in sources:
            if source == ENTRY:
                self._walk.first |= set(sinks)
            else:
                self.edges |= {(source, sink) for sink in sinks}

    def _enter(self, stop: Any, sources: Stops) -> Stops:
        self._link(sources, [stop])
        self._walk.seen.append(stop)
        return frozenset([stop])

    def _body(self, nodes: Iterable[Any], front: Stops) -> Stops:
        self._walk.front = front
        for node in filter(None, nodes):
            self.visit(node)
        return self._walk.front

    def _call(self, function: Any) -> Stops:
        """Returns the last stops of a call. All callers share the function's stops."""
        walk = self._walk
        if function not in self._walks:
            self._walk = inner = self._walks[function] = _Walk()
            last = self._body(function.body, inner.front)
            inner.returned |= last
            if isinstance(function, ast.FunctionDef) and inner.branches:  # its caller awaits them
                inner.returned = inner.take("branches")
            self._link(inner.branches, [END_NODE])
            self._walk = walk
        inner = self._walks[function]
        self._link(walk.front, inner.first)
        walk.seen += dict.fromkeys(inner.seen)
        walk.raised |= inner.raised - {ENTRY} | (walk.front if ENTRY in inner.raised else set())
        return inner.returned - {ENTRY} | (walk.front if ENTRY in inner.returned else set())

    def _functions_of(self, node: Any) -> list[Any]:
        value = static_value(node)
        own = [unit.tree for unit in self._places.units if unit.value is value and isinstance(unit.tree, _FUNCTIONS)]
        is_foreign = getattr(value, "__module__", "") in ("builtins", "asyncio.tasks")
        name = getattr(value, "__name__", None) or getattr(node, "id", None) or getattr(node, "attr", None)
        return own or [each for each in self._functions if each.name == name and not is_foreign]

    def _fork(self, last: Stops) -> None:
        if last - self._walk.front:
            self._walk.branches |= last
            self._walk.forks |= self._walk.front

    def _join(self, stop: Any) -> None:
        walk = self._walk
        walk.front = self._enter(stop, walk.front - walk.take("forks") | walk.take("branches"))

    def visit_Name(self, node: Any) -> None:
        """Takes the mention of a function or a task for the start of a branch."""
        self.generic_visit(node)
        for function in self._functions_of(node):
            self._fork(self._call(function))
        value = static_value(node)
        for place in self._places.all if value is not UNKNOWN and value is not None else ():
            if place.unit is None and any(each is value for each in place.targets):
                self._fork(self._enter(place, self._walk.front))

    visit_Attribute = visit_Name

    def visit_Call(self, node: ast.Call) -> None:
        """Starts a branch, which the `await` around it may continue."""
        place, walk = getattr(node, "place_", None), self._walk
        self._body([*node.args, *node.keywords, None if place else node.func], walk.front)
        if place is not None and place.kind == DEADLINE:
            walk.raised |= self._enter(place, walk.front)
        elif place is not None:
            self._fork(self._enter(place, walk.front))

    def visit_Await(self, node: ast.Await) -> None:
        """Continues after the branches that the operand starts, or else after those that are open."""
        walk, function = self._walk, getattr(node.value, "func", None)
        outer = walk.take("branches"), walk.take("forks")
        self.visit(node.value)
        callee = static_value(function)
        is_call = hasattr(node.value, "place_") and vars(node.value)["place_"].kind != DEADLINE
        is_call |= callee is asyncio.wait_for or bool(function and self._functions_of(function))
        if is_call or (callee is UNKNOWN and isinstance(function, ast.Name)):
            walk.front = walk.branches or walk.front
        elif walk.branches:
            self._join(node.value)
        else:
            walk.branches, walk.forks = outer
            self._join(node.value)
            return
        walk.branches, walk.forks = outer

    def visit_FunctionDef(self, node: Any) -> None:
        """Draws the handler of an event. Other functions are drawn where they are mentioned."""
        front = self._walk.front
        for place in (getattr(each, "place_", None) for each in getattr(node, "decorator_list", ())):
            if place is not None and place.kind == HANDLE:
                self._walk.front = self._enter(place, front)
                self._link(self._call(node), [END_NODE])
        self._walk.front = front

    visit_AsyncFunctionDef = visit_ClassDef = visit_FunctionDef

    def visit_If(self, node: Any) -> None:
        """Follows both cases."""
        front = self._body([node.test], self._walk.front)
        cases = (node.body, node.orelse) if isinstance(node, ast.If) else ([node.body], [node.orelse])
        self._walk.front = self._body(cases[0], front) | self._body(cases[1], front)

    visit_IfExp = visit_If

    def visit_BoolOp(self, node: ast.BoolOp) -> None:
        """Continues after any operand."""
        self._walk.front = Stops().union(*[self._body([each], self._walk.front) for each in node.values])

    def visit_Match(self, node: ast.Match) -> None:
        """Follows all cases."""
        front, last = self._body([node.subject], self._walk.front), node.cases[-1]
        is_complete = isinstance(last.pattern, ast.MatchAs) and not (last.pattern.pattern or last.guard)
        ends = [self._body([case.guard, *case.body], front) for case in node.cases]
        self._walk.front = (Stops() if is_complete else front).union(*ends)

    def _loop(self, test: Any, body: list[Any], otherwise: list[Any]) -> None:
        """Draws a loop. The edge that skips a `for` loop is left out, unless that has no stop."""
        walk, head = self._walk, object()
        before, outer = walk.front, (walk.take("broken"), walk.take("continued"))
        tested = self._body([test], frozenset([head]))
        again = self._body(body, tested) | walk.take("continued", outer[1])
        leaving = Stops() if static_value(test) is True else tested
        sinks = {sink for source, sink in self.edges if source is head}
        sources = (before | again) - {head}
        self.edges = {edge for edge in self.edges if edge[0] is not head}
        self._link(sources, sinks)
        walk.front = (again - {head} or before) if leaving and test is None else leaving
        for name in ("front", "returned", "raised", "broken", "branches", "forks"):
            if head in getattr(walk, name):
                setattr(walk, name, getattr(walk, name) - {head} | sources)
        broken = walk.take("broken", outer[0])
        walk.front = self._body(otherwise, walk.front) | broken

    def visit_While(self, node: ast.While) -> None:
        """Draws a loop."""
        self._loop(node.test, node.body, node.orelse)

    def visit_For(self, node: Any) -> None:
        """Draws a loop. The stops of a generator precede the body."""
        self.visit(node.iter)
        if isinstance(node, ast.AsyncFor) and self._walk.branches:
            self._walk.front = self._walk.take("branches")
        self._loop(None, node.body, node.orelse)

    visit_AsyncFor = visit_For

    def generic_visit(self, node: Any) -> None:
        """Follows the parts of a node in their order, and leaves at a jump."""
        if isinstance(node, COMPREHENSIONS):
            self._body([each.iter for each in node.generators], self._walk.front)
            parts = [test for each in node.generators for test in each.ifs]
            parts += [node.key, node.value] if isinstance(node, ast.DictComp) else [node.elt]
            self._loop(None, parts, [])
            return
        super().generic_visit(node)
        name = {ast.Return: "returned", ast.Raise: "raised", ast.Break: "broken", ast.Continue: "continued"}.get(
            type(node)
        )
        if name is not None:
            setattr(self._walk, name, getattr(self._walk, name) | self._walk.take("front"))

    def visit_AsyncWith(self, node: ast.AsyncWith) -> None:
        """Joins the branches that a TaskGroup has started."""
        walk = self._walk
        self._body(node.items, walk.front)
        walk.front = walk.branches if walk.branches and not walk.forks - walk.front else walk.front
        outer = walk.take("branches") - walk.front, walk.take("forks")
        self._body(node.body, walk.front)
        if walk.branches:
            self._join(node)
        walk.branches, walk.forks = outer

    def visit_Try(self, node: Any) -> None:
        """Leads from each stop of the body to the handlers, and from all ends through the `finally` block."""
        walk = self._walk
        count, outer = len(walk.seen), {name: walk.take(name) for name in ("raised", "returned")}
        front = self._body(node.body, walk.front)
        failing = frozenset(walk.seen[count:]) | walk.take("raised") if node.handlers else Stops()
        front = self._body(node.orelse, front).union(*[self._body(each.body, failing) for each in node.handlers])
        last = self._body(node.finalbody, front | walk.raised | walk.returned) if suspends(*node.finalbody) else None
        for name, stops in outer.items():
            setattr(walk, name, stops | (last if last is not None and getattr(walk, name) else getattr(walk, name)))
        walk.front = last if last is not None and front else front

    visit_TryStar = visit_Try
