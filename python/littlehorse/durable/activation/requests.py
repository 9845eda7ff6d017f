"""Turns the calls of a workflow into the nodes that the server executes, with their arguments.

`REQUESTS` has a function for each kind of operation. `format/nodes.py` lists what a new kind needs.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable
from typing import Any, Protocol

from littlehorse._connection.admin.inbox_pb2 import AnswerAuthor
from littlehorse._connection.admin.workflow_activation_pb2 import UserTaskPrefill
from littlehorse._definitions.calls import BINDING_INPUT, PLAIN_CALLS
from littlehorse._definitions.spec_extensions import ONLY_READ, REPLY_PREFIX
from littlehorse._text.keys import id_of_key, key_text
from littlehorse._text.run_ids import run_id_of
from littlehorse._values.compiled.wire import VARINTS, tag
from littlehorse._values.converter.type_hints import json_value
from littlehorse._values.notes.format import Kind, encode_notes, with_notes
from littlehorse._values.passing.booleans import written_with_numbers
from littlehorse._values.passing.contents import NotedContent, form_name, recipient
from littlehorse._values.passing.saved_rows import SentRows, write_for_other_run
from littlehorse._values.passing.sending import send_from_workflow
from littlehorse._values.registry.hooks import SentChanges
from littlehorse._values.schemas.own_classes import sent_by_workflow
from littlehorse.durable.activation.arguments.bound_calls import inputs_by_rules
from littlehorse.durable.activation.boundaries import CONVERSION_ERRORS, converting, raise_conversion_fault
from littlehorse.durable.activation.masks import Masks
from littlehorse.durable.activation.plan import CallPlan, VersionPlan
from littlehorse.durable.activation.read_only_requests import HandlerSnapshot
from littlehorse.durable.activation.signed_values import forms
from littlehorse.durable.activation.signed_values.matters import matter_of
from littlehorse.durable.activation.signed_values.shown_values import unwatched_values
from littlehorse.durable.activation.signed_values.watcher import Watcher
from littlehorse.durable.declared_keys import declared_key
from littlehorse.durable.format.flows import OPTIONS
from littlehorse.durable.machine import operations as kinds
from littlehorse.durable.machine.operations import Call
from littlehorse.durable.machine.scope import Request, scope
from littlehorse.durable.machine.tracking import touch
from littlehorse.durable.values.assignments import argument, argument_binding, literal
from littlehorse.durable.values.assignments import call as server_call
from littlehorse.durable.values.failures import failure_of, failure_of_class
from littlehorse.durable.values.prefill import prefilled_results
from littlehorse.durable.values.user_tasks import signing_rules, user_task_node
from littlehorse.model import TaskNode, VariableAssignment, VariableValue
from littlehorse.model.wf_spec_pb2 import Node
from littlehorse.worker.calling.masked_texts import MASK

_LAST_MILLISECOND = 253_402_300_799_000
"""The end of the year 9999, which stands for any later time."""

_TASK = tag(Node, "task")
_ASSIGNMENT = tag(TaskNode, "variables")
_LITERAL = tag(VariableAssignment, "literal_value")


class RequestContext(Protocol):
    """What the requests of an activation need to know about it."""

    plan: VersionPlan
    masks: Masks
    masked_answers: list[Any]
    answer_authors: list[tuple[object, AnswerAuthor]]
    sent_changes: SentChanges | None
    opens_signed_form: bool
    before_requests: dict[str, HandlerSnapshot]
    watcher: Watcher | None


def _task(call: Call, context: RequestContext) -> Request:
    definition = call.target
    plan = context.plan.call(call.kind, definition, call.place)
    parts: list[bytes] = []
    context.sent_changes = None
    inputs = _inputs_with_rows(call, plan, context) if plan.may_send_rows else _inputs(call, plan, context.masks)
    for name, value, is_masked in inputs:
        if is_masked or name == BINDING_INPUT:
            given = argument(VariableValue.FromString(value), is_masked)
            assignment = (argument_binding(given) if name == BINDING_INPUT else given).SerializeToString()
        else:
            assignment = _LITERAL + VARINTS[len(value)] + value
        parts += _ASSIGNMENT, VARINTS[len(assignment)], assignment
    parts.append(plan.task_node(definition.options))
    node = b"".join(parts)
    return plan.node, _TASK + VARINTS[len(node)] + node


def _run(call: Call, context: RequestContext) -> Request:
    """Serves child runs, independent runs, and the next run of one that continues as new."""
    plan = context.plan.call(call.kind, call.target, call.place)
    inputs = {
        name: argument(VariableValue.FromString(value), is_masked)
        for name, value, is_masked in write_for_other_run(touch, _inputs, call, plan, context.masks)
    }
    options = dict(call.target.options)
    child_id = literal(_id_with_key(options, plan.node, context.masks)) if "key" in options else None
    return plan.node, Node(run_child_wf={"inputs": inputs, "child_id": child_id}).SerializeToString()


def _id_with_key(options: dict[str, str], node: str, masks: Masks) -> VariableValue:
    """Returns the id of a run, with a note of its key and of `join` (03/E-6308, E-7062). A masked key stays a hash."""
    id = VariableValue(str=options["key"])
    given = options.get("given_key")
    if given is None or id_of_key(given) != id.str:  # later options may have replaced the key
        given = declared_key(id.str)
    note: dict[str, Any] = {"join": True} if "join" in options else {}
    if given is not None and given != id.str and not masks.hides_argument(node, OPTIONS, given):
        note["given_key"] = given
    return with_notes(id, encode_notes(Kind.UNSET_FIELDS, note)) if note else id


def _inputs(call: Call, plan: CallPlan, masks: Masks) -> list[tuple[str, bytes, bool]]:
    """Returns the name and the serialized value of each input, and whether it is masked."""
    if plan.rules is not PLAIN_CALLS:
        return inputs_by_rules(call, plan, masks)
    values: Iterable[Any] = call.args or ()
    if call.kwargs or len(call.args or ()) != len(plan.arguments) or not plan.is_positional:
        values = _bound_arguments(call, plan)
    inputs = []
    for parameter, value in zip(plan.arguments, values):  # noqa: B905  # the lengths were compared
        is_masked = masks.is_active and masks.hides_argument(plan.node, parameter.name, value)
        try:
            written = parameter.write(value)
        except Exception as error:
            raise_conversion_fault(error, f"{parameter.description} cannot be stored", is_masked)
        if is_masked:
            written, is_masked = masks.masked_argument(plan.node, parameter.name, written)
        inputs.append((parameter.input_name, written, is_masked))
    return inputs


def _inputs_with_rows(call: Call, plan: CallPlan, context: RequestContext) -> list[tuple[str, bytes, bool]]:
    """Returns the `_inputs` of a task, and records the unsaved changes of the database rows among its arguments."""
    rows = SentRows()
    inputs = rows.write(_inputs, call, plan, context.masks)
    context.sent_changes = rows.changes() or None
    return inputs


def _bound_arguments(call: Call, plan: CallPlan) -> Iterable[Any]:
    """Returns a value for each parameter. Raises TypeError as the function itself would."""
    try:
        bound = plan.signature.bind(*call.args or (), **call.kwargs or {})
    except TypeError as error:
        raise TypeError(f"{call.target.__name__}() {error}") from None
    bound.apply_defaults()
    return bound.arguments.values()


def _node_of(call: Call, context: RequestContext) -> str:
    return context.plan.node_of(call.kind, call.target, call.place)


def _given(call: Call) -> tuple[Any, ...]:
    return call.args or ()


def _timer(call: Call, context: RequestContext) -> Request:
    due_ms = math.ceil(min(_given(call)[0] * 1000, _LAST_MILLISECOND))
    node = Node(sleep={"timestamp": literal(VariableValue(int=max(due_ms, 0)))})
    return _node_of(call, context), node.SerializeToString()


def _receive(call: Call, context: RequestContext) -> Request:
    name = _node_of(call, context)
    key = _given(call)[0]
    if key is None:
        return name, Node(external_event={}).SerializeToString()
    assignment = argument(VariableValue(str=str.__str__(key_text(key))), context.masks.hides_argument(name, "key", key))
    return name, Node(external_event={"correlation_key": assignment}).SerializeToString()


def _handle(call: Call, context: RequestContext) -> Request:
    return _node_of(call, context), Node(external_event={}).SerializeToString()


def _emit(call: Call, context: RequestContext) -> Request:
    name = _node_of(call, context)
    (content,) = _given(call)
    is_masked = context.masks.hides_argument(name, "content", content)
    with converting(f"the event {call.target} cannot be stored", is_masked):
        value = send_from_workflow(content)
    given = _content(value, is_masked, name, context.masks)
    return name, Node(throw_event={"content": given}).SerializeToString()


def _content(value: VariableValue, is_masked: bool, node: str, masks: Masks) -> VariableAssignment:
    """Returns the content of an event, with a mask on only its secret fields if that is possible."""
    if is_masked:
        written, is_masked = masks.masked_argument(node, "content", value.SerializeToString())
        value = VariableValue.FromString(written)
    return argument(value, is_masked)


def _send(call: Call, context: RequestContext) -> Request:
    name = _node_of(call, context)
    content, run_id, run_key, key = _given(call)
    is_masked = context.masks.hides_argument(name, "content", content)
    with converting(f"the event {call.target} cannot be stored", is_masked):
        written = written_with_numbers(send_from_workflow, content)
        value = sent_by_workflow(written, content, scope.has_earlier_rules)
    id, text = recipient(run_id, run_key, key)
    address = VariableValue(str=text, wf_run_id=None if id is None else run_id_of(id))
    given = _content(value, is_masked, name, context.masks)
    return name, _addressed("to" if run_id is None else "to-id", address, given)


def _reply(call: Call, context: RequestContext) -> Request:
    name = _node_of(call, context)
    request_id, *outcome = _given(call)
    address = VariableValue(str=REPLY_PREFIX + id_of_key(request_id))
    is_masked = outcome[:1] == ["result"] and context.masks.hides_reply(call.target, outcome[1])
    before = context.before_requests.pop(request_id, None)
    marks = {ONLY_READ: True} if before is not None and before.is_unchanged() else {}
    return name, _addressed("to", address, argument(_reply_content(context.masks, marks, *outcome), is_masked))


def _addressed(function: str, address: VariableValue, content: VariableAssignment) -> bytes:
    return Node(throw_event={"content": server_call(function, literal(address), content)}).SerializeToString()


def _reply_content(masks: Masks, marks: dict[str, bool], kind: str = "", value: Any = None) -> VariableValue:
    """Returns the content of a reply: a result, an exception, or nothing.

    A result that cannot be converted is replaced by a TypeError for the caller.
    """
    if not kind:
        return json_value({})
    if kind == "failure" and masks.hides_error(value):
        return json_value({kind: failure_of_class(type(value), MASK), **marks})
    try:
        return send_from_workflow({kind: failure_of(value) if kind == "failure" else value, **marks})
    except CONVERSION_ERRORS as error:
        return _reply_content(masks, marks, "failure", TypeError(f"The reply cannot be sent: {error}"))


def _ask(call: Call, context: RequestContext) -> Request:
    name = context.plan.node_of(call.kind, form_name(call.target), call.place)
    user, group, notes, reassign_after, reassign_to, answers, *rules = _given(call)
    if any(answers is masked for masked in context.masked_answers):  # another user may get the new task
        prefill = UserTaskPrefill(is_masked=True)
    else:
        data = answers.data if type(answers) is NotedContent else answers
        prefill = UserTaskPrefill(results=prefilled_results(call.target, data))
        prefill.is_masked = bool(prefill.results) and context.masks.hides_argument(name, "prefill", answers)
    for given, author in context.answer_authors:
        if given is answers:  # only `ask` itself has this object, and passes it when a validator has refused it
            prefill.refused.CopyFrom(author)
    form = forms.running_form(context.watcher) if rules and context.watcher is not None else None
    notes = notes if form is None else forms.repeated_notes(form, notes)
    options = {"user": user, "group": group, "notes": notes, "reassign_to": reassign_to}
    texts = {
        option: argument(_text(text, option), context.masks.hides_argument(name, option, text))
        for option, text in options.items()
        if text is not None
    }
    if rules:
        context.opens_signed_form = True
        prefill.signing.CopyFrom(signing_rules(*rules))
        if form is not None and context.watcher is not None:
            forms.open_form(context.watcher, form, name, str(group or user), prefill)
            public_notes = "" if notes is None or context.masks.hides_argument(name, "notes", notes) else str(notes)
            assignees = list(filter(None, (user, group)))
            prefill.matter.update(matter_of(context.watcher, form, prefill.shows, public_notes, assignees))
        elif name in context.plan.shows:
            prefill.shows.extend(unwatched_values(name, context.plan))
        # A server that would ignore the rules or the values lacks this function, and fails the step (06/E-4706).
        function = "watched" if prefill.watch_id else "shows" if prefill.shows else "ask_signed"
        texts["notes"] = server_call(function, texts.get("notes", literal(VariableValue())))
    return name, user_task_node(texts, reassign_after).SerializeToString() + prefill.SerializeToString()


def _text(value: Any, what: str) -> VariableValue:
    if not isinstance(value, str):
        raise TypeError(f"{what} is a str, not {type(value).__name__}: put str() around it")
    return VariableValue(str=str.__str__(value))


REQUESTS: dict[str, Callable[[Call, RequestContext], Request]] = {
    kinds.TASK: _task,
    kinds.CHILD: _run,
    kinds.START: _run,
    kinds.RENEW: _run,
    kinds.SLEEP: _timer,
    kinds.DEADLINE: _timer,
    kinds.RECEIVE: _receive,
    kinds.HANDLE: _handle,
    kinds.EMIT: _emit,
    kinds.SEND: _send,
    kinds.REPLY: _reply,
    kinds.ASK: _ask,
}
"""Each function raises what its call raises for wrong arguments, and Fault for a value that cannot be stored."""

OWN_FUNCTIONS = {kinds.RECEIVE: "receive", kinds.SEND: "send_event", kinds.ASK: "ask"}
"""The functions of this package whose wrong arguments only a request finds."""
