"""Finds the call sites at which a workflow starts operations or waits, each of which becomes a node.

    await charge(order)         call site 0, a task. Frozen code passes the number on: `_rt_.placed(charge(order), 0)`
    await asyncio.gather(a, b)  a call site at which the branch waits for others
    await steps[name]()         only the run knows the callee, so each task in `steps` gets a call site without a line

An `await` of any kind has a call site too, so that a step can record the calls that have led to it. Call sites are
numbered in the order in which they are added, so changing that order changes the digest of a version. That order is:

1. the calls that start operations, which the constructor of `CallSites` finds before the code is lowered,
2. the call sites without a line (`_add_hidden_calls`), and
3. the awaits and yields, which `add_site` adds after lowering. A `Site` is the record that lowering has made of them.

So `await charge(order)` has two call sites. That of the call has the node, and that of the await has none.
"""

from __future__ import annotations

import ast
import asyncio
import inspect
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from littlehorse._definitions.spec_extensions import REQUEST_PREFIX
from littlehorse._text.definition_names import event_name
from littlehorse.durable import primitives
from littlehorse.durable.analysis.names import NamedFunction, defaults_of, parameter_names, targets_of
from littlehorse.durable.analysis.trees import Transformer, children, last_name, walk
from littlehorse.durable.compiler.freezing.unit_table import UnitTable
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.compiler.lowering.blocks import Blocks, Site
from littlehorse.durable.compiler.spec import shown_names
from littlehorse.durable.compiler.syntax.resolution import UNKNOWN, static_callee, static_value
from littlehorse.durable.compiler.syntax.templates import expression
from littlehorse.durable.definitions import DEFINITION_CLASSES, AnyDefinition, TaskDefinition, WorkflowDefinition
from littlehorse.durable.format.nodes import (
    ASK,
    CHILD,
    DEADLINE,
    EMIT,
    HANDLE,
    RECEIVE,
    RENEW,
    REPLY,
    SEND,
    SLEEP,
    START,
    TASK,
    WAIT,
    NodeKind,
)

Target = AnyDefinition | str | type | None
"""What a node executes: a task or a workflow, the name of an event, or a form."""

_KINDS_OF_FUNCTIONS: dict[object, NodeKind] = {
    asyncio.sleep: SLEEP,
    asyncio.timeout: DEADLINE,
    asyncio.timeout_at: DEADLINE,
    asyncio.wait_for: DEADLINE,
    asyncio.wait: DEADLINE,
    asyncio.as_completed: DEADLINE,
    primitives.receive: RECEIVE,
    primitives.on: HANDLE,
    primitives.on_request: HANDLE,
    primitives.ask: ASK,
    primitives.ask_signed: ASK,
    primitives.emit: EMIT,
    primitives.send_event: SEND,
}
"""The functions that start operations. Their replacements in `library/` take the call site's number as `_place_`."""
_KINDS_OF_METHODS: dict[str, NodeKind] = {"start": START, "continue_as_new": RENEW}
_KINDS_WITH_DEFINITIONS = (TASK, CHILD, START, RENEW)

_ASSIGNMENTS_MAX = 4
"""Maximum number of assignments and calls through which the name of an event is followed."""


@dataclass(eq=False)
class CallSite:
    """A call or an await in the source."""

    number: int
    kind: NodeKind | None
    """The kind of its nodes, or None if it has no node, like the await of a helper."""
    targets: Sequence[Target] = (None,)
    """What the call may execute. Each target gets a node of its own."""
    unit: Unit | None = None
    """None for the call site of calls that the source does not show."""
    function: NamedFunction | None = None
    """The innermost `def` around it."""
    line: int = 0
    end_line: int = 0
    call: ast.Call | None = None
    site: Site | None = None
    label: str = ""
    """For an await without an operation: the name that people see, such as `gather`."""
    written_names: Sequence[str] = ()
    """The names of its events as they are written in the source. `targets` has their names on the server."""
    shows: Sequence[str] = ()
    """The names in the `shows=` of a signed form."""
    may_sign: bool = False
    """Whether it asks a signed form, or starts a child that may do so."""


class _Position(NamedTuple):
    """What surrounds a node."""

    unit: Unit
    function: NamedFunction | None
    statement: ast.stmt | ast.expr | None
    """For a node in a decorator, that decorator."""


class CallSites:
    """The call sites of a workflow. Create it before the code is lowered; the call sites of awaits are added later."""

    def __init__(self, table: UnitTable) -> None:
        self.all: list[CallSite] = []
        self.of_calls: dict[ast.AST, CallSite] = {}
        self.trees = table.own_trees()
        self._table = table
        self._calls = [
            call for unit, tree in self.trees.items() for call in _calls_in(tree, _Position(unit, None, None))
        ]
        """All calls of the user's code."""
        placed_callees: set[ast.AST] = set()
        for call, position in self._calls:
            kind = _kind_of_call(call)
            if kind is not None:
                placed_callees.add(_callee(call))
                self._add_call(call, kind, position)
        self._add_hidden_calls(placed_callees)

    def add_statement(self, unit: Unit, function: NamedFunction | None, statement: ast.stmt | ast.expr) -> CallSite:
        """Adds a call site without a node for a statement. Its lines exclude the body of a compound statement."""
        body = getattr(statement, "body", None)
        end_line = body[0].lineno - 1 if isinstance(body, list) and body else statement.end_lineno or 0
        call_site = CallSite(len(self.all), None, (), unit, function, statement.lineno, max(statement.lineno, end_line))
        self.all.append(call_site)
        return call_site

    def add_site(self, unit: Unit, function: Blocks, site: Site) -> CallSite:
        """Adds the call site of a `Site`. An await gets a WAIT node, unless it awaits an operation or a helper."""
        callee = static_callee(site.operand)
        is_helper = inspect.iscoroutinefunction(callee) and not callee.__module__.startswith(("asyncio", "littlehorse"))
        is_operation = isinstance(site.operand, ast.Call) and _kind_of_call(site.operand) not in (None, DEADLINE)
        call_site = self.add_statement(unit, function.node, site.statement)
        call_site.kind = WAIT if site.is_await and not (is_operation or is_helper) else None
        call_site.targets = [None]
        call_site.site = site
        call_site.label = _label(site)
        return call_site

    def _add_call(self, call: ast.Call, kind: NodeKind, position: _Position) -> None:
        callee = static_value(_callee(call))
        has_timeout = any(keyword.arg == "timeout" for keyword in call.keywords)
        if (callee is asyncio.wait or callee is asyncio.as_completed) and not has_timeout:
            return
        try:
            targets = self._targets(call, kind, position.function)
            shows = shown_names.shown_names(call) if callee is primitives.ask_signed else ()
        except (_InvalidTarget, ValueError) as error:
            self._table.refuse(str(error), position.unit, call.lineno)
            return

        written_names = [target for target in targets if isinstance(target, str)]
        targets = [event_name(name) for name in written_names] or targets

        def add(kind: NodeKind, targets: Sequence[Target]) -> CallSite:
            call_site = self.add_statement(position.unit, position.function, position.statement or call)
            call_site.kind = kind
            call_site.targets = targets
            call_site.call = call
            call_site.written_names = written_names
            call_site.shows = shows
            return call_site

        if callee is primitives.on_request:
            targets = [f"{REQUEST_PREFIX}{name}" for name in targets]
            add(REPLY, targets)
        self.of_calls[call] = add(kind, targets)

    def _targets(self, call: ast.Call, kind: NodeKind, function: NamedFunction | None) -> Sequence[Target]:
        """Returns what a call may execute. Raises _InvalidTarget."""
        callee = static_value(_callee(call))
        if isinstance(callee, DEFINITION_CLASSES):
            # The first unit is the workflow function itself.
            if kind == RENEW and callee.function is not self._table.units[0].value:
                raise _InvalidTarget("a run can continue as new only as its own workflow")
            return [callee]
        if kind in (SLEEP, DEADLINE):
            return [None]
        values = list(dict.fromkeys(self._constants(call.args[0] if call.args else None, function, 0)))
        if kind == ASK:
            forms = [value for value in values if isinstance(value, type)]
            if not forms or len(forms) < len(values):
                raise _InvalidTarget("the form must be a dataclass or a Pydantic model: write its name")
            return forms
        names = [value for value in values if isinstance(value, str) and value]
        if not names or len(names) < len(values):
            raise _InvalidTarget("an event needs a constant name: put the rest in its key")
        return names

    def _constants(self, node: ast.AST | None, function: NamedFunction | None, depth: int) -> Iterator[object]:
        """Yields the values that an argument can have, and UNKNOWN for each value that the source does not show.

        It follows local variables to their assignments, and parameters to the calls of their function.
        """
        value = static_value(node)
        if depth and isinstance(value, (list, tuple, set, frozenset, dict)):  # a loop takes its items
            yield from value
        elif isinstance(value, str):
            yield getattr(value, "value", value)  # it may be a member of an enumeration
        elif value is not UNKNOWN:
            yield value
        elif isinstance(node, (ast.IfExp, ast.Tuple, ast.List)):
            for part in (node.body, node.orelse) if isinstance(node, ast.IfExp) else node.elts:
                yield from self._constants(part, function, depth + 1)
        elif isinstance(node, ast.Name) and function is not None and depth < _ASSIGNMENTS_MAX:
            sources = [*_assigned(node.id, function), *self._passed(node.id, function)]
            for source, owner in sources:
                yield from self._constants(source, owner, depth + 1)
            if not sources:
                yield UNKNOWN
        else:
            yield UNKNOWN

    def _passed(self, name: str, function: NamedFunction) -> Iterator[tuple[ast.AST | None, NamedFunction | None]]:
        """Yields the arguments for the parameter `name`, each with its calling function. Calls are matched by name."""
        parameters = parameter_names(function.args)
        if name not in parameters:
            return
        positional = parameters[1:] if parameters[0] in ("self", "cls") else parameters
        for call, position in self._calls:
            # A function of another module has the name `module__function`.
            callee = call.func.id.rpartition("__")[2] if isinstance(call.func, ast.Name) else last_name(call.func)
            if callee == function.name:
                given = defaults_of(function.args) | dict(zip(positional, call.args, strict=False))
                given |= {str(keyword.arg): keyword.value for keyword in call.keywords}
                yield given.get(name), position.function

    def _add_hidden_calls(self, placed_callees: set[ast.AST]) -> None:
        """Adds call sites without a line, for the tasks that are passed around as values, and for timers and waits."""
        nodes = [node for tree in self.trees.values() for node in walk(tree)]
        mentioned = {id(static_value(node)) for node in nodes if node not in placed_callees}
        may_start = any(isinstance(node, ast.Attribute) and node.attr == "start" for node in nodes)
        in_constants = {entry for unit in self._table.units if unit.tree is None for entry in unit.uses}

        def add(kind: NodeKind | None, target: Target) -> None:
            self.all.append(CallSite(len(self.all), kind, [target]))

        for entry, definition in self._table.definitions.items():
            if entry in in_constants or id(definition) in mentioned:
                add(_kind_of(definition), definition)
                if may_start and isinstance(definition, WorkflowDefinition):
                    add(START, definition)
        for kind in (SLEEP, DEADLINE, WAIT):
            add(kind, None)


class _InvalidTarget(Exception):
    """The source does not show what a call executes. The text says what to write."""


class Numbering(Transformer):
    """Gives each call of an operation the number of its call site. `complete` then gets each call with its result."""

    def __init__(
        self, call_sites: Mapping[ast.AST, CallSite], complete: Callable[[ast.Call, ast.expr], ast.expr]
    ) -> None:
        self._unnumbered = dict(call_sites)
        self._complete = complete

    def visit_Call(self, node: ast.Call) -> ast.expr:
        """Returns a call that passes its number on."""
        self.generic_visit(node)
        return self._complete(node, self._numbered(node))

    def _numbered(self, node: ast.Call) -> ast.expr:
        call_site = self._unnumbered.pop(node, None)
        if call_site is None:
            return node
        if call_site.kind in _KINDS_WITH_DEFINITIONS:  # `_place_` could collide with the user's own keywords
            return expression(f"_rt_.placed(V, {call_site.number})", node, V=node)
        on_server = {name: event_name(name) for name in call_site.written_names}
        if any(name != encoded for name, encoded in on_server.items()):
            node.args[0] = expression(f"{on_server!r}[V]", node, V=node.args[0])
        if static_callee(node) is primitives.ask_signed:
            node.keywords = [keyword for keyword in node.keywords if keyword.arg != shown_names.KEYWORD]
        node.keywords.append(ast.keyword("_place_", expression(str(call_site.number), node)))
        return node


def _label(site: Site) -> str:
    """Returns what people are shown for an await without an operation."""
    items = site.statement.items if isinstance(site.statement, (ast.With, ast.AsyncWith)) else []
    if any("TaskGroup" in ast.unparse(item) for item in items):
        return "TaskGroup"
    label = getattr(static_callee(site.operand), "__name__", "")
    if not label and isinstance(site.operand, ast.Call) and isinstance(site.operand.func, ast.Attribute):
        label = site.operand.func.attr.strip("_")
    return "wait" if label in ("", "aenter", "aexit", "Awaiting") else label


def _assigned(name: str, function: NamedFunction) -> Iterator[tuple[ast.AST | None, NamedFunction]]:
    """Yields the expressions from which a variable gets its values, each with the function; None for unknown ones."""
    for node in walk(function):
        if not any(isinstance(target, ast.Name) and target.id == name for target in targets_of(node)):
            continue
        if isinstance(node, (ast.For, ast.AsyncFor, ast.comprehension)):
            yield node.iter, function
        elif isinstance(node, (ast.Assign, ast.AnnAssign, ast.NamedExpr)):
            yield node.value, function
        else:
            yield None, function


def _callee(call: ast.Call) -> ast.expr:
    """Returns the expression that a call calls. For `f.with_options(...).start(...)` and similar calls, that is `f`."""
    callee = call.func
    if isinstance(callee, ast.Attribute) and callee.attr in _KINDS_OF_METHODS:
        callee = callee.value
    while (
        isinstance(callee, ast.Call) and isinstance(callee.func, ast.Attribute) and callee.func.attr == "with_options"
    ):
        callee = callee.func.value
    return callee if isinstance(static_value(callee), DEFINITION_CLASSES) else call.func


def _kind_of_call(call: ast.Call) -> NodeKind | None:
    """Returns the kind of the operation that a call starts."""
    callee = _callee(call)
    kind = _kind_of(static_value(callee))
    if isinstance(call.func, ast.Attribute) and callee is not call.func:  # only a workflow has these methods
        return _KINDS_OF_METHODS[call.func.attr] if kind == CHILD else None
    return kind


def _kind_of(callee: object) -> NodeKind | None:
    if isinstance(callee, TaskDefinition):
        return TASK
    if isinstance(callee, WorkflowDefinition):
        return CHILD
    return _KINDS_OF_FUNCTIONS.get(callee) if inspect.isfunction(callee) else None


def _calls_in(node: ast.AST, position: _Position) -> Iterator[tuple[ast.Call, _Position]]:
    """Yields the calls in a tree, in the order of their evaluation."""
    inside = position
    if isinstance(node, NamedFunction):
        inside = _Position(position.unit, node, node)
    elif isinstance(node, ast.stmt):
        inside = _Position(position.unit, position.function, node)
    decorators = node.decorator_list if isinstance(node, (NamedFunction, ast.ClassDef)) else []
    for child in children(node):
        if isinstance(child, ast.expr) and child in decorators:
            yield from _calls_in(child, position._replace(statement=child))
        else:
            yield from _calls_in(child, inside)
    if isinstance(node, ast.Call):
        yield node, position
