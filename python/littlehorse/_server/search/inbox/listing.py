"""Finds the tasks of an inbox, and orders them by urgency.

Deadlines have no index, so the record of every open task in the inbox is read. Decoding it costs far more than reading
it, so its summary is cached until the record changes.
"""

from __future__ import annotations

import json
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from google.protobuf.json_format import MessageToDict

from littlehorse._connection.admin.admin_pb2 import InboxTask
from littlehorse._connection.admin.signed_forms_pb2 import Account
from littlehorse._definitions.signers import Restriction
from littlehorse._server.cluster.transfer.remote_views import get_many
from littlehorse._server.search.inbox.rows import TaskReader, TaskRow
from littlehorse._server.search.run_index import Index, read
from littlehorse._text.folding import folded
from littlehorse.model import UserTaskDefId, UserTaskRunId, VariableValue
from littlehorse.shard.scan import TIME_MS_MAX, FoundEntry, Position, TimeRange

TEXT_CHARS_MAX = 1000
"""How much of the notes and of each title value is listed and searched: they can have megabytes."""
SUMMARIES_MAX = 50_000
"""Size of a generation of the cache; a typical summary has 600 bytes."""
GENERATION_SECONDS = 600.0
"""A summary that no search has used for two generations is dropped."""


class Assignment(NamedTuple):
    """The present assignment of a task."""

    user: str
    epoch: int
    """That of the task. A claim keeps the epoch of the offer, because it is no news to the user who takes the task."""
    since_ms: int
    status: int


class Summary(NamedTuple):
    """What ordering, counting and text search need of a task. The texts are case-folded."""

    due_ms: int
    group: str
    form: tuple[str, int]
    text: str
    title_text: str
    restriction: Restriction | None
    sender: str
    """The user who has handed the task to its present user, if any."""
    is_signed: bool
    """Whether the title values are those that the form has recorded for its signature."""
    assignment: Assignment
    barred_successor: str

    def is_offered_to(self, user: str, caller: Account, deputy_of: Callable[[str], str]) -> bool:
        """Returns whether the list of this user has the task. A list without a user has all tasks (06/E-4704)."""
        if not user or self.restriction is None:
            return True
        absent_user = self.assignment.user if deputy_of(self.assignment.user) == user else ""
        return not self.restriction.refusal(user, caller=caller, absent_user=absent_user)


class SummaryCache:
    """Summaries by the key of a task, each with the hash of the record that it was made of."""

    def __init__(self) -> None:
        self._new: dict[bytes, tuple[int, Summary]] = {}
        self._old: dict[bytes, tuple[int, Summary]] = {}
        self._begun = time.monotonic()
        self._lock = threading.Lock()

    def get(self, key: bytes, record_hash: int) -> Summary | None:
        """Returns the summary of a task, unless its record has changed."""
        found = self._new.get(key) or self._old.get(key)
        if found is None or found[0] != record_hash:
            return None
        if key not in self._new:
            self.put(key, *found)
        return found[1]

    def put(self, key: bytes, record_hash: int, summary: Summary) -> None:
        """Stores a summary."""
        with self._lock:
            if len(self._new) >= SUMMARIES_MAX or time.monotonic() > self._begun + GENERATION_SECONDS:
                self._old, self._new, self._begun = self._new, {}, time.monotonic()
            self._new[key] = record_hash, summary


def entries(
    reader: TaskReader, status: int, word: str, names: Iterable[str], among: Sequence[Position] | None = None
) -> list[FoundEntry]:
    """Returns the index entries of the tasks with this status and any of these users or groups, the oldest first.

    With `among`, it only looks up these positions.
    """
    prefixes = [reader.index.prefix(Index.USER_TASK_RUN, word, name, str(status)) for name in names]
    if among is None:
        return list(reader.index.entries(prefixes, TimeRange()))
    found = {
        position: FoundEntry(shard, position, value)
        for shard, view in reader.views.items()
        for prefix in prefixes
        for position, value in zip(among, get_many(view, [prefix + it.suffix for it in among]), strict=True)
        if value is not None
    }
    return [found[position] for position in sorted(found)]


def _with_records(reader: TaskReader, found: Sequence[FoundEntry]) -> Iterator[tuple[FoundEntry, UserTaskRunId, bytes]]:
    """Yields entries run by run, with the record of the run, which is read once. Omits runs that are being deleted."""
    for shard, view in reader.views.items():
        by_run: defaultdict[bytes, list[tuple[FoundEntry, UserTaskRunId]]] = defaultdict(list)
        for entry in (entry for entry in found if entry.shard == shard):
            id = UserTaskRunId.FromString(read(entry).id)
            by_run[reader.run_key(id)].append((entry, id))
        for tasks, stored in zip(by_run.values(), get_many(view, list(by_run)), strict=True):
            if stored is not None:
                yield from ((entry, id, stored) for entry, id in tasks)


def summaries(
    reader: TaskReader, cache: SummaryCache, found: Sequence[FoundEntry]
) -> Iterator[tuple[FoundEntry, Summary]]:
    """Yields entries with the summaries of their tasks, in no order."""
    tenant = reader.index.tenant.encode() + b"\0"
    for entry, id, stored in _with_records(reader, found):
        task_key = tenant + entry.position.id
        summary = cache.get(task_key, hash(stored))
        if summary is None:
            if (row := reader.read(entry.shard, id, stored)) is None:
                continue
            summary = _summarize(row, entry.position.id.decode())
            cache.put(task_key, hash(stored), summary)
        if summary.restriction is not None:  # the cache cannot see the changes of other runs
            summary = summary._replace(restriction=reader.in_tree(entry.shard, id.wf_run_id, summary.restriction))
        yield entry, summary


def tasks_at(reader: TaskReader, found: Sequence[FoundEntry]) -> Iterator[tuple[FoundEntry, InboxTask]]:
    """Yields entries with their tasks, in no order."""
    for entry, id, stored in _with_records(reader, found):
        if (row := reader.read(entry.shard, id, stored)) is not None:
            yield entry, row.task


class TextFilter:
    """Matches the tasks in which all words of a text occur."""

    def __init__(self, reader: TaskReader, text: str) -> None:
        self.words = set(folded(text).split())
        self._reader = reader
        self._descriptions: dict[tuple[str, int], str] = {}

    def matches(self, summary: Summary, *, with_title: bool) -> bool:
        """Checks a task. Without `with_title`, the result reveals nothing about its title values."""
        if not self.words:
            return True
        if summary.form not in self._descriptions:
            form = self._reader.form(UserTaskDefId(name=summary.form[0], version=summary.form[1]))
            self._descriptions[summary.form] = folded(form.description) if form else ""
        text = f"{summary.text} {self._descriptions[summary.form]} {summary.title_text if with_title else ''}"
        return all(word in text for word in self.words)


def _summarize(found: TaskRow, id_text: str) -> Summary:
    row = found.task
    task, form = row.task, row.task.user_task_def_id
    run_id = id_text.rpartition("/")[0]
    title_text = " ".join(_text_of(title.value)[:TEXT_CHARS_MAX] for title in row.title_values)
    return Summary(
        row.deadline.due_ms if row.HasField("deadline") else TIME_MS_MAX,
        task.user_group,
        (form.name, form.version),
        folded(f"{form.name} {task.user_group} {run_id} {task.notes[:TEXT_CHARS_MAX]}"),
        folded(title_text),
        found.restriction,
        row.hand_over.sender,
        row.has_recorded_values,
        _assignment(row),
        found.barred_successor,
    )


def _assignment(row: InboxTask) -> Assignment:
    task = row.task
    latest = next((event for event in reversed(task.events) if event.HasField("assigned")), None)
    if latest is None:
        return Assignment(task.user_id, task.epoch, task.scheduled_time.ToMilliseconds(), task.status)
    change = latest.assigned
    is_claim = bool(task.user_id) and not change.old_user_id and change.old_user_group == task.user_group != ""
    return Assignment(task.user_id, task.epoch - is_claim, latest.time.ToMilliseconds(), task.status)


def _text_of(value: VariableValue) -> str:
    """Returns the texts and numbers in a value, without the names of fields."""
    kind = value.WhichOneof("value")
    if kind in ("str", "int", "double"):
        return str(getattr(value, kind))
    if kind not in ("json_obj", "json_arr"):
        return "" if kind == "bytes" else " ".join(_leaves(MessageToDict(value)))
    text: str = getattr(value, kind)
    try:
        return " ".join(_leaves(json.loads(text)))
    except ValueError, RecursionError:  # a long value was shortened
        return text


def _leaves(content: Any) -> Iterator[str]:
    if isinstance(content, dict | list):
        for inner in content.values() if isinstance(content, dict) else content:
            yield from _leaves(inner)
    elif content is not None:
        yield str(content)
