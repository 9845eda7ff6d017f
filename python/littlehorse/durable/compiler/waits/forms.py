"""Lowers `ask`: a user task whose form is a dataclass."""

from __future__ import annotations

import ast
import dataclasses
import re
from typing import Any

from littlehorse.durable import primitives
from littlehorse.durable.compiler.expression import NULL, Expr, call, literal, to_assignment
from littlehorse.durable.compiler.lower import hooks
from littlehorse.durable.compiler.lower.exceptions import catching, field
from littlehorse.durable.compiler.lower.jumps import throw, throw_unless
from littlehorse.durable.compiler.lower.lowering import Lowering
from littlehorse.durable.compiler.lower.steps import add_wait
from littlehorse.durable.compiler.lower.value import NO_VALUE, Value
from littlehorse.durable.compiler.waits.calls import named_arguments
from littlehorse.durable.compiler.waits.contents import read_content
from littlehorse.durable.values.annotations import fields_of
from littlehorse.durable.values.types import INT, STR, Kind
from littlehorse.model import PutUserTaskDefRequest, UTActionTrigger, VariableType, wf_spec_pb2

_FIELD_TYPES = {Kind.STR: "STR", Kind.INT: "INT", Kind.FLOAT: "DOUBLE", Kind.BOOL: "BOOL"}
_CANCELLED = "user-task-cancelled"
_OPTIONS = {"user": "user_id", "group": "user_group", "notes": "notes"}


def _definition(code: Lowering, form: Any) -> PutUserTaskDefRequest:
    """Returns the request that registers the form of a dataclass."""
    if not (isinstance(form, type) and dataclasses.is_dataclass(form)):
        raise code.refusal("the form must be a dataclass: write its name")
    request = PutUserTaskDefRequest(
        name="-".join(re.findall(r"[A-Z]+(?![a-z])|[A-Z]?[a-z0-9]+", form.__name__)).lower()
    )
    for each in dataclasses.fields(form):
        type_ = fields_of(form)[each.name]
        has_default = each.default is not dataclasses.MISSING or each.default_factory is not dataclasses.MISSING
        if type_.kind not in _FIELD_TYPES or (type_.is_optional and not has_default):
            raise code.refusal(
                f"{form.__name__}.{each.name} cannot be a field of a form: use str, int, float or bool, and a default "
                "if it is optional"
            )
        request.fields.add(
            name=each.name,
            type=getattr(VariableType, _FIELD_TYPES[type_.kind]),
            display_name=each.metadata.get("label", each.name.replace("_", " ").capitalize()),
            description=each.metadata.get("description"),
            required=not has_default,
        )
    return request


def _add_definition(code: Lowering, request: PutUserTaskDefRequest) -> None:
    for other in code.graph.definitions:
        if isinstance(other, PutUserTaskDefRequest) and other.name == request.name:
            if other != request:
                raise code.refusal(f"two different forms are named {request.name}: rename one of the classes")
            return
    code.graph.definitions.append(request)


def _reassignment(code: Lowering, values: dict[str, Value], node: ast.Call) -> list[UTActionTrigger]:
    """Returns the action that hands the task on after a time, if there is one. Removes its arguments from `values`."""
    delay, user = values.pop("reassign_after", None), values.pop("reassign_to", None)
    if delay is None and user is None:
        return []
    if delay is None or delay.type != INT:
        raise code.refusal("reassign_after is a number of seconds: pass an int", node)
    if (user is None and "group" not in values) or (user is not None and user.type != STR):
        raise code.refusal("reassign_after needs a new owner: pass a str as reassign_to, or a group", node)
    action = UTActionTrigger(delay_seconds=code.assignment(delay.expr))
    if "group" in values:
        action.reassign.user_group.CopyFrom(code.assignment(values["group"].expr))
    if user is None:
        action.hook = UTActionTrigger.UTHook.ON_TASK_ASSIGNED
    else:
        action.reassign.user_id.CopyFrom(code.assignment(user.expr))
    return [action]


@hooks.awaited(primitives.ask)
def _ask(code: Lowering, node: ast.Call) -> Value:
    arguments = named_arguments(code, node, "form", *_OPTIONS, "reassign_after", "reassign_to", required=1)
    form = code.static(arguments.pop("form"))
    request = _definition(code, form)
    _add_definition(code, request)
    names = sorted(arguments, key=lambda name: (arguments[name].lineno, arguments[name].col_offset))
    values = dict(zip(names, code.values([arguments[name] for name in names]), strict=True))
    if not values.keys() & {"user", "group"}:
        raise code.refusal("a user task needs an owner: write user=... or group=...", node)
    reassignment = _reassignment(code, values, node)
    if wrong := [name for name, it in values.items() if it.type.kind not in (Kind.STR, Kind.NONE, Kind.NEVER)]:
        raise code.refusal(f"{wrong[0]} is a str, not {values[wrong[0]].type}: put str() around it", node)
    user, group = (values[name].expr if name in values else NULL for name in ("user", "group"))
    has_owner = call("not", call("if", call("is_none", user), call("is_none", group), literal(False)))
    throw_unless(code, has_owner, ValueError("ask() needs a user or a group"))
    if not code.path.edges:
        return NO_VALUE
    task = wf_spec_pb2.UserTaskNode(
        user_task_def_name=request.name, on_cancellation_exception_name=to_assignment(literal(_CANCELLED))
    )
    task.actions.extend(reassignment)
    for name, value in values.items():
        getattr(task, _OPTIONS[name]).CopyFrom(code.assignment(value.expr))
    answers: list[Expr] = []
    failed, error = catching(
        code, lambda: answers.append(add_wait(code, wf_spec_pb2.Node(user_task=task), request.name))
    )
    answered = code.switch(failed)
    is_other = call("not", call("eq", field(error.expr, "name"), literal(_CANCELLED)))
    throw_unless(code, is_other, primitives.UserTaskCancelled(f"The user task {request.name} was cancelled"))
    throw(code, error.expr)
    code.path = answered
    return read_content(code, answers[0], form, f"the form {request.name}")
