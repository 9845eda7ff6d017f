"""Decides what a reader is told, and when (06/E-9110 to E-9113)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta, tzinfo
from itertools import takewhile
from typing import NamedTuple

from littlehorse._connection.admin.people_pb2 import Absence, Person
from littlehorse._server.notifications.people.mailbox import Mailbox
from littlehorse._server.search.people.survey import FormGroup, Notice, Subject, Survey, notice_key

CALM_MS = 10_000
"""A message waits until no notice has been added for this time, so that forms which arrive together share it."""
WAIT_MS_MAX = 5 * 60_000
"""A notice waits no longer than this for such calm."""
GAP_MS = 60_000
"""Minimum time between two messages to a reader."""
SUMMARY_HOUR = 8


class Batch(NamedTuple):
    """The notices of a reader's next message, and its time. Without notices, the reader is looked at again then."""

    time_ms: int
    notices: Sequence[Notice] = ()
    is_summary: bool = False


@dataclass(slots=True)
class Reader:
    """A user or a group, with all that concerns it."""

    settings: Person
    groups: list[FormGroup] = field(default_factory=list)
    others: list[Notice] = field(default_factory=list)
    """Outcomes and appointments."""

    def notices(self, after_ms: int) -> Iterator[Notice]:
        """Yields the notices after a time."""
        yield from (notice for notice in self.others if notice.time_ms > after_ms)
        for group in self.groups:
            absence = group.audience.absence
            notices = group.notices if absence is None else (_for_deputy(it, absence) for it in group.notices)
            yield from takewhile(lambda notice: notice.time_ms > after_ms, notices)

    def next_batch(self, mailbox: Mailbox, now_ms: int, zone: tzinfo) -> Batch | None:
        """Returns the next message; None if there will be none until something changes."""
        marks = set(mailbox.marks)
        new = [notice for notice in self.notices(mailbox.floor_ms) if notice.key not in marks]
        if self.settings.messages == Person.AT_ONCE:
            return _after_calm(new, mailbox) if new else None
        latest_ms, next_ms = _summary_times(now_ms, zone)
        forms = [notice for notice in self.notices(0) if notice.subject is Subject.FORM]
        listed = [*forms, *(notice for notice in new if notice.subject is not Subject.FORM)]
        if mailbox.last_summary_ms < latest_ms and any(notice.time_ms <= latest_ms for notice in listed):
            return Batch(latest_ms, listed, is_summary=True)
        # The summary would come too late for these.
        urgent = [it for it in new if it.subject is Subject.REMINDER and it.summary and it.summary.due_ms <= next_ms]
        if urgent:
            return _after_calm(urgent, mailbox)
        return Batch(next_ms) if listed else None


def readers_of(survey: Survey) -> Mapping[str, Reader]:
    """Returns those who want messages and may have something to be told, by name."""
    directory = survey.directory
    readers: dict[str, Reader] = {}

    def reader(name: str) -> Reader:
        if name not in readers:
            readers[name] = Reader(directory.settings(name))
        return readers[name]

    for group in survey.groups:
        for name in group.audience.readers:
            reader(name).groups.append(group)
    for name, outcomes in survey.outcomes.items():
        reader(name).others += outcomes
    for name, absence in directory.absences.items():
        if absence.deputy and directory.may_answer(absence.deputy):
            key = notice_key(name, absence.from_ms, absence.until_ms)
            reader(absence.deputy).others.append(Notice(Subject.APPOINTMENT, key, absence.entered_ms, absent_user=name))
    return {name: reader for name, reader in readers.items() if reader.settings.messages != Person.NONE}


def _for_deputy(notice: Notice, absence: Absence) -> Notice:
    """Returns a notice that is new to a deputy, who may have heard of the form before, as a member of its group."""
    time_ms = max(notice.time_ms, absence.from_ms, absence.entered_ms)
    return notice._replace(
        key=notice_key(notice.key, absence.from_ms), time_ms=time_ms, absent_user=absence.person.name
    )


def _after_calm(notices: Sequence[Notice], mailbox: Mailbox) -> Batch:
    times = [notice.time_ms for notice in notices]
    earliest_ms = mailbox.last_sent_ms + GAP_MS
    return Batch(max(earliest_ms, min(max(times) + CALM_MS, min(times) + WAIT_MS_MAX)), notices)


def _summary_times(now_ms: int, zone: tzinfo) -> tuple[int, int]:
    """Returns the times of the latest daily summary and of the next."""
    now = datetime.fromtimestamp(now_ms / 1000, zone)
    latest = now.replace(hour=SUMMARY_HOUR, minute=0, second=0, microsecond=0)
    latest -= timedelta(days=int(latest > now))
    return int(latest.timestamp() * 1000), int((latest + timedelta(days=1)).timestamp() * 1000)
