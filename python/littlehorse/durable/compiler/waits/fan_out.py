"""Lowers `asyncio.gather` and `each`.

A branch that fails lets its thread fail, so that a rescue repeats the step in it and keeps the results of the others.
"""

from __future__ import annotations

import ast
import asyncio
from collections.abc import Callable
from typing import NamedTuple

from littlehorse.definitions.spec_extensions import AT_ONCE
from littlehorse.durable import primitives
from littlehorse.durable.compiler.expression import NULL, Expr, call, literal, output, variable
from littlehorse.durable.compiler.lower import hooks, loops
from littlehorse.durable.compiler.lower.exceptions import catching, is_instance
from littlehorse.durable.compiler.lower.expressions import sequence
from littlehorse.durable.compiler.lower.flow import Cancellation
from littlehorse.durable.compiler.lower.jumps import fatal, throw, throw_unless
from littlehorse.durable.compiler.lower.lowering import MAIN, Lowering
from littlehorse.durable.compiler.lower.scopes import position_of
from littlehorse.durable.compiler.lower.value import NO_VALUE, Value
from littlehorse.durable.compiler.parse.names import occurrences, own_nodes
from littlehorse.durable.compiler.waits import outcomes
from littlehorse.durable.compiler.waits.branches import (
    CANCELLED,
    Branches,
    arguments_of,
    count,
    end_thread,
    is_catchable,
    is_set,
    new_variable,
    output_at,
    wait_for_condition,
    wait_for_threads,
    wait_through_cancellations,
    when,
)
from littlehorse.durable.compiler.waits.calls import DeferredCall, callee_of, defer, is_async, named_arguments
from littlehorse.durable.values.types import INT, JSON, STATIC, Kind, list_of
from littlehorse.model import wf_spec_pb2

_AT_ONCE_MAX = 1024
"""Largest number of threads that the server runs at a time for one node (03/E-1005)."""

_NOT_RESCUABLE = "each() has skipped its remaining calls because of an exception: rerun the workflow from this step"


class _Calls(NamedTuple):
    """Calls that are written one by one; or, if there is a list of `inputs`, one call for each of them."""

    deferred: list[DeferredCall]
    inputs: Value | None = None


def _calls_in(code: Lowering, node: ast.expr) -> _Calls:
    """Evaluates the arguments of the calls in a comprehension or a list."""
    if isinstance(stored := code.static(node), _Calls):
        return stored
    if isinstance(node, (ast.List, ast.Tuple)):
        return _Calls([defer(code, each) for each in node.elts])
    if not isinstance(node, (ast.ListComp, ast.GeneratorExp)):
        raise code.refusal("a run cannot store coroutines: write a comprehension of the calls here", node)
    found: list[DeferredCall] = []
    holder, inputs = code.frame, new_variable(code, "inputs", [])

    def add() -> None:
        found.append(defer(code, node.elt, holder=holder))
        code.assign(inputs, call("append", variable(inputs), arguments_of(found[-1])))

    loops.comprehend(code, node, add)
    return _Calls(found, Value(variable(inputs), list_of(JSON)))


@hooks.assigned
def _name_calls(code: Lowering, name: str, node: ast.expr) -> Value | None:
    """Lowers `calls = [f(x) for x in xs]` and `call = f(x)`, if the name is only passed to one fan-out."""
    is_list = isinstance(node, (ast.ListComp, ast.List, ast.Tuple))
    first = getattr(node, "elt", None) or next(iter(getattr(node, "elts", ())), node)
    if not isinstance(first, ast.Call) or not (is_list or is_async(callee_of(code, first))):
        return None
    if not _is_passed_once(code, name, node):
        return None
    return Value(NULL, STATIC, static=_calls_in(code, node) if is_list else defer(code, node))


def _is_passed_once(code: Lowering, name: str, assigned: ast.expr) -> bool:
    """Returns whether the only other use of a name is an argument of a fan-out, with no loop between the two."""
    tree = code.frame.tree
    uses = occurrences(tree).get(name, [])
    if len(uses) != 2:
        return False
    for loop in (each for each in own_nodes(tree) if isinstance(each, (ast.For, ast.While, ast.comprehension))):
        inside = set(ast.walk(loop))
        if assigned not in inside and inside.intersection(uses):
            return False
    for found in (each for each in own_nodes(tree) if isinstance(each, ast.Call)):
        if any((it.value if isinstance(it, ast.Starred) else it) in uses for it in found.args):
            return callee_of(code, found) in (asyncio.gather, primitives.each)
    return False


class _FanOut:
    """The branches of one call of `gather` or `each`, from their start to their results."""

    def __init__(self, code: Lowering, node: ast.Call, title: str) -> None:
        self.code, self.node = code, node
        scopes = [block for block in code.blocks if isinstance(block, Cancellation)]
        cancels = [new_variable(code, f"{title}-is-cancelled", False) for _ in scopes]
        self.branches = Branches(code, title, cancels, is_catchable(code))
        self.is_cancelled = call("bool", variable(cancels[0])) if cancels else literal(False)
        self._results: list[Value] = []

    def start(self, calls: _Calls, lower: Callable[[Callable[[], Value]], Value], at_once: Expr | None = None) -> Expr:
        """Starts the threads, and returns the list of their numbers."""
        code, numbers = self.code, []
        for deferred in calls.deferred:
            name, result = self.branches.add(deferred, lower)
            self._results.append(result)
            if calls.inputs is None:
                numbers.append(self.branches.start(name, deferred))
                continue
            node = wf_spec_pb2.StartMultipleThreadsNode(
                thread_spec_name=name,
                iterable=code.assignment(calls.inputs.expr),
                variables={} if at_once is None else {AT_ONCE: code.assignment(at_once)},
            )
            return output(code.add_node(wf_spec_pb2.Node(start_multiple_threads=node)).name)
        return call("list", *numbers)

    def wait(self, lower: Callable[[], object], at: ast.AST) -> None:
        """Lowers a wait for the branches. If it is cancelled, it cancels them and begins again."""
        wait_through_cancellations(self.code, at, lower, lambda _: self.branches.cancel())

    def wait_for_outputs(self, numbers: Expr) -> Expr:
        """Waits until all threads have completed, or one has failed."""
        outputs: list[Expr] = []
        self.wait(lambda: outputs.append(wait_for_threads(self.code, numbers, self.branches.title)), self.node)
        when(self.code, self.is_cancelled, lambda: throw(self.code, CANCELLED))
        return outputs[0]

    def finish_before_raising(self, numbers: Expr, has_ended: Expr, prepare: Callable[[], object]) -> Expr:
        """Like `wait_for_outputs`, but a failure is raised only when `has_ended` is true."""
        code, outputs = self.code, list[Expr]()
        failed, error = catching(code, lambda: outputs.append(self.wait_for_outputs(numbers)))
        ended = code.switch(failed)
        # A cancellation of the whole run has ended the threads already, also those that never started.
        is_run_cancelled = call(
            "if", self.is_cancelled, literal(False), is_instance(error.expr, [asyncio.CancelledError])
        )
        when(code, is_run_cancelled, lambda: throw(code, error.expr))
        prepare()
        self.wait(lambda: wait_for_condition(code, has_ended), self.node.func)
        if self.branches.title == "each":
            when(code, self.is_cancelled, lambda: throw(code, CANCELLED))
        throw(code, error.expr)
        code.path = ended
        return outputs[0]

    def results(self, calls: _Calls, outputs: Expr) -> Value:
        """Returns the list of results. If it is unpacked at once, each position keeps its own type."""
        code = self.code
        self.branches.check_arguments()
        if calls.inputs is not None:
            result = self._results[0] if self._results else NO_VALUE
            return Value(outputs, list_of(result.type), result.shares)
        parts = [output_at(outputs, at, result) for at, result in enumerate(self._results)]
        if self._is_unpacked():
            return sequence(code, Kind.ROW, parts)
        return NO_VALUE if code.unused is self.node else sequence(code, Kind.LIST, parts)

    def _is_unpacked(self) -> bool:
        for statement in own_nodes(self.code.frame.tree):
            match statement:
                case ast.Assign(targets=[ast.Tuple() | ast.List()], value=ast.Await(value=ast.Call() as awaited)):
                    if position_of(self.node) in map(position_of, [awaited, *awaited.args[:1]]):
                        return True
        return False


def _size(calls: _Calls) -> Expr:
    return literal(len(calls.deferred)) if calls.inputs is None else call("len", calls.inputs.expr)


@hooks.awaited(asyncio.gather)
def _gather(code: Lowering, node: ast.Call) -> Value:
    unused = code.unused
    options = [code.static(each.value) if each.arg == "return_exceptions" else None for each in node.keywords]
    if not all(isinstance(each, bool) for each in options):
        raise code.refusal("gather() takes calls, and return_exceptions=True or False", node)
    if len(node.args) == 1 and isinstance(node.args[0], ast.Starred):
        calls = _calls_in(code, node.args[0].value)
    elif any(isinstance(each, ast.Starred) for each in node.args):
        raise code.refusal("gather() takes either calls or one *comprehension: use asyncio.TaskGroup for both", node)
    else:
        calls = _Calls([defer(code, each) for each in node.args])
    if not code.path.edges:
        return NO_VALUE
    fan_out = _FanOut(code, node, "gather")
    if any(options):
        fan_out.branches.is_catchable = True
        outputs = fan_out.wait_for_outputs(fan_out.start(calls, lambda run: outcomes.capture(code, run)))
    elif fan_out.branches.is_catchable and (code.thread.name != MAIN or code.loop_depth):
        outputs = _gather_to_the_end(fan_out, calls)
    else:
        fan_out.branches.may_outlast = fan_out.branches.is_catchable
        outputs = fan_out.wait_for_outputs(fan_out.start(calls, lambda run: run()))
    code.unused = unused
    return fan_out.results(calls, outputs)


def _gather_to_the_end(fan_out: _FanOut, calls: _Calls) -> Expr:
    """Lowers a `gather` whose branches cannot continue behind it, because its variables are used again or end.

    Its exception is raised when all have ended. That is what Python does if the failing call is the slowest, which it
    can be unless another one waits for an event or a person.
    """
    code, pending = fan_out.code, fan_out.code.temporary("gather-pending", INT)
    code.assign(pending, _size(calls))

    def lower(run: Callable[[], Value]) -> Value:
        has_ended = new_variable(code, "gather-has-ended", False)  # a rescue leads here again

        def end() -> None:
            when(code, call("not", variable(has_ended)), lambda: count(code, pending, -1))
            code.assign(has_ended, literal(True))

        return _with_ends(code, run, end, end)

    numbers = fan_out.start(calls, lower)
    waits = [node for thread in fan_out.branches.threads for node in thread.nodes if node.label]
    unbounded = [
        it for it in waits if it.message.WhichOneof("node") in ("external_event", "user_task") or it.label == "until"
    ]
    if unbounded and (calls.inputs is not None or len(calls.deferred) > 1):
        raise code.refusal(
            f"after an exception, a branch would go on waiting for {unbounded[0].label}, which a run cannot do in a "
            "loop or in another branch: use asyncio.TaskGroup or return_exceptions=True",
            fan_out.node,
        )
    return fan_out.finish_before_raising(numbers, call("eq", variable(pending), literal(0)), lambda: None)


def _with_ends(
    code: Lowering, run: Callable[[], Value], on_success: Callable[[], None], on_failure: Callable[[], None]
) -> Value:
    results: list[Value] = []
    failed, error = catching(code, lambda: results.append(run()))
    on_success()
    ended = code.switch(failed)
    on_failure()
    throw(code, error.expr)
    code.path = ended
    return results[0]


@hooks.awaited(primitives.each)
def _each(code: Lowering, node: ast.Call) -> Value:
    arguments = named_arguments(code, node, "calls", "at_once", required=2)
    is_lazy = isinstance(arguments["calls"], ast.GeneratorExp)
    listed = None if is_lazy else _calls_in(code, arguments["calls"])
    bound = code.copy(code.value(arguments["at_once"]), "at-once")
    calls = listed or _calls_in(code, arguments["calls"])
    if not code.path.edges:
        return NO_VALUE
    if bound.type != INT or calls.inputs is None:
        raise code.refusal("each() takes a comprehension of calls, and an int as at_once", node)
    throw_unless(code, call("lt", literal(0), bound.expr), ValueError("at_once must be at least 1"))
    fan_out = _FanOut(code, node, "each")
    running, failed = new_variable(code, "each-running", 0), new_variable(code, "each-failed", 0)
    skipped, waiting = new_variable(code, "each-skipped", None), code.temporary("each-waiting", INT)
    code.assign(waiting, _size(calls))

    def lower(run: Callable[[], Value]) -> Value:
        """Waits while another call has failed, since a rescue may still let that one succeed."""
        has_failed = new_variable(code, "each-has-failed", False)
        may_begin = call("if", is_set(skipped), literal(True), call("eq", variable(failed), literal(0)))
        when(code, call("not", may_begin), lambda: wait_for_condition(code, may_begin))
        count(code, waiting, -1)
        when(code, is_set(skipped), lambda: end_thread(code, NULL))
        count(code, running, 1)

        def on_success() -> None:
            when(code, variable(has_failed), lambda: count(code, failed, -1))
            when(code, call("not", variable(has_failed)), lambda: count(code, running, -1))

        def on_failure() -> None:
            is_repeated = code.branch(call("not", variable(has_failed)))
            count(code, failed, 1)
            count(code, running, -1)
            code.assign(has_failed, literal(True))
            code.join(is_repeated)

        return _with_ends(code, run, on_success, on_failure)

    def skip_the_rest() -> None:
        if fan_out.branches.is_catchable:
            code.assign(skipped, literal(True))

    limited = call("if", call("lt", bound.expr, literal(_AT_ONCE_MAX)), bound.expr, literal(_AT_ONCE_MAX))
    numbers = fan_out.start(calls, lower, limited)
    busy = call("add", variable(running), call("if", is_set(skipped), variable(waiting), literal(0)))
    outputs = fan_out.finish_before_raising(numbers, call("eq", busy, literal(0)), skip_the_rest)
    when(code, is_set(skipped), lambda: throw(code, fatal(_NOT_RESCUABLE)))
    return fan_out.results(calls, outputs)
