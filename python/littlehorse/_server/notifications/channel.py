"""Stored settings and state of a notification channel: the receivers of problems, and the time of messages."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime, time
from typing import Any
from urllib.parse import SplitResult, unquote, urlsplit

from littlehorse._connection.loopback import is_trusted_url
from littlehorse._server.data_services import DataServices
from littlehorse._server.definitions import Kind
from littlehorse._server.delivery.http_post import InvalidWebhookUrl, parse_url, redacted_url
from littlehorse._server.delivery.retry_loop import Receiver
from littlehorse._server.notifications.formats import Format, format_of, pagerduty_key
from littlehorse._server.notifications.message import zone_named
from littlehorse._server.notifications.problem import Problem, Topic

# A problem that has been absent for this time counts as new if it returns.
ABSENCE_MS = {
    Topic.FAILURES: 24 * 3_600_000,
    Topic.QUEUES: 3_600_000,
    Topic.WAITS: 24 * 3_600_000,
    Topic.FORMS: 10 * 60_000,
    Topic.SCHEDULES: 24 * 3_600_000,
    Topic.SERVERS: 3_600_000,
}
# Reported problems that have not been seen for this time are forgotten. Pages show failures of a week.
REPORTED_MS_MAX = 8 * 24 * 3_600_000
RECIPIENTS_MAX = 20
# The topic with which a channel also tells staff about their forms. No channel has it by default.
PEOPLE = "people"
# The first machine version whose servers know people, the topic `forms` and OAuth for e-mail.
PEOPLE_VERSION = 23
ADDRESS_CHARS_MAX = 2000
# Ports of SMTP, by the scheme of the server's address: with STARTTLS, and with TLS from the start.
SMTP_PORTS = {"smtp": 587, "smtps": 465}
# Addresses that every SMTP server accepts, without quoted parts.
_ADDRESS = re.compile(r"[A-Za-z0-9.!#$%&'*+/=?^_`{|}~-]{1,64}@[A-Za-z0-9-]+(\.[A-Za-z0-9-]+)*")
_QUIET_HOURS = re.compile(r"([01]\d|2[0-3]):([0-5]\d)-([01]\d|2[0-3]):([0-5]\d)")


class InvalidChannel(ValueError):
    """The settings of a channel cannot be used; the message says why."""


@dataclass(slots=True)
class NotificationChannel(Receiver):
    """The receivers of problems, which of them have been sent, and the latest error."""

    # An http or https URL, or e-mail addresses separated by commas.
    target: str
    # Key of the signatures of a webhook.
    secret: str = ""
    # Server for e-mail, as smtp://USER:PASSWORD@HOST:PORT or smtps://…, and the sender's address.
    smtp: str = ""
    sender: str = ""
    topics: list[str] = field(default_factory=list)
    # HH:MM-HH:MM in the time zone; empty = none.
    quiet_hours: str = ""
    time_zone: str = "UTC"
    # Address of the dashboard, to which the links in messages lead.
    dashboard: str = ""
    # The latest time at which each reported problem existed, by topic and key.
    reported: dict[str, int] = field(default_factory=dict)
    sent: int = 0
    last_sent_ms: int = 0
    # Format of the messages to a URL; empty = that of its host.
    format: str = ""
    # The fields of a `MailClient`, whose tokens replace the password of the SMTP server; empty = none.
    oauth: dict[str, str] = field(default_factory=dict)

    def to_json(self) -> bytes:
        """Returns the stored form. Earlier releases can read it, unless it has `oauth`."""
        return json.dumps(self.fields_without(*(() if self.oauth else ("oauth",))), sort_keys=True).encode()

    def public_fields(self) -> dict[str, Any]:
        """Returns the fields for callers that may read channels: without secrets."""
        fields = self.fields_without("secret", "reported", "smtp", "oauth")
        if self.is_webhook:
            return fields | {"target": redacted_url(self.target), "smtp": "", "format": self.effective_format.value}
        return fields | {"smtp": smtp_host(self.smtp), "signature": "", "oauth_token_url": self.oauth.get("token_url")}

    @property
    def is_webhook(self) -> bool:
        """Whether messages are sent to a URL, not by e-mail."""
        return is_url(self.target)

    @property
    def selected_topics(self) -> Collection[Topic]:
        """The topics of the channel's problems; all, if it selects none. `people` includes `forms`."""
        return {Topic.FORMS if name == PEOPLE else Topic(name) for name in self.topics} or list(Topic)

    def route_to(self, address: str) -> NotificationChannel | None:
        """Returns the channel through which a person with this address is reached; None if there is no way.

        A channel with a URL sends no e-mail. In the format `json`, its receiver is a program that passes messages on.
        """
        if is_url(address):
            return replace(self, target=address, format="")
        if self.is_webhook:
            return self if address and self.effective_format is Format.JSON else None
        return replace(self, target=address, sender=sender_of(self)) if address else None

    @property
    def effective_format(self) -> Format:
        """The format of the messages to the URL."""
        return Format(self.format) if self.format else format_of(self.target)

    def is_quiet(self, now_ms: int) -> bool:
        """Returns whether messages wait now because of the quiet hours, which may include midnight."""
        if not self.quiet_hours:
            return False
        start, end = (time.fromisoformat(part) for part in self.quiet_hours.split("-"))
        now = datetime.fromtimestamp(now_ms / 1000, zone_named(self.time_zone)).time()
        return start <= now < end if start < end else now >= start or now < end

    def new_problems(self, problems: Sequence[Problem]) -> list[Problem]:
        """Returns the problems of the selected topics that were not reported, or have returned since."""
        return [problem for problem in problems if problem.topic in self.selected_topics and self._is_new(problem)]

    def _is_new(self, problem: Problem) -> bool:
        """A problem has returned if it was absent for long, or if its acknowledgement has ended (07/E-7902)."""
        reported_ms = self.reported.get(reported_key(problem))
        if reported_ms is None or problem.last_ms - reported_ms > _absence_ms(problem):
            return True
        return problem.acknowledged_ms > 0 and reported_ms <= problem.acknowledged_ms

    def refresh(self, problems: Sequence[Problem]) -> bool:
        """Records that reported problems still exist. Returns whether the channel must be stored.

        That is rarely so: the stored time only has to be more recent than the absence that makes a problem new.
        """
        has_changed = False
        for problem in problems:
            key = reported_key(problem)
            if not self._is_new(problem) and problem.last_ms - self.reported[key] > _absence_ms(problem) / 2:
                self.reported[key] = problem.last_ms
                has_changed = True
        return has_changed

    def on_sent(self, problems: Sequence[Problem], now_ms: int) -> None:
        """Records a message that was accepted."""
        kept = {key: last_ms for key, last_ms in self.reported.items() if last_ms > now_ms - REPORTED_MS_MAX}
        self.reported = kept | {reported_key(problem): problem.last_ms for problem in problems}
        self.sent, self.last_sent_ms = self.sent + 1, now_ms

    def alerts(self) -> list[tuple[str, str]]:
        """Returns topic and key of the reported problems, if the receiver keeps them open until they are resolved."""
        if not self.is_webhook or self.effective_format is not Format.PAGERDUTY:
            return []
        return [(topic, key) for topic, _, key in (it.partition("\n") for it in self.reported)]

    def on_resolved(self, alerts: Collection[tuple[str, str]]) -> None:
        """Forgets these problems, so that they cause new alerts if they return."""
        for alert in alerts:
            self.reported.pop("\n".join(alert), None)


def people_channels(services: DataServices) -> dict[str, NotificationChannel]:
    """Returns the channel with the topic `people` of each tenant that has one."""
    stored = services.definitions.in_all_tenants(Kind.NOTIFICATION_CHANNEL)
    channels = ((tenant, NotificationChannel.from_json(it)) for tenant, it in stored)
    return {tenant: channel for tenant, channel in channels if PEOPLE in channel.topics}


def _absence_ms(problem: Problem) -> int:
    return problem.absence_ms or ABSENCE_MS[problem.topic]


def reported_key(problem: Problem) -> str:
    """Returns the key under which a channel records a problem."""
    return f"{problem.topic}\n{problem.key}"


def is_url(target: str) -> bool:
    """Returns whether a target is a URL, not a list of e-mail addresses."""
    return "://" in target


def check(channel: NotificationChannel) -> None:
    """Raises InvalidChannel for settings that cannot work, and names the first invalid one."""
    if channel.is_webhook:
        _check_url(channel.target)
        if channel.smtp or channel.oauth:
            raise InvalidChannel("A URL needs no SMTP server: leave it out, or give e-mail addresses as the target.")
        _check_format(channel)
    elif channel.format:
        raise InvalidChannel("E-mail has no formats: leave the format out, or give a URL as the target.")
    else:
        addresses = recipients(channel.target)
        if not addresses or len(addresses) > RECIPIENTS_MAX:
            raise InvalidChannel(f"The target must be a URL, or 1 to {RECIPIENTS_MAX} e-mail addresses.")
        for address in (*addresses, channel.sender) if channel.sender else addresses:
            _check_address(address)
        parse_smtp(channel.smtp)
        _check_oauth(channel)
    unknown = [name for name in channel.topics if name not in (*Topic, PEOPLE)]
    if unknown:
        raise InvalidChannel(f"{unknown[0][:50]!r} is not a topic: choose from {', '.join((*Topic, PEOPLE))}.")
    if PEOPLE in channel.topics and not channel.dashboard:
        raise InvalidChannel("Messages to people need links: give the address of the dashboard, as with --dashboard.")
    if channel.quiet_hours and not _QUIET_HOURS.fullmatch(channel.quiet_hours):
        raise InvalidChannel(
            f"{channel.quiet_hours[:50]!r} is not a valid range of quiet hours: write it as 22:00-07:00."
        )
    if channel.quiet_hours and len(set(channel.quiet_hours.split("-"))) == 1:
        raise InvalidChannel("The quiet hours start and end at the same time, so no message would ever be sent.")
    try:
        zone_named(channel.time_zone)
    except (KeyError, ValueError, OSError) as error:
        raise InvalidChannel(f"{channel.time_zone[:50]!r} is not a time zone such as Europe/Berlin.") from error
    if channel.dashboard:
        _check_url(channel.dashboard)


def check_personal_address(address: str) -> None:
    """Raises InvalidChannel unless the text is empty, one e-mail address, or the URL of a chat."""
    if len(address) > ADDRESS_CHARS_MAX:
        raise InvalidChannel(f"An address can have {ADDRESS_CHARS_MAX} characters.")
    if is_url(address):
        _check_url(address)
        if format_of(address) is Format.PAGERDUTY:
            raise InvalidChannel("A form is no incident: give an e-mail address, or the URL of a chat.")
    elif address:
        _check_address(address)


def is_mail_address(text: str) -> bool:
    """Returns whether a text is one e-mail address."""
    return len(text) <= ADDRESS_CHARS_MAX and _ADDRESS.fullmatch(text) is not None


def recipients(target: str) -> list[str]:
    """Returns the e-mail addresses of a target."""
    return [address.strip() for address in target.split(",") if address.strip()]


def parse_smtp(url: str) -> SplitResult:
    """Returns the parts of an SMTP server's address. Raises InvalidChannel."""
    if not url:
        raise InvalidChannel("E-mail needs an SMTP server, such as smtp://USER:PASSWORD@mail.example.com.")
    try:
        parts = urlsplit(url)
        is_valid = parts.scheme in SMTP_PORTS and parts.hostname and parts.port != 0 and parts.path in ("", "/")
    except ValueError:
        is_valid = False
    if not is_valid or not url.isprintable() or " " in url:
        # The address may contain a password, so the error does not repeat it.
        raise InvalidChannel(
            "The address of the SMTP server must be smtp://HOST or smtps://HOST, with USER:PASSWORD@ before the host "
            "and :PORT after it if necessary. Write special characters of a password as in URLs: %40 for @."
        )
    return parts


def smtp_host(url: str) -> str:
    """Returns the address of an SMTP server without user and password."""
    parts = urlsplit(url)
    return f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}"


def sender_of(channel: NotificationChannel) -> str:
    """Returns the sender's address: the configured one, else that of the SMTP user, else one of the recipient's
    domain."""
    user = unquote(parse_smtp(channel.smtp).username or "")
    domain = recipients(channel.target)[0].rpartition("@")[2]
    return channel.sender or (user if "@" in user else f"littlehorse@{domain}")


def _check_url(url: str) -> None:
    try:
        parse_url(url)
    except InvalidWebhookUrl as error:
        raise InvalidChannel(str(error)) from error


def _check_format(channel: NotificationChannel) -> None:
    if channel.format and channel.format not in list(Format):
        raise InvalidChannel(f"{channel.format[:50]!r} is not a format: choose from {', '.join(Format)}.")
    if channel.effective_format is Format.PAGERDUTY and not pagerduty_key(channel.target):
        raise InvalidChannel(
            "PagerDuty needs the integration key of 32 characters: "
            "https://events.pagerduty.com/integration/KEY/enqueue."
        )


def _check_oauth(channel: NotificationChannel) -> None:
    if not channel.oauth:
        return
    if not (channel.oauth["client_id"] and channel.oauth["client_secret"]):
        raise InvalidChannel("OAuth needs the id and the secret of a client.")
    _check_url(channel.oauth["token_url"])
    if not is_trusted_url(channel.oauth["token_url"]):
        raise InvalidChannel("The address for tokens must begin with https://, because it gets the client's secret.")
    server = parse_smtp(channel.smtp)
    if not server.username or server.password:
        raise InvalidChannel("With OAuth, the SMTP server needs a mailbox and no password: smtp://MAILBOX@HOST.")


def _check_address(address: str) -> None:
    if not _ADDRESS.fullmatch(address):
        raise InvalidChannel(f"{address[:100]!r} is not an e-mail address.")
