"""Finds branches that put work off, although their workflow is about to return (03/E-7509).

    for customer in customers:
        asyncio.create_task(follow_up(customer))    # sleeps for a day, then sends a mail
    await save_report()

The return cancels a sleeping branch. That suits a reminder, which runs beside a wait for a person, an event or a time.
If only tasks follow, there is no such wait, and the branch would almost never execute its step.
"""

from __future__ import annotations

import ast
import asyncio
import functools
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace

from littlehorse.durable.analysis.names import OUTER_FIELDS, NamedFunction
from littlehorse.durable.analysis.trees import children, last_name, walk
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.compiler.syntax.resolution import is_resolved, static_callee, static_value
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.durable.primitives import ask, ask_signed, each, emit, send_event
from littlehorse.durable.refusal import CompileError, Location

_STARTERS = (asyncio.create_task, asyncio.ensure_future)


@dataclass(frozen=True, slots=True)
class _Summary:
    """What some code may do, including the helpers that it awaits."""

    waits: bool = False
    """Whether it awaits anything but tasks, or cancels something."""
    sleeps: bool = False
    has_step: bool = False
    defers: bool = False
    """Whether a step follows a sleep. Neither counts inside a `while` loop, as in a heartbeat."""
    is_disarmed: bool = False
    """Whether it tests a flag, as a watchdog does to learn that it is no longer needed."""
    starts: frozenset[ast.Call] = frozenset()
    """The calls that start a branch which defers, and that no wait follows."""

    def beside(self, other: _Summary) -> _Summary:
        """Returns the summary of code that does either."""
        return _Summary(
            waits=self.waits or other.waits,
            sleeps=self.sleeps or other.sleeps,
            has_step=self.has_step or other.has_step,
            defers=self.defers or other.defers,
            is_disarmed=self.is_disarmed or other.is_disarmed,
            starts=self.starts | other.starts,
        )

    def then(self, later: _Summary) -> _Summary:
        """Returns the summary of code that does both, in this order."""
        both = self.beside(later)
        defers = both.defers or (self.sleeps and later.has_step)
        return replace(both, defers=defers, starts=later.starts if later.waits else both.starts)


_WAIT = _Summary(waits=True)


def deferred_work(workflow: NamedFunction, trees: Mapping[Unit, ast.AST]) -> Iterator[CompileError]:
    """Yields an error for each such branch of a workflow function."""
    files = {it: unit.file for unit, tree in trees.items() for it in walk(tree) if _is_start(it)}
    starts = _Reader(trees).read_all(workflow.body).starts if files else ()
    for call, file in files.items():
        if call in starts:
            assert isinstance(call, ast.Call), "`_is_start` has checked that"
            reason = (
                f"the workflow would return while the branch {ast.unparse(call.args[0])} sleeps, and so cancel its "
                "later steps: await the branch, cancel it, or make it a workflow and use its `start`"
            )
            yield CompileError(reason, Location(file, call.lineno))


def _is_start(node: ast.AST) -> bool:
    return isinstance(node, ast.Call) and bool(node.args) and any(static_callee(node) is it for it in _STARTERS)


def _element_of(calls: ast.expr) -> ast.expr:
    """Returns the call in an argument such as `*(send(it) for it in items)`; any other argument as it is."""
    match calls:
        case ast.Starred(inner):
            return _element_of(inner)
        case ast.GeneratorExp(element) | ast.ListComp(element):
            return element
    return calls


def _flags_in(nodes: Iterable[ast.AST]) -> Iterator[str]:
    """Yields the targets to which some nodes assign True or False."""
    for node in nodes:
        match node:
            case ast.Assign(targets, ast.Constant(bool())):
                yield from map(ast.unparse, targets)


class _Reader:
    def __init__(self, trees: Mapping[Unit, ast.AST]) -> None:
        self._globals = {id(unit.value): tree for unit, tree in trees.items()}
        self._nested: dict[str, list[ast.AST]] = {}
        nodes = [node for tree in trees.values() for node in walk(tree)[1:]]
        self._flags = set(_flags_in(nodes))
        for node in nodes:
            if isinstance(node, ast.AsyncFunctionDef):
                self._nested.setdefault(node.name, []).append(node)
        self._summaries: dict[ast.AST, _Summary] = {}

    def read_all(self, nodes: Iterable[ast.AST]) -> _Summary:
        return functools.reduce(_Summary.then, map(self._read, nodes), _Summary())

    def _read(self, node: ast.AST) -> _Summary:
        match node:
            case ast.If(test, body, orelse) if self._tests_flag(test):
                return replace(self._read_arm(body).beside(self._read_arm(orelse)), is_disarmed=True)
            case ast.If(test, body, orelse):
                return self._read(test).then(self._read_arm(body).beside(self._read_arm(orelse)))
            case ast.Match(subject, cases):
                arms = (self._read_arm(it.body) for it in cases)
                return self._read(subject).then(functools.reduce(_Summary.beside, arms))
        inner = self.read_all(children(node, OUTER_FIELDS[type(node)]))
        match node:
            case ast.Await(operand):
                return inner.then(self._read_awaited(operand))
            case ast.Call(args=[operand, *_]) if _is_start(node):
                branch = self._read_awaited(operand)
                return (
                    replace(inner, starts=inner.starts | {node}) if branch.defers and not branch.is_disarmed else inner
                )
            case ast.For():
                return inner.then(inner)
            case ast.While():
                return _Summary(waits=inner.waits, has_step=inner.has_step)
            case ast.AsyncFor() | ast.AsyncWith() | ast.comprehension(is_async=1) | ast.Attribute(attr="cancel"):
                return inner.then(_WAIT)
        return inner

    def _tests_flag(self, test: ast.expr) -> bool:
        return any(last_name(it) in ("is_set", "done") or ast.unparse(it) in self._flags for it in walk(test))

    def _read_arm(self, statements: list[ast.stmt]) -> _Summary:
        summary = self.read_all(statements)
        is_last = bool(statements) and isinstance(statements[-1], ast.Return | ast.Raise)
        return replace(summary, sleeps=False) if is_last else summary

    def _read_awaited(self, operand: ast.expr) -> _Summary:
        """Anything that the source does not show may be a wait."""
        match operand:
            case ast.Call(ast.Call(ast.Attribute(callee, "with_options")) | callee, arguments):
                value = static_value(callee)
            case _:
                return _WAIT
        if value is asyncio.gather or value is each:
            return functools.reduce(_Summary.beside, map(self._read_awaited, map(_element_of, arguments)), _Summary())
        if value is asyncio.sleep:
            return _Summary(waits=True, sleeps=not (arguments and static_value(arguments[0]) == 0))
        if isinstance(value, TaskDefinition) or value is emit or value is send_event:
            return _Summary(has_step=True)
        if isinstance(value, WorkflowDefinition) or value is ask or value is ask_signed:
            return _Summary(waits=True, has_step=True)
        if is_resolved(callee):
            return self._read_function(self._globals.get(id(value)))
        named = self._nested.get(last_name(callee), []) if isinstance(callee, ast.Name) else []
        return self._read_function(named[0]) if len(named) == 1 else _WAIT

    def _read_function(self, function: ast.AST | None) -> _Summary:
        if not isinstance(function, ast.AsyncFunctionDef) or function.decorator_list:
            return _WAIT
        if function not in self._summaries:
            self._summaries[function] = _WAIT  # for its recursive calls
            self._summaries[function] = self.read_all(function.body)
        return self._summaries[function]
