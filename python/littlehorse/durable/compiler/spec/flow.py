"""Finds which call site can follow which, for the diagram. No run depends on it, so it guesses what the source hides.

A *stop* is a node of the diagram, usually a call site. The visitor walks the source and keeps the *front*: the stops
that can come directly before the current statement. A new stop gets an edge from each stop of the front, and then
becomes the front.

    await reserve()                 front: reserve
    if is_large:
        await ask(Approval)         reserve -> ask
    await charge()                  reserve -> charge, ask -> charge

A call that is not awaited at once starts a *branch*, which the next `await` without an operation of its own joins.
"""

from __future__ import annotations

import ast
import asyncio
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field

from littlehorse._definitions.spec_extensions import END_NODE, RAISE, RETURN_NODE
from littlehorse.durable.analysis.names import Comprehension, NamedFunction, suspends
from littlehorse.durable.analysis.trees import children, last_name, walk
from littlehorse.durable.compiler.spec.call_sites import CallSite, CallSites
from littlehorse.durable.compiler.syntax.resolution import UNKNOWN, static_value
from littlehorse.durable.format.nodes import DEADLINE, HANDLE

ENTRY_NODE = "0-entrypoint-ENTRYPOINT"
"""The node at which a run begins. While a function is visited, it stands for whatever precedes its call."""

Stop = CallSite | str | ast.AST
"""A call site, the name of a node, or the operand or statement at which a branch waits for others."""
Stops = frozenset[Stop]

_NONE: Stops = frozenset()


def find_flow(call_sites: CallSites, main: NamedFunction) -> set[tuple[Stop, Stop]]:
    """Returns the edges between the stops of a workflow, whose trees must not be lowered yet."""
    return _Flow(call_sites).edges_of(main)


@dataclass
class _Walk:
    """The state of the visit of one function: its stops, grouped by how control leaves them."""

    front: Stops = frozenset([ENTRY_NODE])
    first: Stops = _NONE
    """The stops that can come first when the function is called."""
    returned: Stops = _NONE
    raised: Stops = _NONE
    broken: Stops = _NONE
    continued: Stops = _NONE
    branches: Stops = _NONE
    """The last stops of the branches that nothing has awaited yet."""
    forks: Stops = _NONE
    """The stops after which these branches begin."""
    seen: list[Stop] = field(default_factory=list)
    """All stops so far, in the order of the visit."""

    def take_branches(self) -> tuple[Stops, Stops]:
        """Returns `branches` and `forks`, and clears both."""
        taken = self.branches, self.forks
        self.branches = self.forks = _NONE
        return taken


def _substituted(stops: Stops, placeholder: Stop, actual: Stops) -> Stops:
    return stops - {placeholder} | actual if placeholder in stops else stops


class _Flow(ast.NodeVisitor):
    def __init__(self, call_sites: CallSites) -> None:
        self._edges: set[tuple[Stop, Stop]] = set()
        self._call_sites = call_sites
        self._walk = _Walk()
        self._walks: dict[NamedFunction, _Walk] = {}
        self._functions_by_name: dict[str, list[NamedFunction]] = {}
        self._functions_by_id: dict[int, list[NamedFunction]] = {}
        for unit, tree in call_sites.trees.items():
            if isinstance(tree, NamedFunction):
                self._functions_by_id.setdefault(id(unit.value), []).append(tree)
            for node in walk(tree):
                if isinstance(node, NamedFunction):
                    self._functions_by_name.setdefault(node.name, []).append(node)

    def edges_of(self, main: NamedFunction) -> set[tuple[Stop, Stop]]:
        self._link(self._call(main), [RETURN_NODE])
        self._link(self._walk.raised, [RAISE])
        return self._edges | {(ENTRY_NODE, stop) for stop in self._walk.first}

    def _link(self, sources: Iterable[Stop], sinks: Iterable[Stop]) -> None:
        for source in sources:
            if source == ENTRY_NODE:
                self._walk.first |= set(sinks)
            else:
                self._edges.update((source, sink) for sink in sinks)

    def _enter(self, stop: Stop, sources: Stops) -> Stops:
        """Adds edges from `sources` to a stop, and returns the new front, which has only that stop."""
        self._link(sources, [stop])
        self._walk.seen.append(stop)
        return frozenset([stop])

    def _follow(self, nodes: Iterable[ast.AST | None], front: Stops) -> Stops:
        """Visits nodes after a front, and returns the front after them."""
        self._walk.front = front
        for node in nodes:
            if node is not None:
                self.visit(node)
        return self._walk.front

    def _call(self, function: NamedFunction) -> Stops:
        """Returns the last stops of a call. All callers share the function's stops."""
        caller = self._walk
        if function not in self._walks:
            self._walk = self._walks[function] = _Walk()
            self._follow_body(function)
            self._walk = caller
        callee = self._walks[function]
        self._link(caller.front, callee.first)
        caller.seen += dict.fromkeys(callee.seen)
        caller.raised |= _substituted(callee.raised, ENTRY_NODE, caller.front)
        return _substituted(callee.returned, ENTRY_NODE, caller.front)

    def _follow_body(self, function: NamedFunction) -> None:
        walk = self._walk
        last = self._follow(function.body, walk.front)
        walk.returned |= last
        if isinstance(function, ast.FunctionDef) and walk.branches:  # its caller awaits them
            walk.returned = walk.branches
            walk.branches = _NONE
        self._link(walk.branches, [END_NODE])

    def _functions_of(self, node: ast.expr) -> list[NamedFunction]:
        """Returns the user's functions that an expression may stand for."""
        value = static_value(node)
        if id(value) in self._functions_by_id:
            return self._functions_by_id[id(value)]
        if getattr(value, "__module__", "") in ("builtins", "asyncio.tasks"):
            return []
        return self._functions_by_name.get(str(getattr(value, "__name__", None) or last_name(node)), [])

    def _fork(self, last: Stops) -> None:
        """Records a branch that starts at the front, and whose last stops are `last`."""
        if last - self._walk.front:
            self._walk.branches |= last
            self._walk.forks |= self._walk.front

    def _join(self, stop: Stop) -> None:
        branches, forks = self._walk.take_branches()
        self._walk.front = self._enter(stop, self._walk.front - forks | branches)

    def visit_Name(self, node: ast.Name | ast.Attribute) -> None:
        """Treats the mention of a function or a task as the start of a branch."""
        self.generic_visit(node)
        for function in self._functions_of(node):
            self._fork(self._call(function))
        value = static_value(node)
        if value is UNKNOWN or value is None:
            return
        for call_site in self._call_sites.all:
            if call_site.unit is None and call_site.targets[0] is value:
                self._fork(self._enter(call_site, self._walk.front))

    visit_Attribute = visit_Name

    def visit_Call(self, node: ast.Call) -> None:
        """Starts a branch, which the `await` around it may continue."""
        walk = self._walk
        call_site = self._call_sites.of_calls.get(node)
        self._follow([*node.args, *node.keywords], walk.front)
        if call_site is None:
            self.visit(node.func)
        elif call_site.kind == DEADLINE:
            walk.raised |= self._enter(call_site, walk.front)
        else:
            self._fork(self._enter(call_site, walk.front))

    def visit_Await(self, node: ast.Await) -> None:
        """Moves the front to the end of the branches that the operand starts, or else joins all open branches.

        Every call is first recorded as a branch. The branches that were open before are set aside as `outer`, so that
        three cases can be told apart:

            await charge()              the branch was no branch after all, so its end becomes the front
            await gather(a(), b())      a new stop joins only the branches of the operand
            await started_earlier       the operand starts nothing, so a new stop joins the `outer` branches
        """
        walk = self._walk
        outer = walk.take_branches()
        self.visit(node.value)
        if self._is_direct_call(node.value):
            walk.front = walk.branches or walk.front
        elif walk.branches:
            self._join(node.value)
        else:
            walk.branches, walk.forks = outer
            self._join(node.value)
            return
        walk.branches, walk.forks = outer

    def _is_direct_call(self, operand: ast.expr) -> bool:
        """Returns whether awaiting an expression goes on in the same branch."""
        if not isinstance(operand, ast.Call):
            return False
        call_site = self._call_sites.of_calls.get(operand)
        if call_site is not None and call_site.kind != DEADLINE:
            return True
        callee = static_value(operand.func)
        is_variable = callee is UNKNOWN and isinstance(operand.func, ast.Name)
        return is_variable or callee is asyncio.wait_for or bool(self._functions_of(operand.func))

    def visit_FunctionDef(self, node: NamedFunction) -> None:
        """Draws the handler of an event. Other functions are drawn where they are mentioned."""
        front = self._walk.front
        for decorator in node.decorator_list:
            call_site = self._call_sites.of_calls.get(decorator)
            if call_site is not None and call_site.kind == HANDLE:
                self._walk.front = self._enter(call_site, front)
                self._link(self._call(node), [END_NODE])
        self._walk.front = front

    visit_AsyncFunctionDef = visit_FunctionDef

    def visit_ClassDef(self, node: ast.ClassDef) -> None:
        """Draws nothing: its methods are drawn where they are mentioned."""

    def visit_If(self, node: ast.If) -> None:
        self._choose(node.test, node.body, node.orelse)

    def visit_IfExp(self, node: ast.IfExp) -> None:
        self._choose(node.test, [node.body], [node.orelse])

    def _choose(self, test: ast.expr, body: Sequence[ast.AST], orelse: Sequence[ast.AST]) -> None:
        front = self._follow([test], self._walk.front)
        self._walk.front = self._follow(body, front) | self._follow(orelse, front)

    def visit_BoolOp(self, node: ast.BoolOp) -> None:
        """Continues after any operand."""
        ends = [self._follow([operand], self._walk.front) for operand in node.values]
        self._walk.front = _NONE.union(*ends)

    def visit_Match(self, node: ast.Match) -> None:
        front = self._follow([node.subject], self._walk.front)
        ends = [self._follow([case.guard, *case.body], front) for case in node.cases]
        last = node.cases[-1]
        has_default = isinstance(last.pattern, ast.MatchAs) and not (last.pattern.pattern or last.guard)
        self._walk.front = (_NONE if has_default else front).union(*ends)

    def _loop(self, test: ast.expr | None, body: Sequence[ast.AST], orelse: Sequence[ast.AST]) -> None:
        """Draws a loop. `test` is None for a `for` loop, which gets no edge around its body unless that has no stop."""
        walk = self._walk
        before = walk.front
        outer_broken = walk.broken
        outer_continued = walk.continued
        walk.broken = walk.continued = _NONE
        head = ast.Pass()  # stands for all that precedes a round, which is known only after the body
        tested = self._follow([test], frozenset([head]))
        again = (self._follow(body, tested) | walk.continued) - {head}
        walk.continued = outer_continued
        first_stops = {sink for source, sink in self._edges if source is head}
        self._edges = {edge for edge in self._edges if edge[0] is not head}
        sources = before | again
        self._link(sources, first_stops)
        if test is None:
            walk.front = again or before
        else:
            walk.front = _NONE if static_value(test) is True else _substituted(tested, head, sources)
        walk.returned = _substituted(walk.returned, head, sources)
        walk.raised = _substituted(walk.raised, head, sources)
        walk.branches = _substituted(walk.branches, head, sources)
        walk.forks = _substituted(walk.forks, head, sources)
        broken = _substituted(walk.broken, head, sources)
        walk.broken = outer_broken
        walk.front = self._follow(orelse, walk.front) | broken

    def visit_While(self, node: ast.While) -> None:
        self._loop(node.test, node.body, node.orelse)

    def visit_For(self, node: ast.For | ast.AsyncFor) -> None:
        """Draws a loop. The stops of a generator precede the body."""
        self.visit(node.iter)
        if isinstance(node, ast.AsyncFor) and self._walk.branches:
            self._walk.front = self._walk.branches
            self._walk.branches = _NONE
        self._loop(None, node.body, node.orelse)

    visit_AsyncFor = visit_For

    def _comprehension(self, node: Comprehension) -> None:
        self._follow([loop.iter for loop in node.generators], self._walk.front)
        parts = [test for loop in node.generators for test in loop.ifs]
        parts += [node.key, node.value] if isinstance(node, ast.DictComp) else [node.elt]
        self._loop(None, parts, [])

    visit_ListComp = visit_SetComp = visit_DictComp = visit_GeneratorExp = _comprehension

    def generic_visit(self, node: ast.AST) -> None:
        """Visits the children of a node in order. After a jump such as `return`, the front is empty."""
        for child in children(node):
            self.visit(child)
        walk = self._walk
        match node:
            case ast.Return():
                walk.returned |= walk.front
            case ast.Raise():
                walk.raised |= walk.front
            case ast.Break():
                walk.broken |= walk.front
            case ast.Continue():
                walk.continued |= walk.front
            case _:
                return
        walk.front = _NONE

    def visit_AsyncWith(self, node: ast.AsyncWith) -> None:
        """Joins the branches that a TaskGroup has started."""
        walk = self._walk
        self._follow(node.items, walk.front)
        if walk.branches and walk.forks <= walk.front:  # entering the context has stops
            walk.front = walk.branches
        outer_branches, outer_forks = walk.take_branches()
        outer_branches -= walk.front
        self._follow(node.body, walk.front)
        if walk.branches:
            self._join(node)
        walk.branches = outer_branches
        walk.forks = outer_forks

    def visit_Try(self, node: ast.Try | ast.TryStar) -> None:
        """Draws edges from each stop of the body to the handlers, and from all exits through the `finally` block."""
        walk = self._walk
        stops_before = len(walk.seen)
        outer_raised = walk.raised
        outer_returned = walk.returned
        walk.raised = walk.returned = _NONE
        front = self._follow(node.body, walk.front)
        failing = _NONE
        if node.handlers:
            failing = frozenset(walk.seen[stops_before:]) | walk.raised
            walk.raised = _NONE
        front = self._follow(node.orelse, front)
        for handler in node.handlers:
            front |= self._follow(handler.body, failing)
        if suspends(*node.finalbody):
            last = self._follow(node.finalbody, front | walk.raised | walk.returned)
            # Each way out that is in use now leaves from the end of the `finally` block. An empty set stays empty.
            front = front and last
            walk.raised = walk.raised and last
            walk.returned = walk.returned and last
        walk.front = front
        walk.raised |= outer_raised
        walk.returned |= outer_returned

    visit_TryStar = visit_Try
