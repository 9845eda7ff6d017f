"""Lowers `asyncio.TaskGroup`. A task is stored with the number of its thread, whose output is its outcome."""

from __future__ import annotations

import ast
import asyncio
from collections.abc import Callable

from littlehorse.definitions.spec_extensions import TASK_TAG
from littlehorse.durable.compiler.expression import NULL, Expr, call, literal, variable
from littlehorse.durable.compiler.lower import hooks
from littlehorse.durable.compiler.lower.exceptions import catching, is_instance
from littlehorse.durable.compiler.lower.flow import Cleanup
from littlehorse.durable.compiler.lower.jumps import throw, throw_unless
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.scopes import position_of
from littlehorse.durable.compiler.lower.steps import add_step
from littlehorse.durable.compiler.lower.value import NO_VALUE, Value
from littlehorse.durable.compiler.waits import outcomes
from littlehorse.durable.compiler.waits.branches import (
    Branches,
    is_set,
    new_cancellation,
    new_variable,
    uncancel,
    wait_for_threads,
    wait_through_cancellations,
    when,
)
from littlehorse.durable.compiler.waits.calls import defer, named_arguments
from littlehorse.durable.compiler.waits.exception_groups import group_of
from littlehorse.durable.compiler.waits.exclusion import exclusive
from littlehorse.durable.values.types import STATIC, Kind, Type
from littlehorse.model import wf_spec_pb2

_MESSAGE = "unhandled errors in a TaskGroup"


class _Group:
    """A TaskGroup: the variables of its threads, their exceptions, and their cancellation."""

    def __init__(self, code: Lowering, node: ast.Call) -> None:
        self._code, self._node, self._frame, self._thread = code, node, code.frame, code.thread
        self._place = f"{code.frame.prefix}{position_of(node)}"  # the same in each copy of a `finally` clause
        self._numbers, self._errors = new_variable(code, "group-threads", []), new_variable(code, "group-errors", [])
        self._fatal, self._raised = new_variable(code, "group-fatal", None), new_variable(code, "group-raised", None)
        self._is_aborted = new_variable(code, "group-is-aborted", False)
        # In asyncio, a task that has been created begins before the failure of another one can cancel it.
        self._branches = Branches(code, "group", [self._is_aborted], is_catchable=True, prevents_start=self._raised)
        self._scope = new_cancellation(code, new_variable(code, "group-has-failed", False), "group")

    def lower(self, body: Callable[[], None]) -> None:
        """Lowers the block, and the wait at each of its ends."""
        code = self._code
        code.open_groups.add(self._place)
        with code.within(Cleanup(self._finish)), code.within(self._scope):
            failed, error = catching(code, body)
        code.open_groups.remove(self._place)
        ended = code.switch(failed)
        self._abort(error.expr)
        code.join(ended)
        self._finish()

    def create_task(self, node: ast.Call) -> Value:
        """Lowers `group.create_task(call)`."""
        code = self._code
        if self._place not in code.open_groups or code.thread is not self._thread:
            raise code.refusal("only the block of a TaskGroup can create its tasks: use another group here", node)
        arguments = named_arguments(code, node, "coro", "name", required=1)
        deferred = defer(code, arguments["coro"], holder=self._frame)
        if "name" in arguments:
            code.hold(code.value(arguments["name"]))
        # The block learns of a failure only by its cancellation. A task that succeeds anyway delays it (03/E-1007).
        throw_unless(code, call("not", variable(self._scope.is_raised)), RuntimeError("TaskGroup is shutting down"))
        if not code.path.edges:
            return NO_VALUE
        name, outcome = self._branches.add(deferred, lambda run: outcomes.capture(code, run, self._on_failure))
        number = self._branches.start(name, deferred)
        code.assign(self._numbers, call("append", variable(self._numbers), number))
        stored = call("dict", literal(TASK_TAG), number)._replace(may_fail=False)
        return Value(stored, Type(Kind.TASK, outcome.type.args, self._place), outcome.shares)

    def _on_failure(self, error: Expr) -> None:
        code = self._code
        is_cancelled = code.branch(call("not", is_instance(error, [asyncio.CancelledError])))
        self._add_error(error)
        code.assign(self._is_aborted, literal(True))
        code.assign(self._scope.source, literal(True))
        code.join(is_cancelled)

    def _add_error(self, error: Expr) -> None:
        self._code.assign(self._errors, call("append", variable(self._errors), error))
        self._code.assign(self._fatal, call("if", outcomes.is_fatal(error), error, variable(self._fatal)))

    def _abort(self, error: Expr) -> None:
        """Cancels the tasks because of an exception in the block, or a cancellation of its thread."""
        raised = variable(self._raised)
        self._code.assign(self._raised, call("if", call("is_none", raised), error, raised))
        self._code.assign(self._is_aborted, literal(True))

    def _finish(self) -> None:
        code, raised, errors = self._code, variable(self._raised), variable(self._errors)
        uncancel(code, self._scope)
        numbers = variable(self._numbers)
        wait_through_cancellations(code, self._node, lambda: wait_for_threads(code, numbers, "TaskGroup"), self._abort)
        self._branches.check_arguments()
        is_error = call("if", raised, call("not", is_instance(raised, [asyncio.CancelledError])), literal(False))
        when(code, is_error, lambda: self._add_error(raised))
        when(code, is_set(self._fatal), lambda: throw(code, variable(self._fatal)))
        when(code, call("bool", errors), lambda: throw(code, group_of(literal(_MESSAGE), errors)))
        when(code, is_set(self._raised), lambda: throw(code, raised))


@hooks.entered(asyncio.TaskGroup)
def _task_group(code: Lowering, node: ast.Call, target: ast.expr | None, body: Callable[[], None]) -> None:
    named_arguments(code, node, required=0)
    if not isinstance(target, ast.Name) or target.id not in code.frame.names:
        raise code.refusal("a TaskGroup needs a local name: write `async with asyncio.TaskGroup() as group`")
    group = _Group(code, node)
    code.frame.bindings[target.id] = Value(NULL, STATIC, static=group)
    group.lower(body)
    code.frame.bindings.pop(target.id, None)


@hooks.called(_Group.create_task)
def _create_task(code: Lowering, node: ast.Call) -> Value:
    group: _Group = code.static(node.func).__self__
    return group.create_task(node)


@hooks.called(asyncio.create_task, asyncio.ensure_future, asyncio.as_completed, asyncio.shield)
@hooks.awaited(asyncio.create_task, asyncio.ensure_future, asyncio.wait, asyncio.shield)
def _unstructured(code: Lowering, node: ast.Call) -> Value:
    raise code.refusal("a run has no tasks without an owner: use asyncio.TaskGroup, gather() or timeout()", node)


@hooks.method(Kind.TASK)
def _result(code: Lowering, task: Value, node: ast.Call) -> Value:
    if getattr(node.func, "attr", "") != "result" or node.args or node.keywords or task.type.cls in code.open_groups:
        raise code.refusal("a workflow can only take the result() of a task, after the block of its TaskGroup", node)
    number = call("getitem", task.expr, literal(TASK_TAG))
    wait = wf_spec_pb2.WaitForThreadsNode(thread_list=code.assignment(call("list", number)))
    outputs = add_step(code, exclusive(wf_spec_pb2.Node(wait_for_threads=wait)))
    outcome = call("getitem", outputs, literal(0))._replace(may_fail=False)
    error = outcomes.exception_of(outcome)
    when(code, call("bool", error), lambda: throw(code, error))
    return Value(outcome, task.type.args[0], task.shares, is_new=False)
