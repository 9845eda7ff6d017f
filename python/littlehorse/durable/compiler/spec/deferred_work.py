"""Finds the branches whose later steps the return of their workflow would drop (03/E-7509).

    asyncio.create_task(follow_up(customer))    # sleeps for a day, then sends a mail
    await ask(Approval, group="sales")

The return cancels a sleeping branch. That suits a reminder, but nothing tells a reminder from forgotten work. So the
code must say which it is, by cancelling the branch or by awaiting it. This check refuses only what the source shows.
The end of each run decides the other cases from its values (`activation/pools/later_steps.py`).
"""

from __future__ import annotations

import ast
import asyncio
import functools
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import TypeGuard

from littlehorse.durable.analysis.names import OUTER_FIELDS, NamedFunction, own_nodes, parameter_names
from littlehorse.durable.analysis.trees import children, last_name, walk
from littlehorse.durable.compiler.freezing.units import Unit
from littlehorse.durable.compiler.spec.branch_summaries import JOIN, NOTHING, Summary
from littlehorse.durable.compiler.syntax.resolution import is_resolved, static_callee, static_value
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.durable.primitives import ask, ask_signed, each, emit, on, on_request, receive, send_event
from littlehorse.durable.refusal import CompileError, Location

_STARTERS = (asyncio.create_task, asyncio.ensure_future)
_SYNCHRONISERS = (asyncio.Queue, asyncio.Event, asyncio.Condition, asyncio.Semaphore, asyncio.Future)
_CONTAINERS = (list, set, dict)
_FOREIGN_METHODS = frozenset(name for cls in (*_SYNCHRONISERS, *_CONTAINERS) for name in dir(cls))
"""A method with such a name need not be the user's, and may change a shared object."""


def deferred_work(workflow: NamedFunction, trees: Mapping[Unit, ast.AST]) -> Iterator[CompileError]:
    """Yields an error for each such branch of a workflow function."""
    files = {node: unit.file for unit, tree in trees.items() for node in walk(tree)}
    names = set(map(last_name, files))
    if not any(map(_is_start, files)) or "all_tasks" in names or not ("continue_as_new" in names or _can_end(workflow)):
        return
    reader = _Reader(trees)
    summary = reader.read_all(workflow.body)
    dropped = summary.dropped.union(*(reader.read_all(it.body).dropped for it in files if _is_handler(it)))
    # A branch that the code has kept may be the one that it cancels.
    starts = dropped if "cancel" in names else dropped | summary.pending | summary.skipped
    for call in sorted(starts, key=lambda it: (files[it], it.lineno)):
        reason = (
            f"the workflow may return while the branch {ast.unparse(call.args[0])} waits, which would drop its later "
            "steps: keep the branch in a variable, and await it, or cancel it if it is a reminder. For work that "
            "outlasts the run, `start` another workflow"
        )
        yield CompileError(reason, Location(files[call], call.lineno))


def _can_end(workflow: NamedFunction) -> bool:
    match workflow.body[-1]:
        case ast.While(ast.Constant(True)):
            return any(isinstance(it, ast.Return | ast.Break) for it in own_nodes(*workflow.body))
    return True


def _is_start(node: ast.AST) -> bool:
    return isinstance(node, ast.Call) and bool(node.args) and any(static_callee(node) is it for it in _STARTERS)


def _is_handler(node: ast.AST) -> TypeGuard[NamedFunction]:
    decorators = map(static_callee, node.decorator_list if isinstance(node, NamedFunction) else ())
    return any(it is on or it is on_request for it in decorators)


def _counts_rounds(loop: ast.While) -> bool:
    """Returns whether only its own statements end a loop, as in `while left > 0`. Otherwise it may be a heartbeat."""
    tested = {it.id for it in walk(loop.test) if isinstance(it, ast.Name)}
    changed = (it.target for it in own_nodes(*loop.body) if isinstance(it, ast.AugAssign))
    return not isinstance(loop.test, ast.BoolOp) and not tested.isdisjoint(map(last_name, changed))


def _empties_collection(loop: ast.While) -> bool:
    """Returns whether a loop takes items away, as one that sends them in batches does. A heartbeat only reads."""
    for node in own_nodes(*loop.body):
        match node:
            case ast.Call(ast.Attribute(attr="clear" | "pop" | "popleft")) | ast.Delete([ast.Subscript()]):
                return True
            case ast.Assign(value=ast.Tuple([_, ast.List([])])):
                return True
    return False


def _starts_its_argument(function: NamedFunction) -> bool:
    """Returns whether a function is like `def spawn(call): branches.add(asyncio.create_task(call))`."""
    started = (it.args[0] for it in own_nodes(*function.body) if isinstance(it, ast.Call) and _is_start(it))
    return any(isinstance(it, ast.Name) and it.id in parameter_names(function.args) for it in started)


def _element_of(calls: ast.expr) -> ast.expr:
    """Returns the call in an argument such as `*(send(it) for it in items)`; any other argument as it is."""
    match calls:
        case ast.Starred(inner):
            return _element_of(inner)
        case ast.GeneratorExp(element) | ast.ListComp(element):
            return element
    return calls


def _is_signal(node: ast.AST) -> bool:
    match node:
        case ast.Nonlocal() | ast.Attribute(ctx=ast.Store() | ast.Del()) | ast.Subscript(ctx=ast.Store() | ast.Del()):
            return True
        case ast.Expr(ast.Call(ast.Attribute(attr=method))):
            return method in _FOREIGN_METHODS
    return False


class _Reader:
    def __init__(self, trees: Mapping[Unit, ast.AST]) -> None:
        self._globals = {id(unit.value): tree for unit, tree in trees.items()}
        self._inner: defaultdict[str, list[NamedFunction]] = defaultdict(list)
        """The nested functions and the methods, by their names."""
        self._flags: set[str] = set()
        """The targets that may disarm a branch: those that get True or False, or are assigned twice."""
        assigned = set[str]()
        for node in (node for tree in trees.values() for node in walk(tree)[1:]):
            match node:
                case ast.FunctionDef(name) | ast.AsyncFunctionDef(name):
                    self._inner[name].append(node)
                case ast.Assign(targets, ast.Constant(bool())):
                    self._flags.update(map(ast.unparse, targets))
                case ast.Name(ctx=ast.Store()) | ast.Attribute(ctx=ast.Store()):
                    (self._flags if ast.unparse(node) in assigned else assigned).add(ast.unparse(node))
        self._summaries: dict[NamedFunction, Summary] = {}

    def read_all(self, nodes: Iterable[ast.AST]) -> Summary:
        return functools.reduce(Summary.then, map(self._read, nodes), NOTHING)

    def _read(self, node: ast.AST) -> Summary:
        match node:
            case ast.If(test, body, orelse):
                tested = self._read(test).beside(Summary(is_disarmed=self._tests_flag(test)))
                return tested.then(self._read_arm(body).beside(self._read_arm(orelse)))
            case ast.Match(subject, cases):
                arms = (self._read_arm(it.body) for it in cases)
                return self._read(subject).then(functools.reduce(Summary.beside, arms))
            case ast.Try(body, handlers, orelse, cleanup) | ast.TryStar(body, handlers, orelse, cleanup):
                # A cancellation does not drop the steps of these blocks.
                caught, final = (replace(self.read_all(it), has_step=False) for it in (handlers, cleanup))
                return self.read_all(body).then(caught).then(self.read_all(orelse)).before_cleanup(final)
            case ast.Expr(ast.Call() as call) if _is_start(call):
                return self._read_start(call, is_kept=False)
        inner = self.read_all(children(node, OUTER_FIELDS[type(node)]))
        match node:
            case ast.Await(operand):
                return inner.then(self._read_awaited(operand)).beside(Summary(is_disarmed=self._tests_flag(operand)))
            case ast.Call():
                return inner.then(self._read_call(node))
            case ast.Return():
                return inner.then(Summary(returns=True))
            case ast.For():
                return inner.then(inner)
            case ast.While() if _counts_rounds(node):
                return inner.then(inner)
            case ast.While():
                defers = inner.sleeps and (inner.has_last_step or (inner.has_step and _empties_collection(node)))
                return replace(inner, defers=defers, is_disarmed=inner.is_disarmed or self._tests_flag(node.test))
            case ast.AsyncFor() | ast.AsyncWith() | ast.comprehension(is_async=1):
                return inner.before_cleanup(Summary(joins=True))
        return replace(inner, signals=True) if _is_signal(node) else inner

    def _tests_flag(self, test: ast.expr) -> bool:
        return any(last_name(it) in ("is_set", "done") or ast.unparse(it) in self._flags for it in walk(test))

    def _read_arm(self, statements: list[ast.stmt]) -> Summary:
        summary = self.read_all(statements)
        match statements:
            case [*_, ast.Return() | ast.Raise()]:
                return replace(summary, sleeps=False, pending=frozenset(), has_last_step=summary.has_step)
            case [*_, ast.Break()]:
                return replace(summary, has_last_step=summary.has_step)
        return summary

    def _read_start(self, call: ast.Call, *, is_kept: bool) -> Summary:
        branch = self._read_awaited(call.args[0])
        starts = frozenset([call] if branch.defers and not branch.is_disarmed else [])
        own = Summary(pending=starts) if is_kept or branch.signals else Summary(dropped=starts)
        return own.beside(Summary(dropped=branch.dropped))

    def _read_call(self, call: ast.Call) -> Summary:
        """Reads what a call does before anything awaits it."""
        function = self._function_of(call.func)
        if _is_start(call) or (call.args and function and _starts_its_argument(function)):
            return self._read_start(call, is_kept=True)
        return self._read_function(function) if isinstance(function, ast.FunctionDef) else NOTHING

    def _read_awaited(self, operand: ast.expr) -> Summary:
        match operand:
            case ast.Call(ast.Call(ast.Attribute(callee, "with_options")) | callee, arguments):
                value = static_value(callee)
            case _:
                return JOIN
        if value is asyncio.gather or value is each:
            return functools.reduce(Summary.beside, map(self._read_awaited, map(_element_of, arguments)), NOTHING)
        if value is asyncio.wait_for and arguments:
            return self._read_awaited(arguments[0])
        if value is asyncio.sleep:
            return Summary(sleeps=not (arguments and static_value(arguments[0]) == 0))
        if value is ask or value is ask_signed or value is receive:  # the return cancels these like a sleep
            return Summary(has_step=value is not receive, sleeps=True)
        if isinstance(value, TaskDefinition | WorkflowDefinition) or value is emit or value is send_event:
            return Summary(has_step=True)
        function = self._function_of(callee)
        return self._read_function(function) if isinstance(function, ast.AsyncFunctionDef) else JOIN

    def _function_of(self, callee: ast.expr) -> NamedFunction | None:
        """Returns the user's function that an expression names, unless a decorator may replace it."""
        if is_resolved(callee):
            found = self._globals.get(id(static_value(callee)))
        else:
            is_foreign = isinstance(callee, ast.Attribute) and callee.attr in _FOREIGN_METHODS
            named = [] if is_foreign else self._inner.get(last_name(callee), [])
            found = named[0] if len(named) == 1 else None
        return found if isinstance(found, NamedFunction) and not found.decorator_list else None

    def _read_function(self, function: NamedFunction) -> Summary:
        if function not in self._summaries:
            self._summaries[function] = JOIN  # for its recursive calls
            self._summaries[function] = self.read_all(function.body).as_called()
        return self._summaries[function]
