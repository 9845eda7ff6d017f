"""Keeps the draft of a signed form from everybody but its author (06/E-5760, E-5761).

A user task stores one set of results, which begins as the workflow's *prefill* and which each draft replaces. A signer
could not tell the two apart, and would sign another person's entries as if the workflow had supplied them.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from littlehorse._connection.admin.admin_pb2 import CallerProfile, InboxTask
from littlehorse._connection.admin.workflow_activation_pb2 import UserTaskPrefill
from littlehorse._runs.form_json import fingerprint, reported_field
from littlehorse._server.internal.record_pb2 import NodeRecord, RunRecord
from littlehorse._server.search.inbox.title_values import MASK
from littlehorse._text.json_numbers import write_json
from littlehorse._values.converter.json_schema import Schema
from littlehorse._values.notes.messages import data_of_message
from littlehorse._values.readers.schema_values import answer_content
from littlehorse.model import ASSIGNED, CANCELLED, UNASSIGNED, UserTaskEvent, UserTaskRun, UserTaskRunId, VariableValue

NodeFinder = Callable[[UserTaskRunId], NodeRecord | None]
"""Finds the node of a task that is no longer in the record of its run."""


class SignedDraft(NamedTuple):
    """Who has written the results of an open signed form, and what the workflow had supplied."""

    author: str
    """Empty if the author is unknown."""
    prefill: Mapping[str, VariableValue]


def signed_draft(run: RunRecord, node: NodeRecord, find_spilled: NodeFinder) -> SignedDraft | None:
    """Returns None unless the task is an open signed form whose results differ from the workflow's prefill."""
    task = node.user_task_run
    if not node.signing.HasField("shown") or task.status not in (ASSIGNED, UNASSIGNED):
        return None
    prefill = first_prefill(run, node, find_spilled)
    return None if task.results == prefill else SignedDraft(_author(run, node), prefill)


def hide_foreign_draft(row: InboxTask, draft: SignedDraft, profile: CallerProfile) -> None:
    """Replaces a draft by the prefill, unless the caller reads the form as the author of that draft.

    The recipient of a hand-over gets the sender's entries in the fields without a prefill. The log then has the names
    of these fields, so that each interface can point them out. It always says that somebody has saved a draft, because
    a client must then avoid CompleteUserTaskRun, which would add that draft to the answers.
    """
    task = row.task
    # Only the assignee can answer an assigned form, so a caller that acts for others reads it for the assignee.
    reader = task.user_id if profile.may_act_for_others or not profile.user_id else profile.user_id
    if row.deputy and profile.user_id in ("", row.deputy):
        reader = row.deputy
    if draft.author and draft.author == reader:
        return
    saves = _saves(task)
    is_handed_over = bool(saves) and (row.hand_over.sender, row.hand_over.recipient) == (draft.author, reader)
    entries = {name: value for name, value in task.results.items() if name not in draft.prefill}
    passed_on = entries if is_handed_over and draft.author else {}
    shown = UserTaskRun(results={**draft.prefill, **passed_on})
    task.ClearField("results")
    task.MergeFrom(shown)
    for save in saves:
        save.ClearField("results")
    for name in passed_on:
        saves[-1].results[name].SetInParent()
    if not saves:  # the form has opened with a refused answer, or with the draft of a cancelled form
        task.events.insert(0, UserTaskEvent(time=task.scheduled_time, saved={"user_id": draft.author}))


def reported_result(name: str, value: VariableValue, form: Schema) -> object:
    """Returns the JSON of one result of a form, in which a file appears as its size and its hash."""
    content = answer_content(data_of_message(value), form.get("properties", {}).get(name, {}), form)
    return reported_field(name, content, form, fingerprint)


def replaced_prefill(
    prefill: Mapping[str, VariableValue], answer: Mapping[str, VariableValue], form: Schema, *, is_masked: bool
) -> str:
    """Returns the prefilled fields that an answer has replaced, as a JSON object (06/E-5777).

    A file appears as its size and its hash, because a response has no room for both files.
    """
    replaced: dict[str, object] = {}
    for name, value in sorted(prefill.items()):
        given = answer.get(name, VariableValue())
        # The same content may come back in another encoding.
        if given != value and reported_result(name, given, form) != (shown := reported_result(name, value, form)):
            replaced[name] = MASK.str if is_masked else shown
    return write_json(replaced)


def first_prefill(run: RunRecord, node: NodeRecord, find_spilled: NodeFinder) -> Mapping[str, VariableValue]:
    """Returns the workflow's prefill. A repeated form begins with the refused answer, so only the first form has it."""
    prefill = UserTaskPrefill.FromString(node.step.arguments)
    visited: set[str] = set()
    while prefill.HasField("refused"):
        # A rerun copies the step, and may give its tasks another generation. So the part after "g" is ignored.
        guid = prefill.refused.task_guid.partition("g")[0]
        same = (it for it in run.nodes if it.user_task_run.id.user_task_guid.partition("g")[0] == guid)
        id = UserTaskRunId(wf_run_id=run.wf_run.id, user_task_guid=prefill.refused.task_guid)
        earlier = next(same, None) or find_spilled(id)
        if earlier is None or guid in visited:
            return {}
        visited.add(guid)
        prefill = UserTaskPrefill.FromString(earlier.step.arguments)
    return prefill.results


def _author(run: RunRecord, node: NodeRecord) -> str:
    task = node.user_task_run
    if saves := _saves(task):
        return saves[-1].user_id
    prefill = UserTaskPrefill.FromString(node.step.arguments)
    if task.results == prefill.results:
        return prefill.refused.user
    # A rescue copies the draft of a cancelled form, without its log (03/E-1575).
    cancelled = (it.user_task_run for it in run.nodes if it.user_task_run.status == CANCELLED)
    authors = {saves[-1].user_id for it in cancelled if it.results == task.results and (saves := _saves(it))}
    return authors.pop() if len(authors) == 1 else ""


def _saves(task: UserTaskRun) -> list[UserTaskEvent.UTESaved]:
    return [event.saved for event in task.events if event.HasField("saved")]
