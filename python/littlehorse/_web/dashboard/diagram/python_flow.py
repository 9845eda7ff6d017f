"""Reads the flow of a compiled Python function: its steps, and the statements that choose between them.

This module serves the WfSpecs of earlier releases, whose compiler turned each statement into nodes and edges. Resumable
WfSpecs are read by `resumable/` instead. A compiled `if a and b` has several NOP nodes, and a `try` has many edges for
exceptions, but people should see one item for each statement. So nodes are matched to statements by their source lines,
and the nodes without an item are skipped when the items are linked.

`_Reader` first gives an item to each node that people see (`_item`). `flow` then links the items (`_link`), merges the
tests of one statement, simplifies the graph, labels the two sides of each test, and adds headings for the code that
runs after any exception.

A listener is the thread that waits for the events of an `@on` handler. A report is the thread that a listener starts to
record an exception of the handler (`report_name`).
"""

from __future__ import annotations

import ast
from collections.abc import Iterator

from littlehorse._definitions.spec_extensions import EXCLUSIVE
from littlehorse._runs.calls.graph_loops import loops_of
from littlehorse._runs.fallback.names import is_caught_error, is_generated, is_listener, node_title
from littlehorse._runs.step_order import steps_of
from littlehorse._runs.story.program import Frame, Program
from littlehorse._web.dashboard.diagram.flow import OTHERWISE, STARTS, Item, Link, in_order, predecessors, simplified
from littlehorse._web.dashboard.diagram.labels import case_at, edge_labels, line_within, side_of
from littlehorse.model import ThreadSpec

_Statement = ast.stmt | ast.ExceptHandler
_SHOWN = (ast.If, ast.While, ast.For, ast.AsyncFor, ast.Match, ast.ExceptHandler, ast.Raise)


def python_flow(name: str, spec: ThreadSpec, program: Program | None) -> list[Item]:
    """Returns the flow of a thread, in order. Without `program`, it has no decisions."""
    return _Reader(name, spec, program).flow()


def report_name(listener: str) -> str:
    """Returns the ThreadSpec that the thread of an `@on` handler starts for an exception, only to end with it."""
    return f"{listener}-failure"


class _Reader:
    """The nodes of one thread with their statements."""

    def __init__(self, name: str, spec: ThreadSpec, program: Program | None) -> None:
        self._name, self._spec, self._program = name, spec, program
        self._statements = {} if program is None else dict(_statements(program))
        steps = {*steps_of(spec), *(it for it, node in spec.nodes.items() if node.WhichOneof("node") in STARTS)}
        self._reports = {it for it in steps if spec.nodes[it].start_thread.thread_spec_name == report_name(name)}
        self._is_report = is_listener(name) and not steps
        steps -= self._reports
        # The compiler repeats a wait for threads after a cancellation, which is no loop of the source.
        work = [it for it in steps if not spec.nodes[it].HasField("wait_for_threads")]
        loops = loops_of(spec)
        heads = {head for step in work for head in loops[step]}
        self._edges = {node: self._edges_of(node) for node in spec.nodes}
        found = {node: self._item(node, node in steps, node in heads) for node in spec.nodes}
        self._items = {node: item for node, item in found.items() if item is not None}
        # The exits that raise an exception again after a `finally` clause. Only the step before them leads there.
        self._raises: dict[str, Item] = {}

    def flow(self) -> list[Item]:
        """Links the items."""
        start = next(it for it in self._items.values() if it.kind == "start")
        implicit = {item: self._link(item) for item in list(self._items.values())}
        # Code without a step may raise, too. That is drawn only if nothing else leads to its handler.
        reached = set(in_order(start))
        while found := next(
            ((it, to) for it in in_order(start) for to in implicit.get(it, ()) if to not in reached), None
        ):
            found[0].links.append(Link(found[1], is_failure=True))
            reached.update(in_order(found[1]))
        self._merge_tests(in_order(start))
        items = simplified(start, self._spec)
        for item in items:
            self._label(item)
        self._mark_failures(items)
        return in_order(start)

    def _frames(self, node: str) -> tuple[Frame, ...]:
        return () if self._program is None else self._program.frames_of(self._name, node)

    def _statement(self, node: str) -> _Statement | None:
        frames = self._frames(node)
        return self._statements.get(frames[-1]) if frames else None

    def _edges_of(self, name: str) -> list[tuple[str, bool]]:
        """Returns the sink of each edge, and whether it is taken because of an exception."""
        node, nodes = self._spec.nodes[name], self._spec.nodes
        edges = list(node.outgoing_edges)
        if node.HasField("nop") and len(edges) == 2:
            first = edges[0].sink_node_name
            is_own = self._frames(first) == self._frames(name)
            if is_own and nodes[first].HasField("wait_for_threads"):
                edges = edges[:1]  # an empty list of threads is not waited for
            elif is_own and is_generated(self._name) and self._is_end(first) and self._statement(name) is None:
                edges = edges[1:]  # `each` skips its remaining calls after an exception
        # Of a step with handlers, the second-to-last edge is taken on success, and all others on a failure.
        has_handlers = any(it.specific_failure != EXCLUSIVE for it in node.failure_handlers)
        success = len(edges) - 2 if has_handlers and len(edges) > 1 else None
        return [
            (
                edge.sink_node_name,
                success not in (None, at) or any(is_caught_error(it.lhs_name) for it in edge.variable_mutations),
            )
            for at, edge in enumerate(edges)
        ]

    def _is_end(self, name: str) -> bool:
        node = self._spec.nodes[name]
        return node.HasField("exit") and not node.exit.HasField("failure_def")

    def _item(self, name: str, is_step: bool, is_loop: bool) -> Item | None:
        """Returns the item of a node that people see."""
        node, statement, edges = self._spec.nodes[name], self._statement(name), self._edges[name]
        if is_step:
            return Item("step", [name], node.run_child_wf.wf_spec_name or node_title(name))
        if node.HasField("entrypoint") or self._is_end(name):
            return Item("start" if edges else "end", [name])
        if self._is_report:
            return Item("raise", [name]) if node.HasField("exit") else None
        if is_loop:
            frames = self._frames(name)
            title = heading(statement) if statement else frames[-1].text.removesuffix(":") if frames else ""
            return Item("decision", [name], title, is_kept=True)
        if isinstance(statement, ast.Raise):
            is_raising = node.HasField("exit") or (node.HasField("nop") and all(fails for _, fails in edges))
            return Item("raise", [name], heading(statement)) if is_raising else None
        if isinstance(statement, ast.ExceptHandler) and self._frames(name)[-1].text.replace(" ", "").startswith(
            "except*"
        ):
            # The test of this clause has the line of `try`. Later nodes in its line collect what its body raises.
            before = (self._frames(it) for it, ways in self._edges.items() if (name, False) in ways)
            is_first = any(it and it[-1].text.startswith("try") for it in before)
            return Item("except", [name], heading(statement).replace("except", "except*", 1)) if is_first else None
        if statement is None or not node.HasField("nop") or len(edges) < 2:
            return None
        return Item("except" if isinstance(statement, ast.ExceptHandler) else "decision", [name], heading(statement))

    def _next(self, starts: list[str], through_failures: bool) -> list[str]:
        """Returns the first nodes with an item on the ways from these nodes, and the exits and reports."""
        found, seen, pending = [], set(), starts[::-1]
        while pending:
            if (node := pending.pop()) in seen:
                continue
            seen.add(node)
            if node in self._items or node in self._reports or not self._edges[node]:
                found.append(node)
            else:
                pending += [to for to, fails in reversed(self._edges[node]) if through_failures or not fails]
        return found

    def _link(self, item: Item) -> list[Item]:
        """Adds the links of an item. Returns the handlers that only the code after it leads to.

        Three searches find the next items. `regular` follows no exception, `failing` begins with an exception of the
        item itself, and `later` begins normally but also follows exceptions of the hidden code after the item.
        """
        edges, items = self._edges[item.nodes[0]], self._items
        regular = self._next([to for to, fails in edges if not fails], through_failures=False)
        failing = self._next([to for to, fails in edges if fails], through_failures=True)
        later = self._next([to for to, fails in edges if not fails], through_failures=True)
        item.links = self._case_links(item) or [Link(items[it]) for it in regular if it in items]
        if not item.links:
            failing += later
            item.links = [Link(items[it]) for it in later if self._is_end(it)]
        # A branch hands its exception to `gather` at its end.
        handlers = [items[it] for it in failing if it in items and items[it] is not item and not self._is_end(it)]
        exits = [it for it in (*later, *failing) if it not in items]
        if not item.links and not handlers and (report := next((it for it in exits if it in self._reports), None)):
            # An `@on` handler that has raised an exception waits for the next event.
            following = self._next([to for to, _ in self._edges[report]], through_failures=False)
            item.links = [Link(items[it]) for it in following if it in items]
        if not item.links and not handlers and exits and item.kind != "raise":
            item.links = [Link(self._raises.setdefault(exits[0], Item("raise", exits[:1], "raise")))]
        item.links += [Link(it, is_failure=True) for it in handlers]
        return [items[it] for it in later if it in items and not self._is_end(it)]

    def _case_links(self, item: Item) -> list[Link]:
        """Returns the regular links of a test of a `match` statement, with their cases."""
        name = item.nodes[0]
        statement, own = self._statement(name), self._frames(name)
        if item.kind != "decision" or not isinstance(statement, ast.Match):
            return []
        edges, links = self._edges[name], []
        if_true, if_false = edge_labels(statement, own[-1].line)
        for (sink, fails), label in zip(edges, [*[if_true] * (len(edges) - 1), if_false], strict=True):
            for node in (it for it in self._next([sink], through_failures=False) if it in self._items and not fails):
                line = None if self._is_same_test(name, node) else line_within(own, self._frames(node))
                links.append(Link(self._items[node], case_at(statement, line) or label))
        return links

    def _is_same_test(self, one: str, other: str) -> bool:
        """Returns whether two nodes are tests of one statement, in one call of its function."""
        statement, frames = self._statement(one), (self._frames(one), self._frames(other))
        is_same_match = isinstance(statement, ast.Match) and statement is self._statement(other)
        is_same = frames[0][:-1] == frames[1][:-1] if is_same_match else frames[0] == frames[1]
        return is_same and self._spec.nodes[other].HasField("nop")

    def _merge_tests(self, items: list[Item]) -> None:
        """Makes one item of the tests of one statement, such as those of `if a and b`."""
        before = predecessors(items)
        owners: dict[Item, Item] = {}
        for item in (it for it in items if it.kind in ("decision", "except") and not it.is_kept):
            first, *others = {owners.get(it, it) for it in before[item]}
            if not others and first.kind == item.kind and self._is_same_test(first.nodes[0], item.nodes[0]):
                owners[item] = first
                first.nodes += item.nodes
                first.links = [new for it in first.links for new in (item.links if it.target is item else [it])]

    def _label(self, item: Item) -> None:
        """Labels the two links of a test, as far as the lines of their targets show which is which."""
        links = [it for it in item.links if not it.is_failure]
        statement = self._statement(item.nodes[0]) if item.kind in ("decision", "except") else None
        if len(links) != 2 or not isinstance(statement, ast.If | ast.ExceptHandler):
            return
        own = self._frames(item.nodes[0])
        sides = [side_of(statement, own, self._frames(it.target.nodes[0]) if it.target.nodes else ()) for it in links]
        if sides[0] == sides[1]:
            return
        is_first_true = sides[0] is True or sides[1] is False
        words = ("yes", "no") if item.kind == "decision" else ("", OTHERWISE)
        links[0].label, links[1].label = words if is_first_true else words[::-1]

    def _mark_failures(self, items: list[Item]) -> None:
        """Puts a heading before code that runs after any exception, such as a `finally` clause."""
        regular = {link.target for item in items for link in item.links if not link.is_failure}
        # A TaskGroup waits for its tasks however its block ends.
        waits = {
            it for it in regular if it.kind == "step" and self._spec.nodes[it.nodes[0]].HasField("wait_for_threads")
        }
        headings: dict[Item, Item] = {}
        for item in items:
            item.links = [it for it in item.links if not (it.is_failure and it.target in waits)]
            for link in item.links:
                if link.is_failure and link.target.kind != "except":
                    heading = Item("except", [], "on any exception", [Link(link.target)])
                    link.target = headings.setdefault(link.target, heading)


def _statements(program: Program) -> Iterator[tuple[Frame, _Statement]]:
    """Yields the statements that are drawn, by their first line. Their line numbers are those of the file."""
    for function in program.functions:
        for node in reversed(list(ast.walk(function.parsed() or ast.Pass()))):
            if isinstance(node, _SHOWN) and node.lineno >= function.first_line:
                yield function.frame(node.lineno), node
            # The tests of a `match` statement have the lines of its patterns.
            if isinstance(node, ast.Match):
                yield from ((function.frame(it.pattern.lineno), node) for it in node.cases)


def heading(statement: _Statement) -> str:
    """Returns the first line of a statement without its colon, also if the source has it on several lines."""
    return ast.unparse(statement).partition("\n")[0].removesuffix(":")
