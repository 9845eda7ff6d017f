"""Saves or completes a user task with exactly the answer that its author has seen (06/E-7900).

The page gets the saved answer as a `Basis`, and sends it back with the changes. The answer is made from these two
alone, so neither a repeated request nor a colleague's entries can move a change to another item of a list.
"""

from __future__ import annotations

import base64
import hashlib
import json
from collections.abc import Mapping
from dataclasses import replace
from typing import Any, TypedDict

import grpc
from google.protobuf.message import DecodeError

from littlehorse._connection.admin.admin_pb2 import ChangeInboxTaskRequest, InboxTask
from littlehorse._connection.rpc import AnyRpc
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations.forms import change_in_inbox
from littlehorse._web.dashboard.forms.agent_forms import UNCHANGED, shown_task
from littlehorse._web.dashboard.forms.files import check_file_sizes
from littlehorse._web.dashboard.forms.reading import FormInput, Reading
from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import ASSIGNED, CANCELLED, DONE, UNASSIGNED, VariableValue

_COPIED_BYTES_MAX = 32 * 1024
"""A larger value, such as a file, is only named by its digest, because the browser stores the basis with each draft."""
_DIGEST_PREFIX = "#"

_CHANGED = "The saved answer has changed since you began. Nothing was sent: compare the two, and choose one."


class Basis(TypedDict):
    """The saved answer of a task. `values` has each field in base64, or its digest."""

    digest: str
    values: dict[str, str]


def basis_of(results: Mapping[str, VariableValue]) -> Basis:
    """Returns what the page must send back with the changes that a user makes to these results."""
    values = {name: _text_of(value) for name, value in results.items()}
    return Basis(digest=hashlib.sha256(json.dumps(values, sort_keys=True).encode()).hexdigest(), values=values)


def _text_of(value: VariableValue) -> str:
    data = value.SerializeToString(deterministic=True)
    if len(data) > _COPIED_BYTES_MAX:
        return _DIGEST_PREFIX + hashlib.sha256(data).hexdigest()
    return base64.b64encode(data).decode()


def answer(client: ServerClient, rpc: AnyRpc, request: Any, given: FormInput) -> Any:
    """Saves or completes a user task. Both claim it. Raises RequestError if that would replace an unseen answer."""
    found: InboxTask = client.call_admin(RPC.GetInboxTask, request.user_task_run_id)
    if given.since not in (0, found.task.scheduled_time.ToMilliseconds()):  # 06/E-1801
        raise RequestError(
            404, "NOT_FOUND", "This task was deleted, and its run started again. Your input was not accepted."
        )
    is_complete = rpc == "CompleteUserTaskRun"
    is_open = found.task.status in (ASSIGNED, UNASSIGNED)
    seen, given = _as_seen(found, given, is_open)
    _, form, saved = shown_task(seen)
    reading = Reading(form, given, saved, is_complete and is_open)
    check_file_sizes(form.fields, reading.contents, given.texts)
    answers = {name: value for name, value in reading.values.items() if value is not UNCHANGED}
    results = {name: it for name, it in answers.items() if it.WhichOneof("value") or found.form_schema}
    if is_open and given.basis is not None:
        current = basis_of(found.task.results)["digest"]
        if current not in (given.replaces, basis_of(results)["digest"]):
            _require_available(found, request.user_id)
            raise RequestError(409, "changed", _CHANGED)
    change = ChangeInboxTaskRequest(
        id=request.user_task_run_id,
        action=ChangeInboxTaskRequest.COMPLETE if is_complete else ChangeInboxTaskRequest.SAVE,
        user_id=request.user_id,
        results=results,
    )
    try:
        with reading.refusals():
            reply = change_in_inbox(client.call_admin, change)
    except grpc.RpcError as error:
        if error.code() is grpc.StatusCode.FAILED_PRECONDITION:
            _require_available(client.call_admin(RPC.GetInboxTask, change.id), request.user_id)
        raise
    # The response is that of the RPC in the contract.
    return reply if is_complete else client.call_admin(RPC.GetInboxTask, change.id).task


def _as_seen(found: InboxTask, given: FormInput, is_open: bool) -> tuple[InboxTask, FormInput]:
    """Returns the task with the results that the page has shown, and the changes that apply to them."""
    seen = InboxTask()
    seen.CopyFrom(found)
    results = seen.task.results
    unknown = set() if is_open or given.basis is not None else set(results)
    if given.basis is not None:
        for name in results.keys() - given.basis.keys():
            del results[name]
        for name, text in given.basis.items():
            if not text.startswith(_DIGEST_PREFIX):
                results[name].CopyFrom(_value_of(text))
            elif name not in given.texts and (name not in results or _text_of(results[name]) != text):
                unknown.add(name)
    if unknown and is_open:
        message = (
            f"A file or a long value in “{min(unknown)[:100]}” has been replaced since you began. Nothing was sent"
        )
        raise RequestError(409, "changed", f"{message}: use the saved answer, and make your changes again.")
    # A repeated answer finds its own changes in the results of the closed task.
    texts = {path: it for path, it in given.texts.items() if path in unknown or path.partition("/")[0] not in unknown}
    return seen, replace(given, texts=texts)


def _value_of(text: str) -> VariableValue:
    try:
        return VariableValue.FromString(base64.b64decode(text, validate=True))
    except (ValueError, DecodeError) as error:
        raise RequestError(400, "bad request", "This is not a form: its basis is damaged. Reload the page.") from error


def _require_available(found: InboxTask, user: str) -> None:
    """Raises RequestError, in the words of the inbox, if a task has ended or another user has it."""
    task = found.task
    if task.status == CANCELLED:
        state = "was cancelled"
    elif task.status == DONE:
        state = f"was already done by {task.user_id or 'another user'}"
    elif task.status == ASSIGNED and user not in ("", task.user_id, found.deputy):
        state = f"was taken by {task.user_id}"
    else:
        return
    raise RequestError(409, "FAILED_PRECONDITION", f"This task {state}. Your input was not accepted.")
