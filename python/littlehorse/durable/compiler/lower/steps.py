"""Adds the nodes at which a run waits: awaited steps, and steps that compute what the server cannot."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from littlehorse.definitions.spec_extensions import cancel_by, store_in
from littlehorse.durable.compat import BUILT_IN_TASK, task_of_workflow
from littlehorse.durable.compiler.expression import NULL, Expr, call, literal, output, to_assignment, variable
from littlehorse.durable.compiler.graph import Edge, Node
from littlehorse.durable.compiler.lower import aliases
from littlehorse.durable.compiler.lower.flow import Branch, Cancellation, Catch, Path
from littlehorse.durable.compiler.lower.jumps import innermost, throw
from littlehorse.durable.compiler.lower.lowering import HAS_RETURNED, MAIN, Lowering
from littlehorse.durable.compiler.lower.value import NO_VALUE, Value
from littlehorse.durable.compiler.parse.records import attribute_beside_fields
from littlehorse.durable.values.annotations import classes_in
from littlehorse.durable.values.types import ANY, BOOL, Kind, Type, has_kind
from littlehorse.model import wf_spec_pb2
from littlehorse.model.common_wfspec_pb2 import TaskNode
from littlehorse.model.object_id_pb2 import TaskDefId

_BUILT_IN_RETRIES = 20
"""Retries of a built-in step. It fails only if its worker does, for which Python has no exception."""

_ENDED_BY_RETURN = ("sleep", "external_event", "user_task", "wait_for_condition")
"""The nodes that are cancelled if their thread is left when the workflow returns. Tasks and child runs are awaited."""


def add_step(code: Lowering, message: wf_spec_pb2.Node, title: str = "", is_awaited: bool = False) -> Expr:
    """Adds a node whose failure is an exception at the current place, and returns its output."""
    name = f"_failure-{code.thread.name.lstrip('_')}"
    scopes = [block for block in code.blocks if isinstance(block, Cancellation) and is_awaited]
    for scope in scopes:
        message.failure_handlers.add(
            handler_spec_name=store_in(scope.failure), specific_failure=cancel_by(scope.source)
        )
    may_outlast = any(isinstance(block, Branch) and block.may_outlast for block in code.blocks)
    if may_outlast and message.WhichOneof("node") in _ENDED_BY_RETURN:
        code.declare(HAS_RETURNED, BOOL, code.graph.threads[0])
        message.failure_handlers.add(handler_spec_name=store_in(name), specific_failure=cancel_by(HAS_RETURNED))
    if innermost(code, Catch) >= 0:
        message.failure_handlers.add(handler_spec_name=store_in(name))
    node = code.add_node(message, title)
    if message.failure_handlers and code.path.edges:
        code.declare(name)
        node.edges[0].condition = call("is_none", variable(name))
        succeeded = code.switch(Path([node.add_edge()], code.path.state.copy()))
        code.add_nop()  # the edges of a failed node assign nothing (03/E-321)
        throw(code, variable(name), reset=name)
        for scope in scopes:
            _raise_cancellation(code, node, scope, succeeded)
        code.path = succeeded
    return output(node.name)


def _raise_cancellation(code: Lowering, node: Node, scope: Cancellation, succeeded: Path) -> None:
    """Adds the edge that a node takes if the scope has just cancelled it."""
    is_new = call("if", variable(scope.is_raised), literal(False), call("bool", variable(scope.failure)))
    node.edges.insert(0, Edge(node, is_new))
    code.path = Path([node.edges[0]], succeeded.state.copy())
    code.add_nop()
    code.assign(scope.is_raised, literal(True))
    code.assign(scope.count, call("add", variable(scope.count), literal(1))._replace(may_fail=False))
    throw(code, variable(scope.failure))


def add_wait(code: Lowering, message: wf_spec_pb2.Node, title: str = "") -> Expr:
    """Adds the node of an `await`, during which other threads run, and returns its output."""
    state = code.path.state
    for change, thread in code.facts.shared_changes:
        if thread != code.thread.name or thread != MAIN:  # a ThreadSpec other than the main one may run several times
            state.outdated |= dict.fromkeys(aliases.reached_by(state, change), change.reason)
    return add_step(code, message, title, is_awaited=True)


class Operation(NamedTuple):
    """What a step does: `kind` and `name` are those of `call` in `durable.compat.execution`."""

    kind: str
    name: str
    title: str = ""
    """The name of the user's function, which people see. Its exceptions fail the task, like those of any task."""


def builtin(name: str) -> Operation:
    """Returns an operation of `durable.compat.operations`."""
    return Operation("builtin", name)


def compute(
    code: Lowering,
    operation: Operation,
    arguments: Sequence[Value],
    result: Type | None,
    keywords: Mapping[str, Value] | None = None,
) -> Value:
    """Adds a step that computes a value of the type `result`, or discards the result if that is None."""
    return compute_change(code, operation, arguments, result, keywords, None)[0]


def compute_change(
    code: Lowering,
    operation: Operation,
    arguments: Sequence[Value],
    result: Type | None,
    keywords: Mapping[str, Value] | None,
    changes: tuple[int, Type] | None,
) -> tuple[Value, Value]:
    """Like `compute`, for an operation that changes the value at a position to one of a type. Returns that, too."""
    values = [_sendable(code, each) for each in (*arguments, *(keywords or {}).values())]
    if not code.path.edges:
        return NO_VALUE, NO_VALUE
    types = [each.type for each in values] + [result or NO_VALUE.type, changes[1] if changes else NO_VALUE.type]
    if operation != builtin("operator.passed"):
        _require_only_fields(code, types)
    uses = code.user_code.uses
    *described, result_type, changed_type = map(code.encoding.describe, types)
    needs_code = operation.kind == "code" or code.user_code.uses > uses or any(has_kind(it, Kind.ANY) for it in types)
    request: dict[str, Any] = {
        "call": [operation.kind, operation.name],
        "types": described,
        "keywords": list(keywords or ()),
        "result": result and result_type,
        "changes": changes and [changes[0], changed_type],
        "raises": bool(operation.title),
    }
    name = task_of_workflow(code.definition.name) if needs_code else BUILT_IN_TASK
    code.graph.step_tasks.add(name)
    inputs = [to_assignment(literal(json.dumps(request))), code.assignment(call("list", *(it.expr for it in values)))]
    task = TaskNode(
        task_def_id=TaskDefId(name=name), variables=inputs, retries=0 if operation.title else _BUILT_IN_RETRIES
    )
    answer = add_step(code, wf_spec_pb2.Node(task=task), operation.title)

    def part(key: str) -> Expr:
        return call("get", answer, literal(key), NULL)._replace(may_fail=False)

    failed = code.branch(call("is_none", part("failure")))
    succeeded = code.switch(failed)
    throw(code, part("failure"))
    code.path = succeeded
    return aliases.derived(values, part("value"), types[-2]), Value(part("changed"), types[-1])


def _require_only_fields(code: Lowering, types: Sequence[Type]) -> None:
    """Refuses a step with a dataclass that it could not restore."""
    for cls in sorted(classes_in(*types), key=repr):
        if name := attribute_beside_fields(cls):
            raise code.refusal(
                f"a run keeps only the fields of {cls.__name__}, but its constructor sets {name}: "
                f"declare it with `{name}: ... = field(init=False)`"
            )


def _sendable(code: Lowering, value: Value) -> Value:
    if value.type.kind is Kind.STATIC and isinstance(value.static, type):
        return Value(literal(code.encoding.encode(value.static, ANY)), ANY)
    if has_kind(value.type, Kind.ERROR):
        raise code.refusal("a run keeps only the class, the text and the fields of an exception: use str(error)")
    if has_kind(value.type, Kind.FUNCTION, Kind.STATIC):
        raise code.refusal("this operation needs a function or an object that a run cannot store: move it into a task")
    return value
