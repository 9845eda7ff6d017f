"""Lowers `receive`, `on`, `emit` and `until`."""

from __future__ import annotations

import ast
import json
import re
from typing import Any

from littlehorse.durable import primitives
from littlehorse.durable.compat.operations import IMPURE
from littlehorse.durable.compiler.expression import Expr, call, literal, variable
from littlehorse.durable.compiler.graph import Node
from littlehorse.durable.compiler.lower import hooks
from littlehorse.durable.compiler.lower.conversion import declared_type, to_contract
from littlehorse.durable.compiler.lower.exceptions import catching
from littlehorse.durable.compiler.lower.flow import Branch
from littlehorse.durable.compiler.lower.jumps import throw
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.operators import test
from littlehorse.durable.compiler.lower.steps import add_step, add_wait
from littlehorse.durable.compiler.lower.value import NO_VALUE, NONE_VALUE, Value, known
from littlehorse.durable.compiler.parse.names import parameter_names
from littlehorse.durable.compiler.waits.branches import wait_for_condition
from littlehorse.durable.compiler.waits.calls import named_arguments
from littlehorse.durable.compiler.waits.contents import annotation_in, read_content
from littlehorse.durable.values.types import JSON, STR, Kind, list_of
from littlehorse.model import PutExternalEventDefRequest, PutWorkflowEventDefRequest, VariableType, wf_spec_pb2

_NAME = re.compile(r"[A-Za-z0-9]([-A-Za-z0-9]*[A-Za-z0-9])?")
_DECLARED = {Kind.BOOL: "BOOL", Kind.INT: "INT", Kind.FLOAT: "DOUBLE", Kind.STR: "STR", Kind.RECORD: "JSON_OBJ"}
"""The types that the server checks when an event is sent, and by which `lh` reads its content."""


def _name(code: Lowering, node: ast.expr) -> str:
    name = code.static(node)
    if not isinstance(name, str) or not _NAME.fullmatch(name):
        raise code.refusal(
            "an event needs a constant name of letters, digits and hyphens: put the rest in its key", node
        )
    return name


def _wait_for_event(code: Lowering, name: str, annotation: Any, key: Expr | None = None) -> Expr:
    """Adds the definition of an event and the node that waits for it, and returns its content."""
    request = PutExternalEventDefRequest(name=name)
    if annotation is not None and (
        declared := _DECLARED.get(declared_type(code, annotation, f"the event {name}").kind)
    ):
        request.content_type.return_type.primitive_type = getattr(VariableType, declared)
    node = wf_spec_pb2.ExternalEventNode(external_event_def_id={"name": name})
    if key is not None:
        request.correlated_event_config.SetInParent()
        node.correlation_key.CopyFrom(code.assignment(key))
    if request not in code.graph.definitions:
        code.graph.definitions.append(request)
    return add_wait(code, wf_spec_pb2.Node(external_event=node), name)


def _handlers(code: Lowering) -> list[tuple[str, ast.AST]]:
    """Returns the events that have a handler, with their functions."""
    found: list[tuple[str, ast.AST]] = []
    for statement in code.root.source.tree.body:
        for decorator in getattr(statement, "decorator_list", ()):
            with code.inside(code.root):
                if isinstance(decorator, ast.Call) and decorator.args and code.static(decorator.func) is primitives.on:
                    found.append((code.static(decorator.args[0]), statement))
    return found


@hooks.awaited(primitives.receive)
def _receive(code: Lowering, node: ast.Call) -> Value:
    arguments = named_arguments(code, node, "name", "annotation", "key", required=1)
    name = _name(code, arguments["name"])
    if name in dict(_handlers(code)):
        raise code.refusal(
            f"the handler of {name} takes all these events: let it set a variable, and use until()", node
        )
    annotation = annotation_in(code, arguments["annotation"]) if "annotation" in arguments else None
    key = code.value(arguments["key"]) if "key" in arguments else NONE_VALUE
    if not code.path.edges:
        return NO_VALUE
    if key.type not in (STR, NONE_VALUE.type, NO_VALUE.type):
        raise code.refusal(f"the key of an event is a str, not {key.type}: put str() around it", node)
    content = _wait_for_event(code, name, annotation, None if key.type == NONE_VALUE.type else key.expr)
    return NONE_VALUE if annotation is None else read_content(code, content, annotation, f"the event {name}")


@hooks.decorated(primitives.on)
def _on(code: Lowering, decorator: ast.expr, node: ast.FunctionDef | ast.AsyncFunctionDef) -> None:
    """Starts a thread that calls the function for each event, until the workflow returns."""
    if not isinstance(decorator, ast.Call) or len(decorator.args) != 1 or decorator.keywords:
        raise code.refusal('a handler needs the name of its event: write @on("name")', decorator)
    name = _name(code, decorator.args[0])
    if [handler for event, handler in _handlers(code) if event == name] != [node] or code.frame is not code.root:
        raise code.refusal("an event has one handler, directly in the workflow function: move it there", decorator)
    parameters = [*node.args.posonlyargs, *node.args.args]
    if isinstance(node, ast.AsyncFunctionDef):
        raise code.refusal("a handler cannot be `async`: let it set a variable, and wait for that with until()", node)
    if len(parameter_names(node.args)) > len(parameters[:1]) or not all(each.annotation for each in parameters):
        raise code.refusal("a handler takes nothing, or the content: write one parameter with its type", node)
    annotation = annotation_in(code, parameters[0].annotation) if parameters and parameters[0].annotation else None
    plain = ast.copy_location(ast.FunctionDef(**{**vars(node), "decorator_list": []}), node)
    code.block([code.facts.rewritten.setdefault(node, plain)])
    function = code.value(ast.copy_location(ast.Name(node.name, ast.Load()), node))

    def handle(content: Expr) -> None:
        values = [read_content(code, content, annotation, f"the event {name}")] if parameters else []
        code.value(ast.copy_location(ast.Call(known(function, node), [known(it, node) for it in values], []), node))

    def handle_all() -> None:
        with code.repeating(node):
            content = _wait_for_event(code, name, annotation)
            failed, error = catching(code, lambda: handle(content))
            ended = code.switch(failed)
            _show_failure(code, name, error.expr)
            code.join(ended)

    with code.new_thread(f"_on-{name}", f"on {name}"), code.within(Branch(is_catchable=True, may_outlast=True)):
        code.path, _ = catching(code, handle_all)  # its cancellation is its regular end
    _start(code, f"_on-{name}")


def _show_failure(code: Lowering, name: str, error: Expr) -> None:
    """Starts a thread that ends with the exception of a handler, so that people see it."""
    if code.path.edges:
        with code.new_thread(f"_on-{name}-failure", f"on {name}"):
            code.declare("INPUT")
            throw(code, variable("INPUT"))
        _start(code, f"_on-{name}-failure", INPUT=error)


def _start(code: Lowering, thread: str, **inputs: Expr) -> None:
    values = {name: code.assignment(value) for name, value in inputs.items()}
    code.add_node(wf_spec_pb2.Node(start_thread=wf_spec_pb2.StartThreadNode(thread_spec_name=thread, variables=values)))


@hooks.awaited(primitives.emit)
def _emit(code: Lowering, node: ast.Call) -> Value:
    arguments = named_arguments(code, node, "name", "content", required=1)
    name = _name(code, arguments["name"])
    value = code.value(arguments["content"]) if "content" in arguments else NONE_VALUE
    content = code.assignment(to_contract(code, value, Any, f"the event {name}", is_data=True))
    if (request := PutWorkflowEventDefRequest(name=name)) not in code.graph.definitions:
        code.graph.definitions.append(request)
    throw_event = wf_spec_pb2.ThrowEventNode(event_def_id={"name": name}, content=content)
    add_step(code, wf_spec_pb2.Node(throw_event=throw_event), name)
    return NONE_VALUE


@hooks.awaited(primitives.until)
def _until(code: Lowering, node: ast.Call) -> Value:
    """Evaluates the condition, and again whenever another thread has changed a variable that it reads."""
    condition = named_arguments(code, node, "condition", required=1)["condition"]
    is_plain = isinstance(condition, ast.Lambda) and not parameter_names(condition.args)
    tested = condition.body if is_plain else ast.copy_location(ast.Call(condition, [], []), condition)  # type: ignore[attr-defined]
    with code.repeating(node):
        first, code.reads = len(code.thread.nodes), set()
        holds = code.switch(test(code, tested))
        if any(map(_may_change, code.thread.nodes[first:])):
            raise code.refusal(
                "until() notices only changes of variables, not of the clock or of a function's result: compute the "
                "condition from variables, and use asyncio.timeout() for a deadline",
                node,
            )
        frames = code.facts.frames.values()
        shared = {each.stored for frame in frames for each in frame.variables.values() if each.is_shared}
        watched = sorted(code.reads & (shared | code.signals))
        has_changed = literal(False)
        for name in watched:
            seen = code.copy(Value(call("list", variable(name)), list_of(JSON)), f"until-{name.lstrip('_')}").expr
            has_changed = call("if", call("eq", call("list", variable(name)), seen), has_changed, literal(True))
        wait_for_condition(code, has_changed, "until")
    code.path = holds
    return NONE_VALUE


def _may_change(node: Node) -> bool:
    """Returns whether a node may give another result for the same values."""
    if not node.message.HasField("task"):
        return False
    kind, name = json.loads(node.message.task.variables[0].literal_value.str)["call"]
    return bool(node.label) or (kind == "builtin" and name in IMPURE)
