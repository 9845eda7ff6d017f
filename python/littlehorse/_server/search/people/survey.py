"""Keeps the open forms of each tenant with their audiences, and reads them again only after a change (06/E-9116).

Nothing records in the path of a task that somebody must be told. A *notice* is derived from an open form or an ended
case, and its key is the same on every server.
"""

from __future__ import annotations

import base64
import hashlib
import threading
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from itertools import islice
from typing import NamedTuple

from littlehorse._server.data_services import DataServices
from littlehorse._server.search.inbox import listing
from littlehorse._server.search.inbox.listing import Summary, SummaryCache
from littlehorse._server.search.inbox.rows import TaskReader
from littlehorse._server.search.people.audiences import Audience, Holder, audience_of
from littlehorse._server.search.people.cases import ended_cases
from littlehorse._server.search.people.directory import Directory
from littlehorse._server.search.store_views import open_stores
from littlehorse._server.storage.stored_state import read_applied
from littlehorse.model import ASSIGNED, UNASSIGNED
from littlehorse.shard.scan import TIME_MS_MAX, FoundEntry

REMINDER_SHARE = 4
"""A reminder is due when this part of a form's time is left, as its reciprocal."""
REMINDER_MS_MAX = 24 * 3_600_000
"""A reminder comes at most this long before the deadline."""
OUTCOME_MS_MAX = 30 * 24 * 3_600_000
"""The outcome of a case that has ended earlier is no news."""
OUTCOMES_MAX = 1000
"""Only the latest outcomes of a person are reported, because a script with that person's token can start very many."""
COST_FACTOR = 50
"""On a busy server, a survey is followed by a pause of this many times its processor time, up to a maximum."""
PAUSE_SECONDS_MAX = 30.0


class Subject(Enum):
    """What a notice says."""

    FORM = auto()
    REMINDER = auto()
    OUTCOME = auto()
    APPOINTMENT = auto()


class Notice(NamedTuple):
    """Something that a reader is told once. It has been true since `time_ms`."""

    subject: Subject
    key: str
    time_ms: int
    entry: FoundEntry | None = None
    """The index entry of the form or the case."""
    summary: Summary | None = None
    absent_user: str = ""
    """Set if the reader is this user's deputy."""


class FormGroup(NamedTuple):
    """The open forms of one holder."""

    holder: Holder
    audience: Audience
    notices: Sequence[Notice]
    """The newest first."""


@dataclass(eq=False)
class Survey:
    """The open forms and the recently ended cases of a tenant."""

    directory: Directory
    is_complete: bool
    """Whether all shards could be read."""
    groups: list[FormGroup] = field(default_factory=list)
    outcomes: Mapping[str, Sequence[Notice]] = field(default_factory=dict)
    """By the starter, for those who want them."""
    expires_ms: int = TIME_MS_MAX
    """When the next reminder is due, or an absence begins or ends."""


class _Entry(NamedTuple):
    survey: Survey
    applied: Mapping[int, int]
    pause_until: float

    def is_usable(self, applied: Mapping[int, int], now_ms: int) -> bool:
        is_recent = applied == self.applied or time.monotonic() < self.pause_until
        return is_recent and self.survey.directory.now_ms <= now_ms < self.survey.expires_ms


class Surveys:
    """The latest survey of each tenant, for the jobs of the metadata leader."""

    def __init__(self) -> None:
        self._entries: dict[str, _Entry] = {}
        self._lock = threading.Lock()

    def of_tenant(self, services: DataServices, cache: SummaryCache, tenant: str) -> Survey:
        """Returns the same object as before, unless a shard has changed or the survey has expired.

        Every write of metadata reaches the run shards too, so their progress covers people, rights and channels.
        """
        missing = services.stopped_shards()
        with self._lock, open_stores(services, is_exact=False, without=missing) as views:
            records = {shard: read_applied(view) for shard, view in views.items()}
            applied = {shard: record.changes or record.index for shard, record in records.items()}
            known = self._entries.get(tenant)
            if known is not None and known.is_usable(applied, services.clock_ms()):
                return known.survey
            start = time.thread_time()
            survey = Survey(Directory(services, tenant), is_complete=not missing)
            _read(survey, TaskReader(services, tenant, views), cache)
            pause = min(PAUSE_SECONDS_MAX, COST_FACTOR * (time.thread_time() - start))
            self._entries[tenant] = _Entry(survey, applied, time.monotonic() + pause)
            return survey


def notice_key(*parts: object) -> str:
    """Returns a short digest, so that stored marks contain no ids, which could be personal data."""
    return base64.urlsafe_b64encode(hashlib.blake2b(repr(parts).encode(), digest_size=9).digest()).decode()


def _read(survey: Survey, reader: TaskReader, cache: SummaryCache) -> None:
    directory = survey.directory
    found = [entry for status in (UNASSIGNED, ASSIGNED) for entry in listing.entries(reader, status, "all", [""])]
    by_holder: defaultdict[Holder, list[Notice]] = defaultdict(list)
    changes_ms = list(directory.changes_ms())
    for entry, summary in listing.summaries(reader, cache, found):
        user, is_handed_over = summary.assignment.user, bool(summary.sender)
        holder = Holder(user, summary.group, is_handed_over, summary.restriction, summary.barred_successor)
        for notice in _notices_of_form(entry, summary):
            if notice.subject is Subject.REMINDER and notice.time_ms > directory.now_ms:
                changes_ms.append(notice.time_ms)
            else:
                by_holder[holder].append(notice)
    for holder, notices in by_holder.items():
        notices.sort(key=lambda notice: notice.time_ms, reverse=True)
        survey.groups.append(FormGroup(holder, audience_of(holder, directory), notices))
    survey.outcomes = {
        name: list(_outcomes(reader, name, max(person.outcomes_since_ms, directory.now_ms - OUTCOME_MS_MAX)))
        for name, person in directory.people.items()
        if person.outcomes_since_ms
    }
    survey.expires_ms = min((it for it in changes_ms if it > directory.now_ms), default=TIME_MS_MAX)


def _notices_of_form(entry: FoundEntry, summary: Summary) -> Iterator[Notice]:
    opened_ms, assignment = entry.position.time_ms, summary.assignment
    form = entry.position.id, opened_ms, assignment.epoch
    yield Notice(Subject.FORM, notice_key(*form), assignment.since_ms, entry, summary)
    if summary.due_ms != TIME_MS_MAX:
        time_ms = summary.due_ms - min(REMINDER_MS_MAX, (summary.due_ms - opened_ms) // REMINDER_SHARE)
        key = notice_key(*form, summary.due_ms)
        yield Notice(Subject.REMINDER, key, max(time_ms, assignment.since_ms), entry, summary)


def _outcomes(reader: TaskReader, name: str, earliest_ms: int) -> Iterator[Notice]:
    for entry in islice(ended_cases(reader, name, earliest_ms), OUTCOMES_MAX):
        position = entry.position
        yield Notice(Subject.OUTCOME, notice_key(position.id, position.time_ms), position.time_ms, entry)
