"""Lowers `asyncio.sleep`, `asyncio.timeout` and `asyncio.wait_for`."""

from __future__ import annotations

import ast
import asyncio
from collections.abc import Callable
from datetime import timedelta

from littlehorse.definitions.spec_extensions import NOW
from littlehorse.durable.compiler.expression import NULL, Expr, call, literal, to_assignment, variable
from littlehorse.durable.compiler.lower import hooks
from littlehorse.durable.compiler.lower.exceptions import catching, is_instance
from littlehorse.durable.compiler.lower.flow import Cleanup
from littlehorse.durable.compiler.lower.jumps import throw, throw_unless
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.steps import add_wait
from littlehorse.durable.compiler.lower.value import NO_VALUE, NONE_VALUE, Value
from littlehorse.durable.compiler.waits.branches import new_cancellation, uncancel
from littlehorse.durable.compiler.waits.calls import defer, named_arguments
from littlehorse.durable.values.types import INT, NUMBERS, Kind
from littlehorse.model import wf_spec_pb2

_SECONDS_MAX = 10**10
"""Longer waits, such as infinite ones, are shortened to these three centuries, so that their end has a timestamp."""


def _seconds(code: Lowering, value: Value) -> Expr:
    if value.type.kind not in (*NUMBERS, Kind.JSON, Kind.NONE, Kind.NEVER):
        raise code.refusal(f"asyncio takes seconds, not {value.type}: write a number, or use total_seconds()")
    return code.hold(value, "seconds").expr


def _end_of(code: Lowering, seconds: Expr) -> Expr:
    """Returns the time at which a wait that begins now ends, in milliseconds and never too early."""
    code.declare(NOW, INT, code.graph.threads[0])
    positive = call("if", call("lt", literal(0), seconds), seconds, literal(0))
    bounded = call("if", call("lt", seconds, literal(_SECONDS_MAX)), positive, literal(_SECONDS_MAX))
    return call("add", variable(NOW), call("int", call("add", call("mul", bounded, literal(1000)), literal(0.999))))


@hooks.awaited(asyncio.sleep)
def _sleep(code: Lowering, node: ast.Call) -> Value:
    arguments = named_arguments(code, node, "delay", "result", required=1)
    delay, *result = [code.hold(each) for each in code.values(list(arguments.values()))]
    seconds = _seconds(code, delay)
    if delay.type.may_be_none:
        error = TypeError("'<=' not supported between instances of 'NoneType' and 'int'")
        throw_unless(code, call("not", call("is_none", seconds)), error)
    end = code.temporary("sleep-end", INT)
    code.assign(end, _end_of(code, seconds))
    add_wait(code, wf_spec_pb2.Node(sleep=wf_spec_pb2.SleepNode(timestamp=to_assignment(variable(end)))), "sleep")
    return result[0] if result else NONE_VALUE


def _with_timeout(code: Lowering, seconds: Expr, body: Callable[[], None]) -> None:
    """Lowers code that is cancelled after some seconds, or never if they are NULL."""
    deadline = code.temporary("timeout-end", INT)
    never = seconds == NULL
    code.assign(deadline, NULL if never else call("if", call("is_none", seconds), NULL, _end_of(code, seconds)))
    scope = new_cancellation(code, deadline, "timeout")
    before = code.copy(Value(variable(scope.count), INT), "timeout-cancellations").expr
    with code.within(Cleanup(lambda: uncancel(code, scope))), code.within(scope):
        failed, error = catching(code, body)
    uncancel(code, scope)
    ended = code.switch(failed)
    uncancel(code, scope)
    # As in asyncio, the cancellation stays one if an outer timeout or group has requested it, too.
    is_own = call("if", variable(scope.is_raised), call("le", variable(scope.count), before), literal(False))
    is_timeout = call("if", is_own, is_instance(error.expr, [asyncio.CancelledError]), literal(False))
    throw_unless(code, call("not", is_timeout), TimeoutError())
    throw(code, error.expr)
    code.path = ended


@hooks.entered(asyncio.timeout)
def _timeout(code: Lowering, node: ast.Call, target: ast.expr | None, body: Callable[[], None]) -> None:
    if target is not None:
        raise code.refusal("a run cannot inspect or move a timeout: remove `as`, and catch TimeoutError")
    _with_timeout(code, _seconds(code, code.value(named_arguments(code, node, "delay", required=1)["delay"])), body)


def _only_computes(code: Lowering, node: ast.expr) -> bool:
    """Returns whether a duration has no effects, so that it does not matter when it is evaluated."""
    calls = [each.func for each in ast.walk(node) if isinstance(each, ast.Call)]
    if any(isinstance(each, (ast.Await, ast.NamedExpr)) for each in ast.walk(node)):
        return False
    return all(getattr(it, "attr", "") == "total_seconds" or code.static(it) in (timedelta, min, max) for it in calls)


@hooks.awaited(asyncio.wait_for)
def _wait_for(code: Lowering, node: ast.Call) -> Value:
    arguments = named_arguments(code, node, "fut", "timeout", required=2)
    awaited = defer(code, arguments["fut"], is_awaited_next=_only_computes(code, arguments["timeout"]))
    timeout = code.value(arguments["timeout"])
    seconds, results = _seconds(code, timeout), [NO_VALUE]
    if timeout.type.kind is not Kind.NONE:
        has_time = call("if", call("is_none", seconds), literal(True), call("lt", literal(0), seconds))
        throw_unless(code, has_time, TimeoutError())
    _with_timeout(code, seconds, lambda: results.append(code.hold(awaited.run(awaited.values), "result")))
    return results[-1]
