"""Finds what the other forms of a run say about a task: earlier signatures and refused answers (06/E-5748, E-5755).

An answer is *refused* if the validator of a Python workflow rejects it. The form then opens again as a new user task,
whose arguments name the refused answer. A *hand-over* is the assignment of a task by one user to a colleague.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from littlehorse._connection.admin.inbox_pb2 import AnswerAuthor, HandOver
from littlehorse._connection.admin.workflow_activation_pb2 import UserTaskPrefill
from littlehorse._definitions.people import Person
from littlehorse._server.internal.record_pb2 import NodeRecord, RunRecord
from littlehorse.model import ASSIGNED, DONE, LHStatus, UserTaskRun

PRECEDING_FORMS_MAX = 10
"""Maximum number of signed forms shown with a task. Only the latest are, since more would push it off the screen."""
EARLIER_TEXT_CHARS_MAX = 2000
"""Notes and comments of a preceding form are cut at this length, and longer answers, such as files, are left out."""
_EARLIER_ANSWERS_MAX = 20
_EARLIER_EVENTS_MAX = 20
_ENDED = (LHStatus.COMPLETED, LHStatus.ERROR, LHStatus.EXCEPTION)


def hand_over_of(node: NodeRecord) -> HandOver | None:
    """Returns the hand-over of a task that is still with its recipient, as `owners.rs` in the machine does."""
    task = node.user_task_run
    return node.hand_over if task.status == ASSIGNED and task.user_id == node.hand_over.recipient else None


def refused_answer(node: NodeRecord) -> AnswerAuthor | None:
    """Returns the answer because of which a form has opened again; None for a first form."""
    prefill = UserTaskPrefill.FromString(node.step.arguments)
    return prefill.refused if prefill.HasField("refused") else None


def repeated_as(nodes: Iterable[NodeRecord], node: NodeRecord) -> str:
    """Returns the guid of the task in `nodes` that has opened because the answer at `node` was refused, if any."""
    task = node.user_task_run
    for other in nodes if task.status == DONE and node.HasField("step") else ():
        if other.user_task_run.user_task_def_id.name != task.user_task_def_id.name:
            continue
        refused = refused_answer(other)
        # A rerun copies the step, and may give its tasks another generation. So the part after "g" is ignored.
        if refused is not None and refused.task_guid.partition("g")[0] == task.id.user_task_guid.partition("g")[0]:
            return other.user_task_run.id.user_task_guid
    return ""


def is_refused(run: RunRecord, node: NodeRecord) -> bool:
    """Returns whether a validator has refused the answer to a signed form, also if the run is too long to show how."""
    listed = (guid.partition("g")[0] for guid in run.history.signed_values.refused_forms)
    return node.user_task_run.id.user_task_guid.partition("g")[0] in listed or bool(repeated_as(run.nodes, node))


def is_returned(node: NodeRecord) -> bool:
    """Returns whether a member of the group may take a form from the author of a refused answer (06/E-6530)."""
    task = node.user_task_run
    if task.status != ASSIGNED or task.epoch != 1 or not task.user_group:
        return False
    author = refused_answer(node)
    return author is not None and author.user == task.user_id and not any(it.HasField("saved") for it in task.events)


def is_unchecked(run: RunRecord, node: NodeRecord) -> bool:
    """Returns whether a Python workflow has yet to read the answer to a form (06/E-5756)."""
    if node.user_task_run.status != DONE or not node.HasField("step") or run.wf_run.status in _ENDED:
        return False
    position = node.node_run.id.thread_run_number, node.node_run.id.position
    waiting = ((it.outcome.thread_run_number, it.outcome.position) for it in run.history.activations.inbox)
    return node.node_run.status != LHStatus.COMPLETED or position in waiting


def preceding_forms(run: RunRecord, node: NodeRecord) -> list[NodeRecord]:
    """Returns the related forms that were signed before this one, the oldest first. Refused answers do not count."""
    if not node.HasField("signing"):
        return []
    signed = sorted(_related_signed_forms(run, node), key=lambda other: other.signing.signature.time_ms)
    if node.signing.HasField("signature"):
        signed = [other for other in signed if other.signing.signature.time_ms <= node.signing.signature.time_ms]
    return [other for other in signed[-PRECEDING_FORMS_MAX:] if not repeated_as(run.nodes, other)]


def _related_signed_forms(run: RunRecord, node: NodeRecord) -> Iterator[NodeRecord]:
    """Yields the signed forms of a run whose answers may be shown with the form at `node`.

    Another kind of form may be confidential to its group. So it counts only if the workflow has tied the two forms
    together, by the same `distinct` name or by excluding its signer.
    """
    rules, task = node.signing.rules, node.user_task_run
    excluded = [Person.from_name(name) for name in rules.excluded]
    for other in run.nodes:
        if not other.signing.HasField("signature") or other.user_task_run.id == task.id:
            continue
        is_same_form = other.user_task_run.user_task_def_id.name == task.user_task_def_id.name
        is_same_round = other.signing.rules.distinct == rules.distinct and (bool(rules.distinct) or is_same_form)
        if is_same_round or any(map(Person.from_name(other.signing.signature.user).may_be, excluded)):
            yield other


def shortened(task: UserTaskRun) -> UserTaskRun:
    """Returns an earlier task with only its short answers and its latest comments."""
    # The size is in bytes, and a character takes up to four bytes in UTF-8.
    answers = [it for it in sorted(task.results.items()) if it[1].ByteSize() <= 4 * EARLIER_TEXT_CHARS_MAX]
    short = UserTaskRun(
        id=task.id,
        user_task_def_id=task.user_task_def_id,
        status=task.status,
        user_id=task.user_id,
        user_group=task.user_group,
        notes=task.notes[:EARLIER_TEXT_CHARS_MAX],
        results=dict(answers[:_EARLIER_ANSWERS_MAX]),
    )
    comments = [event for event in task.events if (event.WhichOneof("event") or "").startswith("comment")]
    short.events.extend(comments[-_EARLIER_EVENTS_MAX:])
    for event in short.events:
        for comment in (event.comment_added, event.comment_edited):
            if len(comment.comment) > EARLIER_TEXT_CHARS_MAX:
                comment.comment = f"{comment.comment[:EARLIER_TEXT_CHARS_MAX]}…"
    return short
