"""Follows the statements of a workflow's source, and links the items of its outline as they can follow each other.

The text does not show everything, such as a function that is chosen at run time. The diagram shows such steps in a
separate box.

`_Walk` visits the syntax tree in the order of execution. It keeps the front: the links that have left earlier items and
still lack a target. Each new item becomes the target of the whole front. After `if paid: await ship()`, for example,
the front has the link from `ship` and the "no" link of the test, and both lead to the next step. `return`, `break`,
`continue` and `raise` move the front to a list of the `_Scope`, where the enclosing statement picks it up.

The code calls a link without a target a *way* (`_Way`). What a call adds depends on whether it is awaited at once:

| Call of | Awaited (`_await`) | Not awaited (`_start`) |
|---|---|---|
| an operation, such as a task | a step | a new branch with that step |
| an `async` helper | the helper's body | a new branch with the helper's body |
| a plain helper or a generator | the helper's body | the helper's body |
| anything else, such as `gather` | a wait for branches, if the WfSpec has one | branches for `map(helper, ...)` |
"""

from __future__ import annotations

import ast
from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from littlehorse._runs.fallback.names import is_internal, node_title
from littlehorse._runs.step_order import drawn_edges
from littlehorse._runs.story.program import Frame, Function, Program, step_info
from littlehorse._web.dashboard.diagram.flow import OTHERWISE, Item, Kind, Link
from littlehorse._web.dashboard.diagram.labels import case_heading
from littlehorse._web.dashboard.diagram.python_flow import heading
from littlehorse._web.dashboard.diagram.resumable.outline import Branch, CallPath, Outline
from littlehorse._web.dashboard.diagram.resumable.phrases import (
    called_name,
    constant_arguments,
    has_own_timeout,
    outcome_titles,
    own_nodes,
    wait_phrase,
)
from littlehorse.model import Node, WfSpec

# The body of a helper function is drawn again at each of its calls. To bound the size of the diagram, calls are no
# longer followed once the outline has `_NODES_MAX` nodes, or when they are nested `_CALLS_MAX` deep.
_NODES_MAX = 5_000
_CALLS_MAX = 12
_DEFINITIONS = (ast.FunctionDef, ast.AsyncFunctionDef)


class _Way(NamedTuple):
    """A link that lacks its target."""

    source: Item
    label: str = ""
    is_failure: bool = False
    """Whether it is taken after an exception."""


_Definition = tuple[Function, ast.FunctionDef | ast.AsyncFunctionDef]


def outline_of(wf_spec: WfSpec, program: Program | None) -> Outline:
    """Returns the outline of a resumable WfSpec. Without a readable source, it has only the edges of the WfSpec."""
    outline = Outline(wf_spec)
    source = None if program is None else _Source(program, outline)
    if source is None or source.main is None:
        _link_by_edges(outline)
    else:
        walk = _Walk(source, outline.branches[0])
        walk.call(source.main, _Scope(source.main[0]))
        walk.finish()
    return outline


def _link_by_edges(outline: Outline) -> None:
    main, items = outline.branches[0], dict[str, Item]()
    items[first := next(name for name, node in outline.nodes.items() if node.HasField("entrypoint"))] = (
        outline.add_item(main, "start", node=Node(entrypoint={}))
    )
    end, pending = outline.add_item(main, "end", node=Node(exit={})), [first]
    for name in pending:
        last = _nodes_of_step(outline, name)[-1]
        for sink in drawn_edges(outline.nodes[last]):
            if sink not in items and not outline.nodes[sink].HasField("exit"):
                items[sink] = outline.add_step(main, _nodes_of_step(outline, sink), ())
                pending.append(sink)
            items[name].links.append(Link(items.get(sink, end)))


def _nodes_of_step(outline: Outline, name: str) -> list[str]:
    """Returns the nodes that are drawn as one step: this node and, if it starts a child run, the wait for that run."""
    return [name, *drawn_edges(outline.nodes[name])[:1]] if is_internal(name) else [name]


class _CallEnd(NamedTuple):
    """Where a call ends in the source."""

    file: str
    line: int | None
    column: int | None


class _Source:
    """The functions of a workflow by their names, and its nodes by their positions."""

    def __init__(self, program: Program, outline: Outline) -> None:
        self.program, self.outline = program, outline
        self.functions: dict[str, list[_Definition]] = defaultdict(list)
        self.main: _Definition | None = None
        for function in program.functions:
            for node in ast.walk(function.parsed() or ast.Pass()):
                if isinstance(node, _DEFINITIONS):
                    self.functions[node.name].append((function, node))
                    self.main = self.main or ((function, node) if function is program.functions[0] else None)
        self.outcomes = outcome_titles(self.main[1]) if self.main else {}
        self.calls: dict[_CallEnd, list[str]] = defaultdict(list)
        self.waits: dict[Frame, list[str]] = defaultdict(list)
        # Names begin with a number. Comparing its length first sorts them numerically, so that 9 precedes 10.
        for name in sorted(outline.nodes, key=lambda it: (len(it.partition("-")[0]), it)):
            frames = program.frames_of(outline.branches[0].name, name)
            if frames and name in program.call_ends:
                self.calls[_CallEnd(frames[-1].file, *program.call_ends[name])].append(name)
            elif frames and outline.nodes[name].HasField("wait_for_condition"):
                self.waits[frames[-1]].append(name)


@dataclass(frozen=True, slots=True)
class _Scope:
    """Where a part of the source is. The lists collect the ways that leave it."""

    function: Function
    path: CallPath = ()
    """The lines of the calls that lead to `function` within this branch."""
    line: int = 0
    """The line of the current statement; 0 before the first statement of a branch."""
    callers: tuple[ast.AST, ...] = ()
    """The functions that are being followed, by which recursion is detected."""
    constants: Mapping[str, str] = field(default_factory=dict)
    """The parameters of `function` for which this call passes a constant string."""
    has_timeout: bool = False
    is_multiple: bool = False
    """Whether a branch that starts here stands for many, as in a comprehension."""
    returned: list[_Way] = field(default_factory=list)
    broken: list[_Way] = field(default_factory=list)
    continued: list[_Way] = field(default_factory=list)
    raised: list[_Way] = field(default_factory=list)

    @property
    def frame(self) -> Frame:
        return self.function.frame(self.line)


class _Walk:
    """Builds one branch. `_front` has the ways that lead to the next item."""

    def __init__(self, source: _Source, branch: Branch) -> None:
        self._source, self._outline, self._branch = source, source.outline, branch
        self._front: list[_Way] = []
        # The branches that this branch has started, and that a later wait may join.
        self._open: list[Branch] = []
        self._mark("start", node=Node(entrypoint={}))

    def finish(self) -> None:
        """Adds the end."""
        self._mark("end", node=Node(exit={}))

    def _enter(self, item: Item) -> Item:
        """Links the front to an item, whose own outgoing link becomes the new front."""
        for source, label, is_failure in self._front:
            source.links.append(Link(item, label, is_failure))
        self._front = [_Way(item)]
        return item

    def _mark(self, kind: Kind, title: str = "", node: Node | None = None) -> Item:
        """Adds an item that is no step, such as a decision or the end, and links the front to it."""
        return self._enter(self._outline.add_item(self._branch, kind, title, node))

    def _step(self, name: str, scope: _Scope, call: ast.Call | None = None) -> Item:
        names = _nodes_of_step(self._outline, name)
        kind = str(self._outline.nodes[name].WhichOneof("node"))
        has_timeout = scope.has_timeout or (call is not None and has_own_timeout(call, kind))
        item = self._enter(self._outline.add_step(self._branch, names, scope.path, has_timeout))
        scope.raised.append(_Way(item, is_failure=True))
        if call is not None:
            self._outline.wait_phrases[item.nodes[0]] = wait_phrase(call, kind, scope.constants)
        return item

    def _body(self, nodes: Iterable[ast.AST | None], scope: _Scope, front: list[_Way] | None = None) -> list[_Way]:
        """Visits nodes in order, beginning with `front` if that is given. Returns the front after them."""
        self._front = self._front if front is None else front
        for node in filter(None, nodes):
            self._visit(node, replace(scope, line=node.lineno) if isinstance(node, ast.stmt) else scope)
        return self._front

    def _visit(self, node: ast.AST, scope: _Scope) -> None:
        match node:
            case ast.Await():
                self._await(node.value, scope)
            case ast.Call():
                self._start(node, scope)
            case ast.If() | ast.IfExp():
                self._if(node, scope)
            case ast.Match():
                self._match(node, scope)
            case ast.AsyncFor():  # a generator executes its steps in each round
                self._loop(heading(node), node, [node.iter, *node.body], scope)
            case ast.For():
                self._body([node.iter], scope)
                self._loop(heading(node), node, node.body, scope)
            case ast.While():
                self._loop(heading(node), node, node.body, scope)
            case ast.ListComp() | ast.SetComp() | ast.DictComp() | ast.GeneratorExp():
                self._body([it.iter for it in node.generators], scope)
                parts = [node.key, node.value] if isinstance(node, ast.DictComp) else [node.elt]
                tests = [test for it in node.generators for test in it.ifs]
                self._loop(ast.unparse(node.generators[0]).strip(), node, [*tests, *parts], scope)
            case ast.Try() | ast.TryStar():
                self._try(node, scope)
            case ast.AsyncWith():
                self._with(node, scope)
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                self._listen(node, scope)
            case ast.Lambda() | ast.ClassDef():
                pass
            case _:
                self._body(ast.iter_child_nodes(node), scope)
                self._jump(node, scope)

    def _jump(self, node: ast.AST, scope: _Scope) -> None:
        if isinstance(node, ast.Raise):
            item = self._mark("raise", heading(node))
            self._branch.raises.setdefault(scope.frame, item.nodes[0])
            self._front = [_Way(item, is_failure=True)]
        if isinstance(node, ast.Return) and node in self._source.outcomes:
            item = self._mark("return", self._source.outcomes[node])
            if isinstance(node.value, ast.Constant):
                self._outline.returned_constants[item.nodes[0]] = node.value.value
        targets = {
            ast.Raise: scope.raised,
            ast.Return: scope.returned,
            ast.Break: scope.broken,
            ast.Continue: scope.continued,
        }
        if (ways := next((it for kind, it in targets.items() if isinstance(node, kind)), None)) is not None:
            ways += self._front
            self._front = []

    def _if(self, node: ast.If | ast.IfExp, scope: _Scope) -> None:
        self._body([node.test], scope)
        test = self._mark("decision", f"if {ast.unparse(node.test)}")
        yes, no = (node.body, node.orelse) if isinstance(node, ast.If) else ([node.body], [node.orelse])
        self._front = self._body(yes, scope, [_Way(test, "yes")]) + self._body(no, scope, [_Way(test, "no")])

    def _match(self, node: ast.Match, scope: _Scope) -> None:
        self._body([node.subject], scope)
        test, last = self._mark("decision", heading(node)), node.cases[-1]
        ends = [self._body([it.guard, *it.body], scope, [_Way(test, case_heading(it))]) for it in node.cases]
        is_complete = isinstance(last.pattern, ast.MatchAs) and not (last.pattern.pattern or last.guard)
        self._front = [way for ways in ends for way in ways] + [_Way(test, OTHERWISE)] * (not is_complete)

    def _loop(self, title: str, node: ast.AST, body: Iterable[ast.AST], scope: _Scope) -> None:
        if not any(isinstance(it, (ast.Await, ast.AsyncWith, ast.AsyncFor)) for it in ast.walk(node)):
            # A loop that never awaits can only start branches, all at once, so it is not drawn as a loop.
            inner, before = replace(scope, is_multiple=True, broken=[], continued=[]), self._front
            self._front = (self._body(body, inner) + inner.broken + inner.continued) or before
            return
        count, head = len(self._branch.items), self._mark("decision", title)
        test, inner = getattr(node, "test", None), replace(scope, broken=[], continued=[])
        leaving = [] if isinstance(test, ast.Constant) and test.value else list(self._body([test], scope))
        self._front = self._body(body, inner) + inner.continued
        self._enter(head)
        steps = [it for it in self._branch.items[count:] if it.kind == "step"]
        # A loop with steps keeps its head in the diagram, even if all links of the head lead to the same item.
        head.is_kept = bool(steps)
        self._front = self._body(getattr(node, "orelse", ()), scope, leaving) + inner.broken

    def _try(self, node: ast.Try | ast.TryStar, scope: _Scope) -> None:
        has_cleanup = any(isinstance(it, ast.Await) for part in node.finalbody for it in ast.walk(part))
        # A `finally` block that awaits is drawn, so returns and exceptions are collected here and led through it.
        outer = replace(scope, raised=[], returned=[]) if has_cleanup else scope
        inner, before = replace(outer, raised=[]) if node.handlers else outer, self._front
        self._body(node.body, inner)
        ends = list(self._body(node.orelse, outer))
        # If the body has no step, its code may still raise, so the handlers follow the items before the `try`.
        failing = inner.raised or [way._replace(is_failure=True) for way in before]
        for clause in node.handlers:
            self._front, word = failing, "except*" if isinstance(node, ast.TryStar) else "except"
            kind: Kind = "except" if inner.raised else "decision"
            test = self._mark(kind, heading(clause).replace("except", word, 1))
            ends += self._body(clause.body, outer)
            failing = [_Way(test, OTHERWISE)]
        self._front = ends
        if has_cleanup:
            self._front = [*ends, *outer.returned, *outer.raised]
            self._mark("except", "finally")
            last = self._body(node.finalbody, scope)
            # The block is drawn once. Its end continues in each way in which it was entered: by a return, by an
            # exception, or normally.
            scope.returned.extend(last if outer.returned else ())
            scope.raised.extend(way._replace(is_failure=True) for way in (last if outer.raised else ()))
            self._front = last if ends else []

    def _with(self, node: ast.AsyncWith, scope: _Scope) -> None:
        managers = [it.context_expr for it in node.items]
        has_timeout = any(self._nodes_at(it, scope, "deadline") for it in managers)
        count = len(self._open)
        self._body(node.body, replace(scope, has_timeout=scope.has_timeout or has_timeout))
        waits = [it for it in self._source.waits.get(scope.frame, ()) if node_title(it) == "TaskGroup"]
        if waits:
            # The group waits for its branches after an exception, too, and has a node for each way out.
            self._front = self._front or [_Way(self._branch.items[-1], is_failure=True)]
            join = self._step(waits[0], scope)
            # All these nodes are drawn as the single step `join`.
            for name in waits:
                self._branch.copies[name][scope.path] = join.nodes[0]
            self._outline.make_join(self._branch, join, self._open[count:])
            del self._open[count:]

    def _listen(self, node: ast.FunctionDef | ast.AsyncFunctionDef, scope: _Scope) -> None:
        """Draws an `@on` handler. Other functions are drawn where they are called."""
        for name in (it for decorator in node.decorator_list for it in self._nodes_at(decorator, scope, "handler")):
            branch = self._outline.add_branch(self._branch, f"on {node_title(name)}", "")
            listener, own = _Walk(self._source, branch), _Scope(scope.function, callers=scope.callers)
            listener._step(name, own)
            listener._fork(own, node.name, definition=(scope.function, node))
            listener.finish()
            self._enter(self._outline.add_start(branch))

    def _nodes_at(self, call: ast.AST, scope: _Scope, role: str = "") -> list[str]:
        """Returns the nodes of a call. It has several if the name of its event varies."""
        if not isinstance(call, ast.Call):
            return []
        names = self._source.calls.get(_CallEnd(scope.function.file, call.end_lineno, call.end_col_offset), ())
        return [it for it in names if step_info(self._source.program, it).role == role and self._is_on_path(it, scope)]

    def _is_on_path(self, name: str, scope: _Scope) -> bool:
        """Returns whether a node belongs to the call of a helper function that is being followed.

        In a standalone workflow, each call of a helper has its own nodes, all at the same position in the source.
        """
        callers = self._source.program.frames_of(self._outline.branches[0].name, name)[:-1]
        return not callers or tuple(callers) == scope.path

    def _callee(self, call: ast.Call, scope: _Scope) -> _Definition | None:
        """Returns the function of the workflow that a call names, unless that is recursive."""
        is_asyncio = getattr(getattr(call.func, "value", None), "id", "") == "asyncio"
        found = [] if is_asyncio else self._source.functions.get(called_name(call), [])
        own = next((it for it in found if it[0] is scope.function), next(iter(found), None))
        has_room = len(scope.callers) < _CALLS_MAX and self._outline.size < _NODES_MAX
        return own if own and has_room and own[1] not in scope.callers else None

    def call(self, definition: _Definition, scope: _Scope, call: ast.Call | None = None) -> None:
        """Follows the body of a function."""
        function, tree = definition
        path = (*scope.path, scope.frame) if scope.line else ()
        inner = replace(scope, function=function, path=path, callers=(*scope.callers, tree), returned=[])
        inner = replace(inner, constants=constant_arguments(call, tree, scope.constants))
        self._front = self._body(tree.body, inner) + inner.returned

    def _start(self, call: ast.Call, scope: _Scope) -> None:
        """Follows a call that is not awaited at once."""
        self._body([call.func, *call.args, *call.keywords], scope)
        if names := self._nodes_at(call, scope):
            for name in names:
                title = self._outline.nodes[name].run_child_wf.wf_spec_name or node_title(name)
                self._fork(scope, title, name, call=call)
        elif (callee := self._callee(call, scope)) and _is_coroutine(callee[1]):
            self._fork(scope, callee[1].name, definition=callee, call=call)
        elif callee:
            self.call(callee, scope, call)
        elif called_name(call) == "map" and call.args and isinstance(call.args[0], ast.Name):
            mapped = self._callee(ast.Call(call.args[0], [], []), scope)
            if mapped and _is_coroutine(mapped[1]):
                self._fork(replace(scope, is_multiple=True), mapped[1].name, definition=mapped)

    def _fork(
        self,
        scope: _Scope,
        title: str,
        node: str = "",
        definition: _Definition | None = None,
        call: ast.Call | None = None,
    ) -> None:
        """Starts a branch with one node, or with a function if that has a step."""
        branch = self._outline.add_branch(self._branch, title, title if definition else "")
        branch.is_multiple = scope.is_multiple
        branch.start_path = (*scope.path, scope.frame)
        walk = _Walk(self._source, branch)
        own = _Scope(scope.function, callers=scope.callers, constants=scope.constants, has_timeout=scope.has_timeout)
        if definition is None:
            walk._step(node, own, call)
        else:
            walk.call(definition, own, call)
        walk.finish()
        if any(it.kind == "step" for it in branch.items):
            self._enter(self._outline.add_start(branch))
            self._open.append(branch)
        else:
            self._outline.branches.remove(branch)

    def _await(self, operand: ast.expr, scope: _Scope) -> None:
        if not isinstance(operand, ast.Call):
            self._body([operand], scope)
            self._wait("wait", scope, self._open)
            return
        name, count = called_name(operand), len(self._open)
        if name == "wait_for" and operand.args and self._nodes_at(operand, scope, "deadline"):
            self._await(operand.args[0], replace(scope, has_timeout=True))
            return
        names, callee = self._nodes_at(operand, scope), self._callee(operand, scope)
        for part in (operand.func, *operand.args, *operand.keywords):
            # A helper usually awaits the coroutine that it gets.
            is_passed = callee is not None and not names and bool(self._nodes_at(part, scope))
            (self._await if is_passed else self._visit)(part, scope)  # type: ignore[arg-type]
        if names:
            before, ends = self._front, list[_Way]()
            for each in names:
                self._front = before
                ends.append(_Way(self._step(each, scope, operand)))
            self._front = ends
        elif callee is not None:
            self.call(callee, scope, operand)
        else:
            started, self._open = self._open[count:], self._open[:count]
            for branch in started:
                # `each` executes several calls in turn in one thread.
                branch.shares_threads = name == "each"
            self._wait(name, scope, started or (self._open if name in ("gather", "wait") else []), operand)

    def _wait(self, name: str, scope: _Scope, awaited: list[Branch], call: ast.Call | None = None) -> None:
        """Adds the node at which the branch waits in the current statement, if it has one."""
        waits = self._source.waits.get(scope.frame, [])
        node = next((it for it in waits if node_title(it) == name.replace("_", "-")), next(iter(waits), None))
        if node is not None:
            self._outline.make_join(self._branch, self._step(node, scope, call), awaited)


def _is_coroutine(function: ast.FunctionDef | ast.AsyncFunctionDef) -> bool:
    """Returns whether a call of a function can run as a branch. A generator runs in the branch that resumes it."""
    is_generator = any(isinstance(it, ast.Yield) for it in own_nodes(function))
    return isinstance(function, ast.AsyncFunctionDef) and not is_generator
