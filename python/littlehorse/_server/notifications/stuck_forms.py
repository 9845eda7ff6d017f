"""Finds the open forms that no known person can answer, or of which none can be told (06/E-9130, E-9131)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from typing import NamedTuple
from weakref import WeakKeyDictionary

from littlehorse._connection.admin.people_pb2 import Person
from littlehorse._server.definitions import Kind
from littlehorse._server.notifications.channel import people_channels
from littlehorse._server.notifications.people.mailbox import Mailbox
from littlehorse._server.search.people.audiences import Holder
from littlehorse._server.search.people.survey import Notice, Subject, Survey
from littlehorse._server.search.run_index import read
from littlehorse._server.services import Services
from littlehorse._text.run_ids import run_name
from littlehorse.model import UserTaskRunId

FAILURES_MAX = 3
"""After so many failed deliveries in a row, a reader counts as unreachable."""
SINGLE_FORMS_MAX = 20
"""More forms with the same holder and reason are one problem."""
_NAMED_FORMS_MAX = 5


class StuckForms(NamedTuple):
    """One form, or many with the same holder and reason. `id` is that of the oldest."""

    key: str
    title: str
    text: str
    id: UserTaskRunId
    since_ms: int


class _Cause(NamedTuple):
    holder_title: str
    reason: str
    is_obstacle: bool
    """Whether an absence or a rule is the cause, rather than an address or a right."""
    is_reached: bool = False
    """Whether the holder can still answer."""


# A survey stays the same object while nothing changes, so an idle server computes nothing again.
_found: WeakKeyDictionary[Survey, list[StuckForms]] = WeakKeyDictionary()


def stuck_forms(services: Services, tenant: str, survey: Survey) -> list[StuckForms]:
    """Returns the stuck forms of a survey. Addresses and rights count only if the tenant sends messages to people."""
    if survey not in _found:
        _found[survey] = _find(services, tenant, survey) if survey.groups else []
    return _found[survey]


def _find(services: Services, tenant: str, survey: Survey) -> list[StuckForms]:
    directory, channel = survey.directory, people_channels(services).get(tenant)
    stored = services.definitions.all(Kind.MAILBOX, tenant) if channel else ()
    failing = {it.name for it in map(Mailbox.from_json, stored) if it.failures >= FAILURES_MAX}

    def is_reached(name: str) -> bool:
        # A person who wants no messages has chosen to watch the inbox.
        if channel is None or directory.settings(name).messages == Person.NONE:
            return True
        return name not in failing and channel.route_to(directory.address(name)) is not None

    by_reason: defaultdict[_Cause, list[Notice]] = defaultdict(list)
    for holder, audience, notices in survey.groups:
        reason = audience.obstacle
        if not reason and channel is not None and not any(map(is_reached, audience.readers)):
            reason = _unreachable(holder, audience.readers, failing)
        if reason:
            cause = _Cause(holder.title, reason, is_obstacle=bool(audience.obstacle))
        elif holder.barred_successor:
            reason = (
                f"It is time to pass the work on to {holder.barred_successor}, whom the form's rules bar. Assign it."
            )
            cause = _Cause(holder.title, reason, is_obstacle=True, is_reached=True)
        else:
            continue
        by_reason[cause] += (notice for notice in notices if notice.subject is Subject.FORM)
    found = []
    for cause, forms in by_reason.items():
        forms.sort(key=lambda notice: notice.time_ms)
        # An address is given once for all forms, but each blocked form may need a decision of its own.
        if cause.is_obstacle and len(forms) <= SINGLE_FORMS_MAX:
            found += [_describe(form.key, cause, [form]) for form in forms]
        else:
            found.append(_describe(f"{cause.holder_title}\n{cause.reason}", cause, forms))
    return found


def _unreachable(holder: Holder, readers: Sequence[str], failing: set[str]) -> str:
    if names := [name for name in readers if name in failing]:
        return f"Messages to {names[0]} fail. `lh people list` shows why."
    if holder.user and not readers:
        return f"{holder.user} lacks the right to answer."
    name = readers[0] if holder.user else f"group:{holder.group}"
    return f"There is no address at which to reach them. Give one: lh people put {name} --address ADDRESS"


def _describe(key: str, cause: _Cause, forms: Sequence[Notice]) -> StuckForms:
    ids = [UserTaskRunId.FromString(read(it.entry).id) for it in forms[:_NAMED_FORMS_MAX] if it.entry]
    names = ", ".join(f"{run_name(id.wf_run_id)}/{id.user_task_guid}" for id in ids)
    subject = "A form" if len(forms) == 1 else f"{len(forms):,} forms"
    reach = f"{'reaches' if len(forms) == 1 else 'reach'} no person who can answer"
    title = f"{subject} of {cause.holder_title} {'could not be reassigned' if cause.is_reached else reach}"
    text = f"{cause.reason}\n{names}{', …' if len(forms) > len(ids) else ''}"
    return StuckForms(key, title, text, ids[0], forms[0].time_ms)
