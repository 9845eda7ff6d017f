"""Lowers calls and `await`: finds the callee, and lowers calls of tasks, of the user's functions and of classes."""

from __future__ import annotations

import ast
import inspect
from enum import Enum
from typing import Any

from littlehorse.durable.compiler.expression import literal
from littlehorse.durable.compiler.lower import access, aliases, exceptions, hooks, library, methods
from littlehorse.durable.compiler.lower.conversion import (
    as_declared,
    constant,
    from_contract,
    require_no_unset_fields,
    to_contract,
)
from littlehorse.durable.compiler.lower.expressions import built
from littlehorse.durable.compiler.lower.functions import Arguments, arguments_of, bind, call_helper, call_variable
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.steps import Operation, add_wait, compute
from littlehorse.durable.compiler.lower.value import NO_VALUE, UNKNOWN, Value, known
from littlehorse.durable.compiler.parse.changes import changed_parameters
from littlehorse.durable.definitions import TaskDefinition, WorkflowDefinition
from littlehorse.durable.values.annotations import fields_of, type_of
from littlehorse.durable.values.types import Kind
from littlehorse.durable.values.unions import has_generated_init
from littlehorse.model import wf_spec_pb2
from littlehorse.values.converter.json_values import is_pydantic_model


@hooks.expression(ast.Await)
def _await(code: Lowering, node: ast.Await) -> Value:
    if isinstance(node.value, ast.IfExp):
        first, second = (ast.copy_location(ast.Await(each), each) for each in (node.value.body, node.value.orelse))
        return code.value(ast.copy_location(ast.IfExp(node.value.test, first, second), node))
    if not isinstance(node.value, ast.Call):
        raise code.refusal("a run cannot store a coroutine: write `await` directly before the call", node)
    if code.unused is node:
        code.unused = node.value
    return _call(code, node.value, is_awaited=True)


@hooks.expression(ast.Call)
def _plain_call(code: Lowering, node: ast.Call) -> Value:
    return _call(code, node, is_awaited=False)


def _call(code: Lowering, node: ast.Call, is_awaited: bool) -> Value:
    if isinstance(node.func, ast.Attribute):
        owner = code.static(node.func.value)
        if owner is UNKNOWN or constant(code, owner).type.kind is not Kind.STATIC:
            return methods.call_method(code, node, node.func, is_awaited)
    function = code.value(node.func)
    if function.type.kind in (Kind.FUNCTION, Kind.NONE, Kind.NEVER):
        return call_variable(code, function, node, is_awaited)
    callee = function.static
    if function.type.kind is not Kind.STATIC or not callable(callee):
        raise code.refusal(f"a value of the type {function.type} cannot be called", node)
    text = (
        ast.unparse(node.func)
        if isinstance(node.func, (ast.Name, ast.Attribute))
        else getattr(callee, "__name__", "it")
    )
    if code.static(node.func) is UNKNOWN:
        node = ast.copy_location(ast.Call(known(function, node.func), node.args, node.keywords), node)
    if lower := (hooks.awaited if is_awaited else hooks.called).find(callee):
        return lower(code, node)
    is_async = isinstance(callee, (TaskDefinition, WorkflowDefinition)) or inspect.iscoroutinefunction(callee)
    if is_awaited and not is_async:
        raise code.refusal(f"a workflow cannot await {text}(): await it in a task, or remove `await`", node)
    if is_awaited:
        return call_helper(code, callee, arguments_of(code, node), node)
    if is_async or hooks.awaited.find(callee):
        raise code.refusal(f"a run cannot store the coroutine of {text}(): write `await` before the call", node)
    if (name := library.name_of(callee)) is not None:
        return library.call_function(code, name, node)
    if inspect.ismethoddescriptor(callee) and node.args:  # `str.lower`
        method = ast.copy_location(ast.Attribute(node.args[0], callee.__name__, ast.Load()), node)
        return code.value(ast.copy_location(ast.Call(method, node.args[1:], node.keywords), node))
    if isinstance(callee, type):
        return _construct(code, callee, arguments_of(code, node))
    name = code.user_code.name_of(callee, None if inspect.isfunction(callee) or _is_of_class(callee) else text)
    operation = Operation("code", name, getattr(callee, "__name__", text).strip("<>"))
    return methods.call_user_code(code, operation, callee, node.args, node)


def _is_of_class(callee: Any) -> bool:
    return (
        inspect.ismethod(callee)
        and getattr(callee.__self__, "__qualname__", None) == callee.__qualname__.rpartition(".")[0]
    )


@hooks.awaited(instances_of=TaskDefinition)
def _task(code: Lowering, node: ast.Call) -> Value:
    task: TaskDefinition[..., Any] = code.static(node.func)
    arguments = arguments_of(code, node)
    if not code.path.edges:
        return NO_VALUE
    bound, parameters = bind(code, task.signature, arguments, task.__name__), task.signature.parameters
    if not all(isinstance(value, Value) for value in bound.values()):
        raise code.refusal(f"the task {task.__name__} has a variable number of parameters: name each one", node)
    require_no_unset_fields(code, task.function, bound.values(), node)
    inputs = [
        to_contract(
            code,
            value,
            parameters[name].annotation,
            f"the parameter {name} of {task.__name__}",
            is_data=task.is_external,
        )
        for name, value in bound.items()
    ]
    if task not in code.graph.tasks:
        code.graph.tasks.append(task)
    message = wf_spec_pb2.Node(task=task.node(map(code.assignment, inputs)))
    for name in changed_parameters(task.function) & bound.keys():
        reason = f"by the task {task.__name__} in line {node.lineno}"
        for share in aliases.expand(code.path.state, bound[name].shares):
            code.path.state.outdated[share.name] = reason
    output, annotation = add_wait(code, message, task.name), task.signature.return_annotation
    if annotation is inspect.Signature.empty and code.unused is node:
        return NO_VALUE
    return from_contract(code, output, annotation, f"the result of {task.__name__}")


def _construct(code: Lowering, cls: Any, arguments: Arguments) -> Value:
    if not code.path.edges:
        return NO_VALUE
    if issubclass(cls, BaseException):
        return exceptions.construct(code, cls, *arguments)
    type = type_of(cls)
    if type.kind is Kind.DICT and not arguments.positional:  # a TypedDict
        return library.keyword_dict(code, arguments.keywords)
    if (
        issubclass(cls, Enum)
        and len(arguments.positional) == 1
        and arguments.positional[0].static in list(cls._value2member_map_)
    ):
        return constant(code, cls(arguments.positional[0].static))
    fields = _fields(code, cls, arguments)
    if fields is None:
        made = compute(
            code, Operation("code", code.user_code.name_of(cls)), arguments.positional, type, arguments.keywords
        )
        return aliases.built(code.path.state, [*arguments.positional, *arguments.keywords.values()], made.expr, type)
    types = fields_of(cls) if type.kind is Kind.RECORD else dict(zip(cls._fields, type.args, strict=True))
    values = [as_declared(code, fields[name], each, f"{cls.__name__}.{name}") for name, each in types.items()]
    if type.kind is Kind.ROW:
        expr = built("list", [value.expr for value in values])
    else:
        expr = built(
            "dict", [part for name, it in zip(types, values, strict=True) for part in (literal(name), it.expr)]
        )
    return aliases.built(code.path.state, values, expr, type)


def _fields(code: Lowering, cls: Any, arguments: Arguments) -> dict[str, Value] | None:
    """Returns the fields of a new dataclass or NamedTuple; None if its constructor does more than to assign them."""
    if issubclass(cls, tuple):
        return bind(code, inspect.signature(cls), arguments, cls.__name__)
    if is_pydantic_model(cls) or not hasattr(cls, "__dataclass_fields__") or hasattr(cls, "__pydantic_validator__"):
        return None
    signature = inspect.signature(cls)
    bind(code, signature, arguments, cls.__name__)
    has_hooks = hasattr(cls, "__post_init__") or not (aliases.is_frozen(cls) or cls.__setattr__ is object.__setattr__)
    given = signature.bind(*arguments.positional, **arguments.keywords).arguments
    fields = {name: given.get(name) or access.default_of(code, cls, name) for name in fields_of(cls)}
    known_fields = {name: value for name, value in fields.items() if value is not None}
    return known_fields if has_generated_init(cls) and not has_hooks and len(known_fields) == len(fields) else None
