"""Describes the runs that a person has started, with no more than that person may see of them (06/E-9140, E-9141)."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from itertools import islice

from littlehorse._connection.admin.people_pb2 import Case
from littlehorse._connection.admin.run_outcome_pb2 import RunOutcome
from littlehorse._connection.admin.signed_forms_pb2 import Account
from littlehorse._definitions.people import TokenSubject
from littlehorse._runs.story.outcome import outcome_of
from littlehorse._server.internal.record_pb2 import RunRecord
from littlehorse._server.search.inbox.rows import TaskReader
from littlehorse._server.search.inbox.title_values import MASK
from littlehorse._server.search.people.audiences import Holder, audience_of
from littlehorse._server.search.people.directory import Directory
from littlehorse._server.search.run_index import Index, read
from littlehorse._text.run_ids import run_name
from littlehorse.model import ASSIGNED, COMPLETED, ERROR, EXCEPTION, UNASSIGNED, WfRun, WfRunId
from littlehorse.shard.scan import FoundEntry, Position, TimeRange, merge

RUNS_MAX = 100
"""Forms are looked for in so many runs of a tree, because each record must be decoded."""
FORMS_MAX = 20
OUTCOME_CHARS_MAX = 200
"""A longer text is a document rather than an outcome."""
_ENDED = (COMPLETED, ERROR, EXCEPTION)


def case_entries(reader: TaskReader, name: str, state: str, start: Position | None) -> Iterator[FoundEntry]:
    """Yields the index entries of a person's `open` or `ended` cases, the latest first."""
    return merge(reader.views, [reader.index.prefix(Index.CASE, name, state)], TimeRange(), start, newest_first=True)


def ended_cases(reader: TaskReader, name: str, earliest_ms: int) -> Iterator[FoundEntry]:
    """Yields the index entries of a person's cases that have ended since a time, the latest first."""
    prefix = reader.index.prefix(Index.CASE, name, "ended")
    return merge(reader.views, [prefix], TimeRange(earliest_ms=earliest_ms), None, newest_first=True)


def case_at(reader: TaskReader, entry: FoundEntry, person: Account, directory: Directory) -> Case | None:
    """Returns the case of an index entry; None if it is gone, or if another account has started it under this name."""
    id = WfRunId.FromString(read(entry).id)
    row = reader.index.run_row(entry.shard, id) if entry.shard in reader.views else None
    if row is None:
        return None
    record, run = reader.run_record(entry.shard, id), row.wf_run
    starter = record.history.starter
    is_same = TokenSubject.from_account(starter).may_be(TokenSubject.from_account(person))
    if starter.name != person.name or (starter.subject and not is_same):
        return None
    case = Case(id=id, workflow=run.wf_spec_id.name, status=run.status, start_ms=run.start_time.ToMilliseconds())
    if run.status in _ENDED:
        case.end_ms, case.outcome = run.end_time.ToMilliseconds(), _outcome(run)
    else:
        forms = islice(_open_forms(reader, entry.shard, record, directory), FORMS_MAX)
        case.forms.extend(sorted(forms, key=lambda form: form.since_ms))
    return case


def _outcome(run: WfRun) -> str:
    """Returns the outcome of a run from its row, in which masks are applied. Messages of errors stay with operators."""
    if run.status != COMPLETED:
        outcome = outcome_of(run)
        if outcome.kind in (RunOutcome.CANCELLED, RunOutcome.REPLACED):
            return "cancelled"
        return outcome.original.name if run.status == EXCEPTION else ""
    result = run.thread_runs[0].output if run.thread_runs else None
    kind = None if result is None else result.WhichOneof("value")
    if kind not in ("str", "int", "double", "bool"):
        return ""
    value = getattr(result, kind)
    text = ("yes" if value else "no") if kind == "bool" else " ".join(str(value).split())
    return text if len(text) <= OUTCOME_CHARS_MAX and MASK.str not in text else ""


def _open_forms(reader: TaskReader, shard: int, root: RunRecord, directory: Directory) -> Iterator[Case.Form]:
    for record in islice(_tree(reader, shard, root), RUNS_MAX):
        tasks = (node.user_task_run for node in record.nodes if node.HasField("user_task_run"))
        for task in (task for task in tasks if task.status in (ASSIGNED, UNASSIGNED)):
            row = reader.read(shard, task.id, reader.views[shard].get(reader.run_key(task.id)) or b"")
            is_handed_over = row is not None and bool(row.task.hand_over.sender)
            restriction = reader.in_tree(shard, task.id.wf_run_id, None if row is None else row.restriction)
            holder = Holder(task.user_id, task.user_group, is_handed_over, restriction)
            absence = audience_of(holder, directory).absence if task.user_id else None
            yield Case.Form(
                name=task.user_task_def_id.name,
                user=task.user_id,
                group=task.user_group,
                deputy="" if absence is None else absence.deputy,
                since_ms=task.scheduled_time.ToMilliseconds(),
                due_ms=0 if row is None else row.task.deadline.due_ms,
            )


def _tree(reader: TaskReader, shard: int, root: RunRecord) -> Iterator[RunRecord]:
    """Yields a run and its descendants, level by level. The newest children, which are rather open, come first."""
    yield root
    parents = deque([root.wf_run.id])
    while parents:
        prefix = reader.index.prefix(Index.CHILD, run_name(parents.popleft()))
        for entry in reader.index.entries_in(shard, [prefix], TimeRange(), None, newest_first=True):
            parents.append(WfRunId.FromString(read(entry).id))
            yield reader.run_record(shard, parents[-1])
