"""Defines a problem of which operators are notified, and its topics."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class Topic(StrEnum):
    """Kinds of problems, which a channel can select."""

    FAILURES = "failures"
    QUEUES = "queues"
    WAITS = "waits"
    FORMS = "forms"
    SCHEDULES = "schedules"
    SERVERS = "servers"


class IncompleteSearch(Exception):
    """The problems that were yielded exist, but there may be others."""


@dataclass(frozen=True, slots=True)
class Problem:
    """One cause, of which operators are notified once.

    `key` identifies the cause, `page` is the address of the dashboard's page that shows it. The problem began at
    `first_ms` and still existed at `last_ms`. `after` names the deployment before it, for a message.

    For the topic FAILURES, the first line of `key` is the name of the workflow, which `deployment_before` reads.
    """

    topic: Topic
    key: str
    title: str
    text: str
    page: str
    first_ms: int
    last_ms: int
    after: str = ""
    absence_ms: int | None = None
    """The time after which it is a new problem if it returns, instead of the time of its topic."""
    acknowledged_ms: int = 0
    """When an earlier outage with this cause was acknowledged; 0 = never. A report before that does not count."""
