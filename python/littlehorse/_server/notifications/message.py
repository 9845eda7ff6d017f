"""Puts problems into words, independently of the receiver's format."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, tzinfo
from urllib.parse import urlencode
from zoneinfo import ZoneInfo

from littlehorse._server.notifications.problem import Problem

# A message describes so many problems, and counts the others.
PROBLEMS_MAX = 20


@dataclass(frozen=True, slots=True)
class Paragraph:
    """Lines of plain text, of which the first is a heading, and a link, which may be empty."""

    lines: tuple[str, ...]
    url: str
    problem: Problem | None = None


@dataclass(frozen=True, slots=True)
class Message:
    """A notification with a paragraph for each problem. `id` is the same when the message is sent again."""

    id: str
    tenant: str
    title: str
    dashboard: str
    described: Sequence[Paragraph] = ()
    is_trial: bool = False
    # Topic and key of problems that have ended, for PagerDuty. Such a message has no other contents.
    resolved: Sequence[tuple[str, str]] = ()
    # The user or group of a message about forms and cases, and the address to which a program should pass it on.
    recipient: str = ""
    address: str = ""
    # Number of further subjects, which have no paragraph in `described`.
    omitted: int = 0

    def paragraphs(self, problems_max: int = PROBLEMS_MAX) -> list[Paragraph]:
        """Returns the paragraphs of the first problems, and one that counts the others."""
        if not self.described:
            note = "It was requested manually." if self.is_trial else "There are no problems at the moment."
            return [Paragraph((f"{self.title}. {note}",), self.dashboard)]
        shown = list(self.described[:problems_max])
        further = len(self.described) + self.omitted - len(shown)
        count = f"{further} {'further ' if shown else ''}problem{'' if further == 1 else 's'}:"
        if self.recipient:
            count = f"{further:,} {'more' if shown else 'in all'}:"
        return [*shown, Paragraph((count,), self.dashboard)] if further else shown


def plain_text(paragraphs: Sequence[Paragraph]) -> str:
    """Returns the paragraphs without markup."""
    texts = []
    for paragraph in paragraphs:
        text = "\n".join(paragraph.lines)
        texts.append((" " if text.endswith(":") else "\n").join((text, paragraph.url)).rstrip())
    return "\n\n".join(texts)


def compose(id: str, tenant: str, problems: Sequence[Problem], dashboard: str, time_zone: str) -> Message:
    """Writes a message about these problems. Without any, it says that the channel works."""
    base = dashboard.partition("#")[0]
    if not problems:
        return Message(id, tenant, "Notifications from LittleHorse work", base)
    first = problems[0].title
    title = first if len(problems) == 1 else f"{len(problems)} problems: {first}, …"
    return Message(id, tenant, title, base, [_paragraph(problem, base, tenant, time_zone) for problem in problems])


def compose_trial(id: str, tenant: str, dashboard: str) -> Message:
    """Writes the message of `lh notifications test`."""
    return Message(id, tenant, "This is a trial message from LittleHorse", dashboard.partition("#")[0], is_trial=True)


def compose_resolution(id: str, tenant: str, resolved: Sequence[tuple[str, str]], dashboard: str) -> Message:
    """Writes the message that ends the alerts of these problems."""
    return Message(id, tenant, "", dashboard.partition("#")[0], resolved=resolved)


def zone_named(name: str) -> tzinfo:
    """Returns a time zone. Raises KeyError, ValueError or OSError if the machine does not have it.

    UTC works without the files of time zones, which small containers lack.
    """
    return UTC if name == "UTC" else ZoneInfo(name)


def _paragraph(problem: Problem, base: str, tenant: str, time_zone: str) -> Paragraph:
    began = datetime.fromtimestamp(problem.first_ms / 1000, zone_named(time_zone))
    after = f", {problem.after}" if problem.after else ""
    since = f"Since {began:%Y-%m-%d %H:%M} ({time_zone}){after}."
    url = base + problem.page if base else ""
    if url and problem.page and tenant != "default":  # the dashboard assumes the default tenant
        url += ("&" if "?" in problem.page else "?") + urlencode({"tenant": tenant})
    return Paragraph(tuple(filter(None, (problem.title, problem.text, since))), url, problem)
