"""Writes a message to a user or a group, from the present state of its forms and cases (06/E-9115)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime
from itertools import islice
from urllib.parse import urlencode

from littlehorse._connection.admin.admin_pb2 import CallerProfile, InboxTask
from littlehorse._connection.admin.people_pb2 import Case, SignIn
from littlehorse._runs.cases import form_title, state_text
from littlehorse._runs.fallback.titles import text_in_title
from littlehorse._server.notifications.channel import NotificationChannel
from littlehorse._server.notifications.message import PROBLEMS_MAX, Message, Paragraph, zone_named
from littlehorse._server.notifications.people.readers import Batch
from littlehorse._server.permissions import GROUP_PREFIX
from littlehorse._server.search.inbox import listing
from littlehorse._server.search.inbox.listing import SummaryCache
from littlehorse._server.search.inbox.rows import TaskReader
from littlehorse._server.search.inbox.title_values import MASK
from littlehorse._server.search.people.cases import case_at
from littlehorse._server.search.people.directory import Directory
from littlehorse._server.search.people.survey import Notice, Subject
from littlehorse._text.run_ids import run_name
from littlehorse.shard.scan import FoundEntry

CHECKED_MAX = 1000
"""So many forms of a message are read again before it is sent. Further ones are only counted."""


class LetterWriter:
    """Writes to one reader. `route` is the channel with the reader's address as its target."""

    def __init__(self, name: str, route: NotificationChannel, tasks: TaskReader, directory: Directory) -> None:
        self._name, self._route, self._tasks, self._directory = name, route, tasks, directory
        # Other people read a chat, and a list of a group.
        self._is_private = not route.is_webhook and not name.startswith(GROUP_PREFIX)

    def still_true(self, notices: Sequence[Notice], cache: SummaryCache) -> list[Notice]:
        """Drops the notices of forms that have changed since the survey, and puts the most urgent form first."""
        of_forms = sorted((it for it in notices if it.summary), key=_urgency)
        checked = {notice.entry for notice in of_forms[:CHECKED_MAX] if notice.entry}
        present = dict(listing.summaries(self._tasks, cache, list(checked)))
        unchanged = (it for it in of_forms if it.entry not in checked or present.get(it.entry) == it.summary)
        return [*(it for it in notices if it.summary is None), *unchanged]

    def write(self, id: str, batch: Batch) -> Message | None:
        """Returns the message about the notices that `still_true` has returned; None if they leave nothing to say."""
        forms = {it.entry: it for it in batch.notices if it.entry and it.summary}
        new = {it.entry for it in batch.notices if it.subject is Subject.FORM}
        appointments = [self._appointment(it) for it in batch.notices if it.subject is Subject.APPOINTMENT]
        cases = list(self._cases(batch.notices))
        shown = [
            self._form(row, notice, is_reminder=entry not in new)
            for entry, notice in islice(forms.items(), PROBLEMS_MAX)
            for _, row in listing.tasks_at(self._tasks, [entry])
        ]
        paragraphs = [*appointments, *shown, *map(self._case, cases)]
        if not paragraphs:
            return None
        title = paragraphs[0].lines[0]
        if forms:
            title = self._title_of_forms(list(forms.values()), is_reminder=not new, is_summary=batch.is_summary)
        elif len(cases) > 1:
            title = f"{len(cases):,} of your cases have ended"
        return Message(
            id,
            self._tasks.index.tenant,
            title,
            self._link("cases" if cases and not forms else "inbox"),
            paragraphs,
            recipient=self._name,
            address=self._directory.address(self._name) if self._is_relayed() else "",
            omitted=len(forms) - len(shown),
        )

    def _is_relayed(self) -> bool:
        return self._route.target != self._directory.address(self._name)

    def _title_of_forms(self, forms: Sequence[Notice], *, is_reminder: bool, is_summary: bool) -> str:
        reader = self._name.removeprefix(GROUP_PREFIX) if not self._is_private else "you"
        first = forms[0].summary
        subject = f"{form_title(first.form[0])} is" if first and len(forms) == 1 else f"{len(forms):,} forms are"
        prefix = "Daily summary: " if is_summary else "Reminder: " if is_reminder else ""
        return f"{prefix}{subject} waiting for {reader}"

    def _form(self, row: InboxTask, notice: Notice, *, is_reminder: bool) -> Paragraph:
        task = row.task
        lines = [("Reminder: " if is_reminder else "") + form_title(task.user_task_def_id.name), *self._values(row)]
        if notice.absent_user:
            lines.append(f"It is assigned to {notice.absent_user}, whose deputy is {self._name}.")
        else:
            lines.append(f"It is assigned to {task.user_id}." if task.user_id else f"It is for {task.user_group}.")
        if row.HasField("deadline"):
            lines.append(f"It is due by {self._time(row.deadline.due_ms)}.")
        return Paragraph(
            tuple(lines), self._link("inbox", run=run_name(task.id.wf_run_id), task=task.id.user_task_guid)
        )

    def _values(self, row: InboxTask) -> Iterator[str]:
        """Yields the values that the reader's list in the inbox shows, apart from masked ones and files.

        A form of a group has none, because the reader may have left that group since the latest sign-in.
        """
        is_by_name = bool(row.task.user_id) and not row.HasField("hand_over")
        if not (self._is_private and is_by_name and self._directory.has_right(self._name)):
            return
        if row.has_recorded_values or self._directory.profiles.get(self._name, CallerProfile()).may_read_runs:
            for title in row.title_values:
                text, is_file = text_in_title(title.value), '"sha256"' in (title.value.json_obj or title.value.json_arr)
                if text and not is_file and MASK.str not in text and title.name not in row.confidential_values:
                    yield f"{form_title(title.name)}: {text}"

    def _appointment(self, notice: Notice) -> Paragraph:
        absence = self._directory.absences[notice.absent_user]
        subject = "You are" if self._is_private else f"{self._name} is"
        period = f"From {self._time(absence.from_ms)} until {self._time(absence.until_ms)}."
        return Paragraph((f"{subject} the deputy of {notice.absent_user}", period), self._link("inbox"))

    def _cases(self, notices: Sequence[Notice]) -> Iterator[Case]:
        account = self._directory.sign_ins.get(self._name, SignIn(account={"name": self._name})).account
        entries: Iterator[FoundEntry] = (it.entry for it in notices if it.entry and it.subject is Subject.OUTCOME)
        cases = (case_at(self._tasks, entry, account, self._directory) for entry in entries)
        return (case for case in cases if case is not None and case.end_ms)

    def _case(self, case: Case) -> Paragraph:
        lines = [f"{form_title(case.workflow)} {run_name(case.id)}: {state_text(case)}"]
        if case.outcome and self._is_private:
            lines.append(f"Outcome: {case.outcome}")
        return Paragraph(tuple(lines), self._link("cases"))

    def _link(self, page: str, **fields: str) -> str:
        tenant, base = self._tasks.index.tenant, self._route.dashboard.partition("#")[0]
        query = urlencode(fields if tenant == "default" else fields | {"tenant": tenant})
        return f"{base}#/{page}?{query}".removesuffix("?")

    def _time(self, time_ms: int) -> str:
        zone = self._route.time_zone
        return f"{datetime.fromtimestamp(time_ms / 1000, zone_named(zone)):%Y-%m-%d %H:%M} ({zone})"


def _urgency(notice: Notice) -> tuple[int, int]:
    return notice.summary.due_ms if notice.summary else 0, notice.time_ms
