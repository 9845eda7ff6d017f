"""Settings of notification channels: which problems are new, when they are quiet, and which errors they have."""

from __future__ import annotations

from dataclasses import replace
from datetime import UTC, datetime

import pytest

from littlehorse._connection.admin.task_queue_pb2 import FailingTask
from littlehorse._runs.outages import outages_of
from littlehorse._server.notifications.channel import (
    ABSENCE_MS,
    InvalidChannel,
    NotificationChannel,
    check,
    sender_of,
)
from littlehorse._server.notifications.problem import Problem, Topic
from littlehorse._server.notifications.problems import _outage

HOUR_MS = 3_600_000
SMTP = "smtps://ann%40example.com:top%20secret@mail.example.com"


def problem(key: str, last_ms: int, topic: Topic = Topic.FAILURES) -> Problem:
    """A problem that exists since the epoch."""
    return Problem(topic, key, f"{key} fails", "", "#/now", 0, last_ms)


def test_a_problem_is_new_once() -> None:
    """It is new again only after a long absence. While it continues, the channel is rarely stored."""
    channel = NotificationChannel("on-call", "https://example.com/")
    first = problem("charge", 0)
    assert channel.new_problems([first]) == [first]
    channel.on_sent([first], 0)
    writes = 0
    for hour in range(1, 100):
        present = [problem("charge", hour * HOUR_MS)]
        assert channel.new_problems(present) == []
        writes += channel.refresh(present)
    assert 1 <= writes <= 9
    returned = problem("charge", 99 * HOUR_MS + ABSENCE_MS[Topic.FAILURES] + HOUR_MS)
    assert channel.new_problems([returned]) == [returned]


@pytest.mark.parametrize("hours", [3, 20])
def test_a_cause_is_reported_once_more_after_its_acknowledgement(hours: int) -> None:
    """07/E-7902: although it has not been absent for a day."""
    channel = NotificationChannel("on-call", "https://example.com/")
    channel.on_sent([problem("charge", HOUR_MS)], HOUR_MS)
    returned = replace(problem("charge", hours * HOUR_MS), acknowledged_ms=2 * HOUR_MS)
    assert (channel.refresh([returned]), channel.new_problems([returned])) == (False, [returned])
    channel.on_sent([returned], returned.last_ms)
    assert channel.new_problems([returned]) == []


def test_only_selected_topics_are_new() -> None:
    """The same key in another topic is another problem."""
    channel = NotificationChannel("on-call", "https://example.com/", topics=["queues"])
    queue = problem("charge", 0, Topic.QUEUES)
    assert channel.new_problems([problem("charge", 0), queue]) == [queue]


@pytest.mark.parametrize(
    ("hours", "time", "is_quiet"),
    [
        ("22:00-07:00", "21:59", False),
        ("22:00-07:00", "22:00", True),
        ("22:00-07:00", "23:30", True),
        ("22:00-07:00", "06:59", True),
        ("22:00-07:00", "07:00", False),
        ("12:00-13:00", "11:59", False),
        ("12:00-13:00", "12:00", True),
        ("12:00-13:00", "13:00", False),
        ("12:00-13:00", "23:00", False),
        ("", "03:00", False),
    ],
)
def test_quiet_hours_are_local(hours: str, time: str, is_quiet: bool) -> None:
    """Also in summer, when Berlin is two hours ahead of UTC. They may include midnight."""
    channel = NotificationChannel("on-call", "https://example.com/", quiet_hours=hours, time_zone="Europe/Berlin")
    hour, minute = map(int, time.split(":"))
    moment = datetime(2026, 7, 2, hour, minute, tzinfo=UTC).timestamp() * 1000 - 2 * HOUR_MS
    assert channel.is_quiet(int(moment)) == is_quiet


@pytest.mark.parametrize(
    ("settings", "reason"),
    [
        ({"target": ""}, "URL, or 1 to"),
        ({"target": "ann"}, "not an e-mail address"),
        ({"target": "ann@example.com\nBcc: eve@example.com"}, "not an e-mail address"),
        ({"target": "ann@example.com", "smtp": ""}, "needs an SMTP server"),
        ({"target": "ann@example.com", "smtp": "mail.example.com"}, "must be smtp://HOST"),
        ({"target": "ftp://example.com/"}, "not an address like"),
        ({"target": "https://example.com/", "smtp": SMTP}, "needs no SMTP server"),
        ({"format": "slack"}, "E-mail has no formats"),
        ({"target": "https://example.com/", "smtp": "", "format": "irc"}, "not a format: choose from slack"),
        ({"target": "https://events.pagerduty.com/v2/enqueue", "smtp": ""}, "needs the integration key"),
        ({"topics": ["weather"]}, "not a topic"),
        ({"quiet_hours": "10pm-7am"}, "write it as 22:00-07:00"),
        ({"quiet_hours": "24:00-07:00"}, "write it as 22:00-07:00"),
        ({"quiet_hours": "07:00-07:00"}, "no message would ever be sent"),
        ({"time_zone": "Berlin"}, "not a time zone"),
        ({"time_zone": "../../etc/passwd"}, "not a time zone"),
        ({"dashboard": "javascript:alert(1)"}, "not an address like"),
    ],
)
def test_unusable_settings_are_named(settings: dict[str, str], reason: str) -> None:
    """When the channel is created, not when a message is sent. Errors contain no password."""
    check(NotificationChannel("on-call", "ann@example.com", smtp=SMTP))
    with pytest.raises(InvalidChannel, match=reason) as error:
        check(NotificationChannel("on-call", **({"target": "ann@example.com", "smtp": SMTP} | settings)))
    assert "secret" not in str(error.value)


def test_secrets_are_not_public() -> None:
    """Neither the password of the SMTP server nor the path of a webhook, which often contains a key."""
    mail = NotificationChannel("mail", "bob@example.org", smtp=SMTP)
    hook = NotificationChannel("hook", "https://example.com/services/T0/key", secret="s1gn")
    assert sender_of(mail) == "ann@example.com"
    assert mail.public_fields()["smtp"] == "smtps://mail.example.com"
    assert not [word for word in ("secret", "s1gn", "key") if word in str([mail.public_fields(), hook.public_fields()])]


def test_each_outage_of_a_task_is_reported_once() -> None:
    channel = NotificationChannel("on-call", "https://example.com/")
    reported = []
    for minute in (*range(60), *range(90, 120)):
        present = [_outage(it, minute * 60_000) for it in outages_of([FailingTask(task="charge", runs=["a"])])]
        if channel.new_problems(present):
            channel.on_sent(present, minute * 60_000)
            reported.append(minute)
        channel.refresh(present)
    assert reported == [0, 90]
