"""Reads the signatures of forms, and finds the changes that concern each of them (06/E-5771).

A signed form is a user task with rules about who may answer it, and its signature records who has answered. Once such a
form has opened, an operator can change the values of the run only by force, which leaves a `ForcedChange`.
A change by the workflow or by an event leaves one with the `watch_id` of the form (06/E-8120). For a form without that
id, the values are compared instead. A deployed version on which a later run or generation begins leaves a change
without an operator (06/E-6514).
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from littlehorse._connection.admin.admin_pb2 import InboxTask, WfRunHistory
from littlehorse._connection.admin.signed_forms_pb2 import ForcedChange, FormSignature
from littlehorse._connection.reads import ABSENT_CODES, Call, find, ignoring
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.story.run_data import without_rescue
from littlehorse._text.run_ids import run_name
from littlehorse._values.readers.variables import value_text
from littlehorse.model import DONE, UserTaskRun, UserTaskRunId, VariableValue, WfRunId

SHOWN_FORMS_MAX = 20
"""The description of a run reads only this many of its latest answered forms, because each costs a call."""
_VALUE_LENGTH_MAX = 200
"""Longer values are cut in sentences."""
VARIABLE_KINDS = (ForcedChange.CORRECTION, ForcedChange.RERUN)
"""The kinds of changes whose name is that of a variable."""
DECISION = re.compile(r"(is_)?(approved?|accept(ed)?|agreed?|granted|ok|signed)")
"""The names of a field whose False can only mean no (06/E-8119)."""


@dataclass(frozen=True, slots=True)
class Difference:
    """A value that is no longer what a form showed, although no operator has set it. The time of that is unknown."""

    name: str
    shown: VariableValue
    present: VariableValue


@dataclass(frozen=True, slots=True)
class Signature:
    """An answered signed form, with the history of its run and the changes in its tree, oldest first."""

    form: InboxTask
    history: WfRunHistory
    changes: list[ForcedChange]
    is_refused: bool = False
    """Whether a validator has refused the answer."""

    def precedes(self, change: ForcedChange) -> bool:
        """Returns whether the signer cannot have known of a change."""
        return precedes(self.form.signature, change)

    def differences(self) -> list[Difference]:
        """Returns the changed values of the form, except those that have the value of their latest change."""
        shown = {title.name: title.value for title in self.form.title_values}
        opened_ms = self.form.task.scheduled_time.ToMilliseconds()
        later = (change for change in self.changes if change.time_ms >= opened_ms)
        forced = {change.name: change.value for change in later if change.kind in VARIABLE_KINDS}
        unexplained = (it for it in self.form.changed_values if not _is_same(forced.get(it.name), it.value))
        return [Difference(it.name, shown.get(it.name, VariableValue()), it.value) for it in unexplained]

    def is_changed(self) -> bool:
        """Returns whether a value or the version of a workflow has changed after the signature, or may have."""
        return any(self.precedes(it) and not it.is_uncovered for it in self.changes) or bool(self.differences())


@dataclass(frozen=True, slots=True)
class RunSignatures:
    """What the description of a run shows. `has_more` is set if the run has more answered forms than were read."""

    signatures: list[Signature]
    changes: list[ForcedChange]
    has_more: bool

    def warning(self) -> str:
        """Returns the sentence that introduces the changes, without a full stop; empty if there are none."""
        if any(it.precedes(change) and _is_forced(change) for it in self.signatures for change in it.changes):
            return "Values were changed after a signature"
        if self.difference_texts() or any(_is_forced(change) and not change.is_early for change in self.changes):
            return "Values were changed after a signed form had opened"
        if any(change.is_deployment for change in self.changes):
            return "Newly deployed code has run after a signature"
        if any(change.is_uncovered for change in self.changes):
            return "Values that no signed form shows were changed"
        return "Values were changed before a signed form opened" if self.changes else ""

    def difference_texts(self) -> list[str]:
        """Describes each difference of any signature once, in a sentence without a full stop."""
        found = (difference for signature in self.signatures for difference in signature.differences())
        return list(dict.fromkeys(map(_difference_text, found)))


def precedes(signature: FormSignature, change: ForcedChange) -> bool:
    """Returns whether a signer cannot have known of a change."""
    return signature.time_ms <= change.time_ms or bool(change.watch_id)


def _is_forced(change: ForcedChange) -> bool:
    """Returns whether something has changed that a signature may cover."""
    return not change.is_uncovered and not change.is_deployment


def answer_time_ms(task: UserTaskRun) -> int:
    """Returns when a form was answered, which is the time of its signature."""
    answers = (event.time for event in task.events if event.HasField("completed"))
    return next(answers, task.scheduled_time).ToMilliseconds()


def read_signatures(call: Call, ids: Iterable[UserTaskRunId]) -> Iterator[Signature]:
    """Yields the signatures of these forms. Skips the forms that have none, and those that were deleted meanwhile."""
    histories: dict[str, WfRunHistory] = {}

    def history_of(id: WfRunId) -> WfRunHistory:
        name = run_name(id)
        if name not in histories:
            histories[name] = find(call, RPC.GetWfRunHistory, without_rescue(id)) or WfRunHistory()
        return histories[name]

    for id in ids:
        form: InboxTask | None = find(call, RPC.GetInboxTask, id)
        if form is None or not form.HasField("signature"):
            continue
        opened_ms = form.task.scheduled_time.ToMilliseconds()
        changes = list(form.forced_changes)
        # Earlier releases accepted corrections without force. Such corrections are only in the histories of the runs.
        forced = {(change.time_ms, change.name) for change in changes if not change.watch_id}
        for run in _with_ancestors(id.wf_run_id):
            corrections = _corrections(run, history_of(run), opened_ms)
            changes += (change for change in corrections if (change.time_ms, change.name) not in forced)
        yield Signature(form, history_of(id.wf_run_id), without_repetitions(changes), bool(form.repeated_as))


def read_run_signatures(call: Call, tasks: Iterable[UserTaskRun], history: WfRunHistory) -> RunSignatures:
    """Returns the latest signatures among the user tasks of a run; none if the caller may not read them."""
    answered = sorted((task for task in tasks if task.status == DONE), key=answer_time_ms)
    signatures: list[Signature] = []
    with ignoring(*ABSENT_CODES):
        signatures += read_signatures(call, (task.id for task in answered[-SHOWN_FORMS_MAX:]))
    changes = [*history.forced_changes, *(change for signature in signatures for change in signature.changes)]
    has_more = bool(signatures) and len(answered) > SHOWN_FORMS_MAX
    # Several signatures may cover one value.
    distinct = {(change.time_ms, change_text(change)): change for change in without_repetitions(changes)}
    return RunSignatures(signatures, list(distinct.values()), has_more)


def signer_text(signature: FormSignature) -> str:
    """Names the signer, and the caller that has acted for the signer."""
    return f"{signature.actor} on behalf of {signature.user}" if signature.actor else signature.user


def change_text(change: ForcedChange) -> str:
    """Describes a change in a sentence, without its time and without a full stop."""
    if change.is_deployment:
        return _deployment_text(change)
    if change.cause == ForcedChange.REPETITION:
        return f"{change.principal} repeated {change.name} in the rerun {run_name(change.wf_run_id)}"
    if change.cause == ForcedChange.CONTINUATION:
        return f"{change.principal} let the run continue with the changed {change.name}"
    author = author_text(change)
    if not change.HasField("value"):  # the caller may not see it, or its run was deleted
        verb = "supplied the result of" if change.kind == ForcedChange.SUPPLIED_RESULT else "changed"
        return f"{author} {verb} {change.name}"
    if change.kind == ForcedChange.MIGRATION:
        return f"{change.principal} moved {change.name} from version {change.before.str} to {change.value.str}"
    value = _short(change.value)
    if change.kind == ForcedChange.SUPPLIED_RESULT:
        return f"{change.principal} supplied {value} as the result of {change.name}"
    text = f"{author} changed {change.name} from {_short(change.before)} to {value}"
    return f"{text} in the rerun {run_name(change.wf_run_id)}" if change.kind == ForcedChange.RERUN else text


def author_text(change: ForcedChange) -> str:
    """Names the operator, the event or the code that has made a change."""
    if change.cause == ForcedChange.STATEMENT:
        return "the workflow"
    return change.source if change.cause == ForcedChange.EVENT else change.principal


def _deployment_text(change: ForcedChange) -> str:
    run = run_name(change.wf_run_id)
    if not change.HasField("value"):  # an erasure has removed the versions
        return f"{run} got another version of {change.name}"
    if change.HasField("before"):
        return f"{run} continued as new from version {change.before.str} of {change.name} to {change.value.str}"
    return f"version {change.value.str} of {change.name} was deployed, and {run} later started on it"


def kind_name(change: ForcedChange) -> str:
    """Returns the kind of a change in JSON."""
    if change.is_deployment:
        return "deployment"
    if change.cause:
        return ForcedChange.Cause.Name(change.cause).lower()
    return "uncovered_correction" if change.is_uncovered else ForcedChange.Kind.Name(change.kind).lower()


def circumstance(change: ForcedChange) -> str:
    """Returns the words that follow the description of a change on a form."""
    if change.is_early:
        return "before the signing began"
    if change.watch_id:
        return "so this form no longer covers it"
    if change.is_uncovered:
        return "which no signed form shows"
    return "so other code follows the signatures" if change.kind == ForcedChange.MIGRATION else "by force"


def _difference_text(difference: Difference) -> str:
    shown, present = _short(difference.shown), _short(difference.present)
    if shown == present:  # the value is masked, or it has changed in a part that is left out
        return f"{difference.name} is no longer what it was when a signed form opened"
    return f"{difference.name} is now {present}, but a signed form showed {shown}"


def _is_same(forced: VariableValue | None, present: VariableValue) -> bool:
    """Compares two values without their type notes, which a worker adds to a value that an operator has set."""
    return forced is not None and value_text(forced) == value_text(present)


def _short(value: VariableValue) -> str:
    text = value_text(value) if value.WhichOneof("value") else "nothing"
    return text if len(text) <= _VALUE_LENGTH_MAX else f"{text[:_VALUE_LENGTH_MAX]}…"


def _with_ancestors(id: WfRunId) -> Iterator[WfRunId]:
    yield id
    while id.HasField("parent_wf_run_id"):
        id = id.parent_wf_run_id
        yield id


def _corrections(id: WfRunId, history: WfRunHistory, opened_ms: int) -> Iterator[ForcedChange]:
    for correction in history.corrections:
        yield ForcedChange(
            kind=ForcedChange.CORRECTION,
            time_ms=correction.time.ToMilliseconds(),
            principal=correction.principal,
            wf_run_id=id,
            name=correction.name,
            before=correction.before,
            value=correction.value,
            is_early=correction.time.ToMilliseconds() < opened_ms,
        )


def without_repetitions(changes: Iterable[ForcedChange]) -> list[ForcedChange]:
    """Orders changes by time. Of several reports of one change, it keeps the first."""
    found: dict[tuple[object, ...], ForcedChange] = {}
    for change in changes:
        # One activation may change a value several times, and reports each change for each form.
        watched = (change.watch_id, change.value.SerializeToString()) if change.watch_id else ()
        found.setdefault((change.time_ms, change.name, run_name(change.wf_run_id), change.cause, *watched), change)
    return sorted(found.values(), key=lambda change: change.time_ms)
