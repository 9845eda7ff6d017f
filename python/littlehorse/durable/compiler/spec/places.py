"""Finds the places at which a workflow starts operations or waits, each of which becomes a node."""

from __future__ import annotations

import ast
import asyncio
import inspect
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from littlehorse.definitions.spec_extensions import REQUEST_PREFIX
from littlehorse.durable import primitives
from littlehorse.durable.compiler.freezing.freezer import Freezer, Unit
from littlehorse.durable.compiler.lowering.blocks import Blocks, Site
from littlehorse.durable.compiler.syntax.names import UNKNOWN, defaults_of, parameter_names, static_value
from littlehorse.durable.compiler.syntax.templates import expression
from littlehorse.durable.compiler.syntax.trees import Transformer, children, walk
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.durable.machine.operations import (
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
)

WAIT = "wait"
"""The kind of a place at which a branch waits for other branches."""

_KINDS: dict[Any, str] = {
    asyncio.sleep: SLEEP,
    **dict.fromkeys(
        (asyncio.timeout, asyncio.timeout_at, asyncio.wait_for, asyncio.wait, asyncio.as_completed), DEADLINE
    ),
    primitives.receive: RECEIVE,
    primitives.on: HANDLE,
    primitives.on_request: HANDLE,
    primitives.ask: ASK,
    primitives.emit: EMIT,
    primitives.send_event: SEND,
}
_METHODS = {"start": START, "continue_as_new": RENEW}
_EVENT_NAME = re.compile(r"[A-Za-z0-9]([-A-Za-z0-9]*[A-Za-z0-9])?")


@dataclass(eq=False)
class Place:
    """A call or an await in the source. `targets` are the tasks, workflows, events or forms that it may use."""

    number: int
    unit: Unit | None
    function: Any
    """The innermost `def` around it."""
    line: int
    end_line: int
    kind: str = ""
    """Empty for an await that only calls further code."""
    targets: list[Any] = field(default_factory=list)
    call: ast.Call | None = None
    label: str = ""
    site: Site | None = None


class Places:
    """The places of a workflow, in the order in which its units were found."""

    def __init__(self, freezer: Freezer) -> None:
        self.all: list[Place] = []
        self._freezer = freezer
        self.units = [unit for unit in freezer.units if unit.tree is not None and not unit.is_library]
        called = set[ast.AST]()
        for unit in self.units:
            for node, function, statement in _walk(unit.tree, None, None):
                if isinstance(node, ast.Call) and (kind := _kind_of_call(node)):
                    called.add(_callee(node))
                    self._check_options(unit, node.func)
                    self._add_call(unit, node, kind, function, statement or node)
        self._add_unplaced(called)

    def add(self, unit: Unit | None, function: Any, statement: Any, **fields: Any) -> Place:
        """Adds a place in a statement, of which only the head counts."""
        body = getattr(statement, "body", None)
        end = body[0].lineno - 1 if isinstance(body, list) and body else getattr(statement, "end_lineno", 0)
        line = getattr(statement, "lineno", 0)
        self.all.append(place := Place(len(self.all), unit, function, line, max(line, end or 0), **fields))
        return place

    def _check_options(self, unit: Unit, callee: ast.expr) -> None:
        """Refuses the keywords that `with_options` does not have."""
        at = callee.value if isinstance(callee, ast.Attribute) else callee
        keywords = []
        while isinstance(at, ast.Call) and isinstance(at.func, ast.Attribute):
            keywords += at.keywords
            at = at.func.value
        if keywords and isinstance(definition := static_value(at), (TaskDefinition, WorkflowDefinition)):
            known = inspect.signature(definition.with_options).parameters
            for each in (it for it in keywords if it.arg and it.arg not in known):
                reason = f"with_options takes {', '.join(known)}, but not {each.arg}: see the options of the decorator"
                self._freezer.refuse(reason, unit, each.lineno)

    def _add_call(self, unit: Unit, call: ast.Call, kind: str, function: Any, statement: Any) -> None:
        callee = static_value(_callee(call))
        has_timeout = callee not in (asyncio.wait, asyncio.as_completed) or any(
            it.arg == "timeout" for it in call.keywords
        )
        if not has_timeout:
            return
        targets = [callee] if kind in (TASK, CHILD, START, RENEW) else [None]
        if kind == RENEW and callee.function is not self._freezer.units[0].value:
            self._freezer.refuse("a run can continue as new only as its own workflow", unit, call.lineno)
            return
        if kind in (RECEIVE, HANDLE, EMIT, ASK, SEND):
            targets = list(dict.fromkeys(self._constants(call.args[0] if call.args else None, function, 0)))
            if kind == ASK and not all(isinstance(each, type) for each in targets or [None]):
                self._freezer.refuse(
                    "the form must be a dataclass or a Pydantic model: write its name", unit, call.lineno
                )
                return
            if kind != ASK and not all(isinstance(it, str) and _EVENT_NAME.fullmatch(it) for it in targets or [None]):
                reason = "an event needs a constant name of letters, digits and hyphens: put the rest in its key"
                self._freezer.refuse(reason, unit, call.lineno)
                return
        if callee is primitives.on_request:
            targets = [f"{REQUEST_PREFIX}{each}" for each in targets]
            self.add(unit, function, statement, kind=REPLY, targets=targets, call=call)
        vars(call)["place_"] = self.add(unit, function, statement, kind=kind, targets=targets, call=call)

    def _constants(self, node: ast.AST | None, function: Any, depth: int) -> Iterator[Any]:
        """Yields the values that an argument can have, as far as the source shows them; UNKNOWN for any other."""
        if (value := static_value(node)) is not UNKNOWN:
            yield from (
                value
                if depth and isinstance(value, (list, tuple, set, frozenset, dict))
                else [getattr(value, "value", value) if isinstance(value, str) else value]
            )
        elif isinstance(node, (ast.IfExp, ast.Tuple, ast.List)):
            for part in (node.body, node.orelse) if isinstance(node, ast.IfExp) else node.elts:
                yield from self._constants(part, function, depth + 1)
        elif isinstance(node, ast.Name) and function is not None and depth < 4:
            sources = list(self._assigned(node.id, function))
            for source, owner in sources:
                yield from self._constants(source, owner, depth + 1)
            yield from () if sources else [UNKNOWN]
        else:
            yield UNKNOWN

    def _assigned(self, name: str, function: Any) -> Iterator[tuple[ast.AST | None, Any]]:
        """Yields the expressions from which a variable gets its values, each with its function."""
        for node in walk(function):
            targets = getattr(node, "targets", [getattr(node, "target", None)])
            if any(getattr(target, "id", None) == name for target in targets):
                yield (
                    (None if isinstance(node, ast.AugAssign) else getattr(node, "iter", getattr(node, "value", None))),
                    function,
                )
        names = parameter_names(function.args)
        if name not in names:
            return
        for call, caller, _ in (each for unit in self.units for each in _walk(unit.tree, None, None)):
            if (
                isinstance(call, ast.Call)
                and getattr(call.func, "attr", getattr(call.func, "id", "").rpartition("__")[2]) == function.name
            ):
                positional = names[names[0] in ("self", "cls") :]
                given = defaults_of(function.args) | dict(zip(positional, call.args, strict=False))
                given |= {str(it.arg): it.value for it in call.keywords}
                yield given.get(name), caller

    def _add_unplaced(self, called: set[ast.AST]) -> None:
        """Adds places without a line, for calls whose callee only the run knows."""
        used = [static_value(node) for unit in self.units for node in walk(unit.tree) if node not in called]
        attributes = {getattr(node, "attr", None) for unit in self.units for node in walk(unit.tree)}
        in_constants = {entry for unit in self._freezer.units if unit.tree is None for entry in unit.uses}
        for entry, definition in self._freezer.definitions.items():
            if entry in in_constants or any(each is definition for each in used):
                self.add(None, None, None, kind=_kind_of(definition), targets=[definition])
                if isinstance(definition, WorkflowDefinition) and "start" in attributes:
                    self.add(None, None, None, kind=START, targets=[definition])
        for kind in (SLEEP, DEADLINE, WAIT):
            self.add(None, None, None, kind=kind, targets=[None])

    def add_site(self, unit: Unit, function: Blocks, site: Site) -> Place:
        """Adds the place of an await. It has a node unless the await leads to that of another place."""
        operand = site.operand
        callee = static_value(operand.func) if isinstance(operand, ast.Call) else UNKNOWN
        is_own = inspect.iscoroutinefunction(callee) and not callee.__module__.startswith(("asyncio", "littlehorse"))
        kind = _kind_of_call(operand) if isinstance(operand, ast.Call) else ""
        has_node = kind not in ("", DEADLINE) or is_own or not site.is_await
        label = getattr(callee, "__name__", None) or getattr(getattr(operand, "func", None), "attr", "wait").strip("_")
        if any("TaskGroup" in ast.unparse(item) for item in getattr(site.statement, "items", ())):
            label = "TaskGroup"
        label = "wait" if label in ("aenter", "aexit", "Awaiting") else label
        kind = "" if has_node else WAIT
        return self.add(unit, function.node, site.statement, kind=kind, targets=[None], label=label, site=site)


class Numbering(Transformer):
    """Gives each call of an operation the number of its place."""

    def visit_Call(self, node: ast.Call) -> Any:
        """Returns a call that passes its number on."""
        self.generic_visit(node)
        place = vars(node).pop("place_", None)
        if place is not None and place.kind in (TASK, CHILD, START, RENEW):
            return expression(f"_rt_.placed(V, {place.number})", node, V=node)
        if place is not None:
            node.keywords.append(ast.keyword("_place_", expression(str(place.number), node)))
        return node


def _callee(call: ast.Call) -> ast.expr:
    """Returns the function of a call; for `f.with_options(...).start(...)` and its like, that is `f`."""
    at = call.func.value if isinstance(call.func, ast.Attribute) and call.func.attr in _METHODS else call.func
    while isinstance(at, ast.Call) and isinstance(at.func, ast.Attribute) and at.func.attr == "with_options":
        at = at.func.value
    return at if _kind_of(static_value(at)) in (TASK, CHILD) else call.func


def _kind_of_call(call: ast.Call) -> str:
    kind, method = _kind_of(static_value(_callee(call))), getattr(call.func, "attr", "")
    return (_METHODS.get(method, kind) if kind == CHILD else "") if _callee(call) is not call.func and method else kind


def _kind_of(callee: Any) -> str:
    if isinstance(callee, (TaskDefinition, WorkflowDefinition)):
        return TASK if isinstance(callee, TaskDefinition) else CHILD
    return _KINDS.get(callee, "") if inspect.isfunction(callee) else ""


def _walk(node: ast.AST, function: Any, statement: Any) -> Iterator[tuple[ast.AST, Any, Any]]:
    """Yields nodes in the order of their evaluation, each with its innermost `def` and statement."""
    inner = node if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)) else function
    for child in children(node):
        is_decorator = child in getattr(node, "decorator_list", ())
        own = child if is_decorator else node if isinstance(node, ast.stmt) else statement
        yield from _walk(child, function if is_decorator else inner, own)
    yield node, function, statement
