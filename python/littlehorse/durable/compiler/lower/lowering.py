"""Defines the state of one pass, with the operations that extend the graph at the current place."""

from __future__ import annotations

import ast
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import islice
from typing import Any, TypeVar

from littlehorse.durable.compat.encoding import Encoding
from littlehorse.durable.compiler.expression import Expr, to_assignment, untyped, variable
from littlehorse.durable.compiler.graph import Graph, Line, Node, Thread
from littlehorse.durable.compiler.lower import aliases, hooks
from littlehorse.durable.compiler.lower.flow import Block, Facts, Path
from littlehorse.durable.compiler.lower.scopes import Frame, Variable, position_of
from littlehorse.durable.compiler.lower.value import NO_VALUE, UNKNOWN, Value
from littlehorse.durable.compiler.names import UserCode
from littlehorse.durable.compiler.parse.names import assigned_names, has_effects, parameter_names
from littlehorse.durable.compiler.parse.source import Source
from littlehorse.durable.compiler.refusal import CompileError, Location
from littlehorse.durable.definitions import WorkflowDefinition
from littlehorse.durable.values.losses import Unstorable
from littlehorse.durable.values.types import JSON, Kind, Type
from littlehorse.model import wf_spec_pb2
from littlehorse.model.common_enums_pb2 import VariableType
from littlehorse.model.common_wfspec_pb2 import VariableAssignment
from littlehorse.model.wf_spec_pb2 import ThreadVarDef, WfRunVariableAccessLevel
from littlehorse.values.converter import UnsupportedAnnotation

B = TypeVar("B", bound=Block)

MAIN = "entrypoint"
"""Name of the thread of the workflow function."""

HAS_RETURNED = "_has-returned"
"""Variable that cancels the waits of the remaining threads when the workflow returns."""

_DEPTH_MAX = 12
"""Nesting beyond which a part of an expression gets a variable. Decoders of protobuf stop at about 40 calls."""

_COPIES_MAX = 4
"""Number of edges beyond which they meet in a node before an assignment, so that the WfSpec does not repeat it."""

_DECLARED = {Kind.BOOL: "BOOL", Kind.INT: "INT", Kind.FLOAT: "DOUBLE", Kind.STR: "STR", Kind.TEXT: "STR"}
_DECLARED |= dict.fromkeys((Kind.LIST, Kind.SET, Kind.FROZENSET, Kind.TUPLE, Kind.ROW, Kind.FUNCTION), "JSON_ARR")


class Lowering:
    """One pass over a workflow. `path` is the place where the next node or assignment is added."""

    def __init__(
        self, definition: WorkflowDefinition[..., Any], source: Source, user_code: UserCode, facts: Facts
    ) -> None:
        self.definition = definition
        self.user_code = user_code
        self.encoding = Encoding(user_code)
        self.facts = facts
        self.graph = Graph()
        self.blocks: list[Block] = []
        """The constructs around the current place in its thread, outermost first."""
        self.lines = [Line(source, source.tree.lineno, source.tree.lineno)]
        self.doubts: list[CompileError] = []
        """Refusals that a later pass may not repeat."""
        self.unused: ast.AST | None = None
        """The expression of the current statement, if its value is discarded."""
        self.reads: set[str] = set()
        """The variables that expressions have read since the set was last replaced."""
        self.signals: set[str] = set()
        """The hidden variables through which threads signal to each other."""
        self.open_groups: set[str] = set()
        """The TaskGroups whose blocks are being lowered."""
        self.loop_depth = 0
        self._counts: Counter[str] = Counter()
        self._temporaries: dict[str, Thread] = {}
        self.thread, self.path = self._new_thread(MAIN, ""), Path()
        self.path.edges = [self.thread.nodes[0].add_edge()]
        names = assigned_names(source.tree).union(parameter_names(source.tree.args))
        self.root = self.frame = facts.frames.setdefault((), Frame(source, source.tree, names, MAIN, ""))

    # ---- syntax

    def refusal(self, reason: str, node: ast.AST | None = None) -> CompileError:
        """Returns the error for a node, or for the current statement. The reason ends with a way out."""
        *callers, last = (Location(line.source.file, line.first) for line in self.lines)
        return CompileError(reason, last._replace(line=getattr(node, "lineno", last.line)), callers)

    def block(self, statements: Iterable[ast.stmt]) -> None:
        """Lowers statements, as far as a run can reach them."""
        outer = self.lines[-1]
        for node in statements:
            if not self.path.edges:
                break
            last = node.lineno if hasattr(node, "body") or isinstance(node, ast.Match) else node.end_lineno
            self.lines[-1] = Line(outer.source, node.lineno, last or node.lineno)
            lower = hooks.statement.functions.get(type(node))
            if lower is None:
                raise self.refusal("a workflow cannot have this statement: move it into a task or out of the function")
            first = len(self._temporaries)
            try:
                lower(self, node)
            except (UnsupportedAnnotation, Unstorable) as error:
                raise self.refusal(str(error)) from error
            for name in islice(reversed(self._temporaries), len(self._temporaries) - first):
                aliases.forget(self.path.state, name)
        self.lines[-1] = outer

    def value(self, node: ast.expr) -> Value:
        """Lowers an expression."""
        if not self.path.edges:
            return NO_VALUE
        lower = hooks.expression.functions.get(type(node))
        if lower is None:
            raise self.refusal("a workflow cannot have this expression: move it into a task", node)
        value = lower(self, node)
        if not self.path.edges:
            return NO_VALUE
        return self.hold(value) if value.expr.depth > _DEPTH_MAX else value

    def values(self, nodes: Sequence[ast.expr]) -> list[Value]:
        """Lowers expressions from left to right. Each value is that from before the later ones were evaluated."""
        last = max((at for at, node in enumerate(nodes) if at and has_effects(node)), default=0)
        values: list[Value | None] = []
        for at, node in enumerate(nodes):
            value, found = self.value(node), self.frame.find(node.id) if isinstance(node, ast.Name) else None
            # A variable that keeps its object is read again at the end, because the object may change.
            is_steady = isinstance(found, Variable) and found.is_steady and found.frame.thread == self.thread.name
            values.append(value if at >= last else None if is_steady else self.hold(value))
        return [value or self.value(node) for value, node in zip(values, nodes, strict=True)]

    def static(self, node: ast.expr) -> Any:
        """Returns the object that a name, a dotted name or a constant stands for in every run; else UNKNOWN."""
        match node:
            case ast.Name(id=name):
                found = self.frame.find(name)
                if found is not None:
                    return UNKNOWN if isinstance(found, Variable) else found.static
                try:
                    return self.frame.source.lookup(name)
                except KeyError:
                    raise self.refusal(f"{name} is not defined when the workflow is deployed", node) from None
            case ast.Attribute(value=owner, attr=name):
                found = self.static(owner)
                return UNKNOWN if found is UNKNOWN else getattr(found, name, UNKNOWN)
            case ast.Constant(value=constant):
                return constant
        return getattr(getattr(node, "value", None), "static", UNKNOWN)

    # ---- names

    def numbered(self, title: str) -> int:
        """Returns the number of this occurrence of a title."""
        self._counts[title] += 1
        return self._counts[title]

    def declare(self, name: str, type: Type = JSON, thread: Thread | None = None) -> ThreadVarDef:
        """Declares a variable. Its declared type only informs people and clients: assignments are not converted."""
        declared = _DECLARED.get(type.kind, "JSON_OBJ")
        if type.kind is Kind.ENUM:
            declared = "STR" if all(isinstance(member.value, str) for member in type.cls) else "INT"
        definition = ThreadVarDef(access_level=WfRunVariableAccessLevel.PRIVATE_VAR)
        definition.var_def.name = name
        definition.var_def.type_def.primitive_type = getattr(VariableType, declared)
        return (thread or self.thread).variables.setdefault(name, definition)

    def temporary(self, content: str, type: Type = JSON) -> str:
        """Declares a hidden variable of the current thread, named after its content, for the current statement."""
        name = f"_{content}-{self.numbered(f'_{content}')}"
        self.declare(name, type)
        self._temporaries[name] = self.thread
        return name

    def hold(self, value: Value, content: str = "value") -> Value:
        """Returns the value in a form that later assignments and steps do not change."""
        is_temporary = value.expr.op == "variable" and self._temporaries.get(value.expr.data) is self.thread
        return value if value.expr.op == "literal" or is_temporary else self.copy(value, content)

    def copy(self, value: Value, content: str) -> Value:
        """Assigns a value to a new temporary variable, and returns the value of that."""
        name = self.temporary(content, value.type)
        self.assign(name, value.expr)
        aliases.assign(self.path.state, name, value)
        return aliases.of_variable(name, variable(name), value.type)._replace(is_new=value.is_new)

    def new_frame(self, at: ast.AST, title: str, tree: ast.AST, names: frozenset[str], outer: Frame | Source) -> Frame:
        """Returns the frame of the call or comprehension at a node.

        `outer` is the enclosing frame, or the source of a global function.
        """
        key = (
            self.frame,
            position_of(at),
            tree,
            self.thread.name,
            outer if isinstance(outer, Frame) else outer.function,
        )
        if key not in self.facts.frames:
            self.facts.frame_counts[title] += 1
            prefix = f"_{title}-{self.facts.frame_counts[title]}-"
            parent, source = (outer, outer.source) if isinstance(outer, Frame) else (None, outer)
            self.facts.frames[key] = Frame(source, tree, names, self.thread.name, prefix, parent, self.frame)
        return self.facts.frames[key]

    @contextmanager
    def inside(self, frame: Frame) -> Iterator[None]:
        """Lets names mean what they mean in a frame."""
        outer, self.frame = self.frame, frame
        yield
        self.frame = outer

    @contextmanager
    def within(self, block: B) -> Iterator[B]:
        """Lowers code inside a construct."""
        self.blocks.append(block)
        yield block
        self.blocks.pop()

    # ---- the graph

    def _new_thread(self, name: str, label: str) -> Thread:
        entrypoint = Node("0-entrypoint-ENTRYPOINT", wf_spec_pb2.Node(entrypoint={}), ())
        self.graph.threads.append(Thread(name, label, [entrypoint]))
        return self.graph.threads[-1]

    @contextmanager
    def new_thread(self, name: str, label: str = "") -> Iterator[Thread]:
        """Lowers code into another ThreadSpec, which sees the variables of this one. Its end gets an EXIT node."""
        outer = self.thread, self.path, self.blocks
        self.thread, self.blocks = self._new_thread(name, label), []
        self.path = Path([self.thread.nodes[0].add_edge()], self.path.state.copy())
        yield self.thread
        self.add_node(wf_spec_pb2.Node(exit={}))
        self.thread, self.path, self.blocks = outer

    def check(self, expr: Expr) -> Expr:
        """Returns an expression that is evaluated at the current place. Refuses it if it reads an outdated variable."""
        self.reads |= expr.reads
        for name in sorted(expr.reads.intersection(self.path.state.outdated)) if self.path.edges else ():
            what = "a value that this statement uses" if name.startswith("_") else name
            raise self.refusal(
                f"{what} may have been changed {self.path.state.outdated[name]}, but a run keeps a copy for each "
                "variable. Use one variable for the object, or build a new value instead of changing it"
            )
        return expr

    def assignment(self, expr: Expr) -> VariableAssignment:
        """Returns the message for an expression that the next node evaluates."""
        return to_assignment(untyped(self.check(expr)))

    def add_node(self, message: wf_spec_pb2.Node, title: str = "") -> Node:
        """Adds a node behind the current place. People see it if it has a title."""
        kind = str(message.WhichOneof("node")).upper() if title else "INTERNAL"
        word = title or self.lines[-1].source.function.__name__
        node = Node(f"{self.numbered(f'{word}-{kind}')}-{word}-{kind}", message, tuple(self.lines), title)
        self.thread.nodes.append(node)
        for edge in self.path.edges:
            edge.sink = node
        self.path.edges = [node.add_edge()] if self.path.edges and not message.HasField("exit") else []
        return node

    def add_nop(self) -> Node:
        """Adds a node that does nothing."""
        return self.add_node(wf_spec_pb2.Node(nop={}))

    def _is_behind_own_nop(self) -> bool:
        """Returns whether the edge's failure would show the current line, and its rescue repeat no step."""
        edge, *others = self.path.edges
        return not others and edge.origin.message.HasField("nop") and edge.origin.lines == tuple(self.lines)

    def assign(self, name: str, expr: Expr) -> None:
        """Assigns a stored variable."""
        self.check(expr)
        edges = self.path.edges
        if len(edges) > _COPIES_MAX or (edges and expr.may_fail and not self._is_behind_own_nop()):
            self.add_nop()
        for edge in self.path.edges:
            edge.assignments.append((name, expr))

    def branch(self, condition: Expr) -> Path:
        """Continues where a BOOL is true, and returns the place where it is false."""
        self.check(condition)
        if condition.op == "literal" or not self.path.edges:
            return Path() if condition.data else self.take()
        first = self.path.edges[0]
        if first.assignments or first.condition is not None or not self._is_behind_own_nop():
            self.add_nop()
        edge = self.path.edges[0]
        edge.condition = untyped(condition)
        return Path([edge.origin.add_edge()], self.path.state.copy())

    def take(self) -> Path:
        """Returns the current place, and continues at one that no run reaches."""
        taken, self.path = self.path, Path()
        return taken

    def switch(self, path: Path) -> Path:
        """Continues at another place, and returns the current one."""
        taken, self.path = self.path, path
        return taken

    def join(self, *paths: Path) -> None:
        """Lets other places lead to the current one."""
        for path in paths:
            if path.edges and self.path.edges:
                self.path = Path(self.path.edges + path.edges, self.path.state.merge(path.state))
            elif path.edges:
                self.path = path

    @contextmanager
    def repeating(self, node: ast.AST) -> Iterator[None]:
        """Lowers code whose end leads back to its start. Afterwards, no run reaches the current place."""
        key = (self.frame, position_of(node))
        if key in self.facts.loops:
            self.path.state = self.path.state.merge(self.facts.loops[key])
        head, assumed = self.add_nop(), self.path.state.copy()
        self.loop_depth += 1
        yield
        self.loop_depth -= 1
        if any(edge.origin is head for edge in self.path.edges):  # no edge may lead to its own node
            self.add_nop()
        end = self.take()
        for edge in end.edges:
            edge.sink = head
        if end.edges and assumed.merge(end.state) != assumed:
            self.facts.loops[key] = end.state.merge(self.facts.loops.get(key, end.state))
            self.facts.has_changed = True
