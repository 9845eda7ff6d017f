"""Assigns, answers and cancels forms. A field that an answer omits keeps its value (06/E-5320)."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from google.protobuf.message import Message

from littlehorse._connection.admin.admin_pb2 import ChangeInboxTaskRequest, InboxTask
from littlehorse._connection.inbox_calls import complete_in_inbox, save_in_inbox, with_inbox
from littlehorse._connection.reads import PERMISSION_DENIED, UNIMPLEMENTED, Call, find, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._operations.refusal import OperationRefused
from littlehorse._text.run_ids import run_name
from littlehorse.model import (
    ASSIGNED,
    CANCELLED,
    DONE,
    UNASSIGNED,
    AssignUserTaskRunRequest,
    CancelUserTaskRunRequest,
    CompleteUserTaskRunRequest,
    PutUserTaskRunCommentRequest,
    SaveUserTaskRunProgressRequest,
    UserTaskRun,
    UserTaskRunId,
    VariableType,
    VariableValue,
)

Results = Mapping[str, VariableValue]
"""Values by the names of fields. In a form without a schema, NULL empties its field."""

_NULL = VariableValue()
_MASK = VariableValue(str="*****")
"""What the server shows in place of a masked result."""


def fetch_form(call: Call, id: UserTaskRunId) -> InboxTask:
    """Returns a user task with its form. The schema is missing if the caller may not call GetInboxTask."""
    with ignoring(PERMISSION_DENIED, UNIMPLEMENTED):
        found: InboxTask = call(RPC.GetInboxTask, id)
        return found
    task = with_inbox(call)(RPC.GetUserTaskRun, id)  # the inbox says why the task is not the caller's
    return InboxTask(task=task, form=call(RPC.GetUserTaskDef, task.user_task_def_id))


def assign(call: Call, request: AssignUserTaskRunRequest) -> None:
    """Assigns or claims a task, with the right `inbox` if necessary. A second claim is rejected (06/U-25)."""
    with_inbox(call)(RPC.AssignUserTaskRun, request)


def cancel(call: Call, id: UserTaskRunId) -> None:
    """Cancels a task without answers."""
    call(RPC.CancelUserTaskRun, CancelUserTaskRunRequest(user_task_run_id=id))


def comment(call: Call, id: UserTaskRunId, user: str, text: str) -> UserTaskRun:
    """Adds a comment to a task, and returns the task."""
    request = PutUserTaskRunCommentRequest(user_task_run_id=id, user_id=user, comment=text)
    task: UserTaskRun = with_inbox(call)(RPC.PutUserTaskRunComment, request)
    return task


def change_in_inbox(call: Call, request: ChangeInboxTaskRequest) -> Message:
    """Executes one action of a person in the inbox, and returns the server's response."""
    response: Message = call(RPC.ChangeInboxTask, request)
    return response


def as_for_signer(task: UserTaskRun, found: InboxTask) -> UserTaskRun:
    """Returns a task without another person's draft of a signed form, which GetUserTaskRun includes (06/E-5760)."""
    are_open = {task.status, found.task.status} <= {ASSIGNED, UNASSIGNED}
    is_same = found.task.scheduled_time == task.scheduled_time
    # The contract's RPC omits masked results, and they stay omitted (03/E-1287).
    return found.task if found.has_recorded_values and are_open and is_same and task.results else task


def handed_over_fields(found: InboxTask) -> list[str]:
    """Returns the fields of a signed form that have the entries of the sender of a hand-over (06/E-5761)."""
    saves = [event.saved for event in found.task.events if event.HasField("saved")]
    if not (found.has_recorded_values and found.hand_over.sender and saves):
        return []
    passed_on = saves[-1].results if saves[-1].user_id == found.hand_over.sender else {}
    return [field.name for field in found.form.fields if passed_on.get(field.name) == _NULL]


def handed_over_text(found: InboxTask, names: Collection[str]) -> str:
    """Says who has entered these fields, in a sentence without a full stop."""
    return f"{found.hand_over.sender} has entered {', '.join(names)} before handing this form over"


def merged_results(found: InboxTask, answers: Results) -> dict[str, VariableValue]:
    """Returns all results of a form: the answers, and the prefilled or saved values of the other fields.

    Raises OperationRefused if a signer would adopt another person's entries without naming them.
    """
    if omitted := [name for name in handed_over_fields(found) if name not in answers]:
        raise OperationRefused(
            f"{handed_over_text(found, omitted)}. Check each of these fields, and give it in your answers"
        )
    results = {}
    for field in found.form.fields:
        saved = found.task.results.get(field.name)
        is_hidden = found.task.status == DONE and saved == _MASK
        # The server does not check drafts (06/U-38), and ignores their values of other types.
        if saved is not None and _has_type(saved, field.type) and not is_hidden:
            results[field.name] = saved
    results.update(answers)
    return {name: value for name, value in results.items() if found.form_schema or value != _NULL}


def _has_type(value: VariableValue, declared: VariableType) -> bool:
    case = value.WhichOneof("value")
    return case is None or case.removeprefix("utc_").upper() == VariableType.Name(declared)


def is_deputy(found: InboxTask, user: str) -> bool:
    """Returns whether a user stands in for the absent user of a task, or has signed it that way (06/E-9120)."""
    return bool(user) and user == (
        found.signature.actor if found.signature.HasField("absent_account") else found.deputy
    )


def answering_user(found: InboxTask, user: str) -> str:
    """Returns the user that a task has after this user's answer. A deputy signs in the name of the absent user."""
    return found.task.user_id if found.is_signed_form and is_deputy(found, user) else user


def save_answers(call: Call, found: InboxTask, user: str, answers: Results, ignores_claim: bool = False) -> UserTaskRun:
    """Adds answers to the draft of a task, and returns the task. Saving a signed form also claims it (06/E-5760)."""
    request = SaveUserTaskRunProgressRequest(
        user_task_run_id=found.task.id,
        user_id=user,
        results=merged_results(found, answers),
        policy="IGNORE_CLAIM" if ignores_claim else "FAIL_IF_CLAIMED_BY_OTHER",
    )
    if (found.has_recorded_values and found.task.status == UNASSIGNED) or is_deputy(found, user):
        return save_in_inbox(call, request)
    saved: UserTaskRun = with_inbox(call)(RPC.SaveUserTaskRunProgress, request)
    return saved


def submit_answers(call: Call, found: InboxTask, user: str, answers: Results) -> UserTaskRun:
    """Completes a task, and returns it as it is then. An empty `user` stands for the caller.

    The server drops late answers without an error (06/U-29), so callers check the task with `has_answers`.
    """
    call = with_inbox(call)
    results = merged_results(found, answers)
    request = CompleteUserTaskRunRequest(user_task_run_id=found.task.id, user_id=user, results=results)
    has_emptied_field = any(name in found.task.results and name not in results for name in answers)
    has_other_author = any(it.saved.user_id != user for it in found.task.events if it.HasField("saved"))
    if has_emptied_field or (found.has_recorded_values and has_other_author) or is_deputy(found, user):
        # The contract's RPC knows no deputies, and would bring back an emptied field and another person's draft.
        complete_in_inbox(call, request)
    else:
        call(RPC.CompleteUserTaskRun, request)
    current: UserTaskRun | None = find(call, RPC.GetUserTaskRun, found.task.id)
    if current is None or current.scheduled_time != found.task.scheduled_time:
        # The run has gone on and deleted the task, as `continue_as_new` does.
        current = UserTaskRun()
        current.CopyFrom(found.task)
        if current.status in (UNASSIGNED, ASSIGNED):
            current.ClearField("results")
            current.MergeFrom(UserTaskRun(status=DONE, user_id=answering_user(found, user), results=results))
    return current


def has_answers(task: UserTaskRun, answers: Results, trusts_masks: bool = True) -> bool:
    """Returns whether a task was completed with these answers. With `trusts_masks`, a masked result counts as equal."""
    masks = [_MASK] if trusts_masks else []
    are_equal = all(task.results.get(name, _NULL) in (value, *masks) for name, value in answers.items())
    return task.status == DONE and are_equal


def require_accepted(before: UserTaskRun, after: UserTaskRun, user: str, answers: Results) -> None:
    """Raises OperationRefused unless a task has these answers of this user, from this or an earlier submission."""
    name = f"{run_name(after.id.wf_run_id)}/{after.id.user_task_guid}"
    if after.status == CANCELLED:
        raise OperationRefused(f"User task {name} was cancelled: the server did not accept the answers")
    # Without the name of the user, earlier masked answers could be anybody's.
    trusts_masks = bool(user) or before.status != DONE
    if user not in ("", after.user_id) or not has_answers(after, answers, trusts_masks):
        raise OperationRefused(
            f"User task {name} had already been completed by {after.user_id}: the server did not accept the answers"
        )
