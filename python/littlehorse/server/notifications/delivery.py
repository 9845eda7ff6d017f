"""Writes the messages of notification channels, and sends them by webhook or e-mail."""

from __future__ import annotations

import smtplib
import ssl
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from email.message import EmailMessage
from email.utils import format_datetime, make_msgid
from urllib.parse import unquote

from littlehorse.converter import dump_json
from littlehorse.server.jobs.webhooks import RESPONSE_TIMEOUT, DeliveryRejected
from littlehorse.server.jobs.webhooks import send as send_webhook
from littlehorse.server.notifications.channel import (
    SMTP_PORTS,
    NotificationChannel,
    parse_smtp,
    recipients,
    sender_of,
)
from littlehorse.server.notifications.problems import ProblemText

# A message describes so many problems, and counts the others.
PROBLEMS_MAX = 20
_LOOPBACK = ("localhost", "127.0.0.1", "::1")


@dataclass(frozen=True, slots=True)
class Message:
    """A notification in words, and its problems as data."""

    title: str
    text: str
    tenant: str
    problems: list[dict[str, str | int]]


def compose(channel: NotificationChannel, tenant: str, texts: Sequence[ProblemText]) -> Message:
    """Writes a message about these problems. Without any, it says that the channel works."""
    base = channel.dashboard.partition("#")[0]
    if not texts:
        title = "Notifications from LittleHorse work"
        return Message(title, f"{title}. There are no problems now.\n{base}", tenant, [])
    shown = texts[:PROBLEMS_MAX]
    first = texts[0].problem.title
    title = first if len(texts) == 1 else f"{len(texts)} problems: {first}, …"
    parts = [_paragraph(channel, text, base) for text in shown]
    if len(texts) > len(shown):
        parts.append(f"{len(texts) - len(shown)} further problems: {base}")
    problems: list[dict[str, str | int]] = [
        {
            "topic": text.problem.topic.value,
            "title": text.problem.title,
            "text": text.problem.text,
            "since_ms": text.problem.first_ms,
            "url": base + text.problem.page,
        }
        for text in shown
    ]
    return Message(title, "\n\n".join(parts), tenant, problems)


def _paragraph(channel: NotificationChannel, text: ProblemText, base: str) -> str:
    began = datetime.fromtimestamp(text.problem.first_ms / 1000, UTC).astimezone(channel.zone)
    after = f", {text.after}" if text.after else ""
    since = f"Since {began:%Y-%m-%d %H:%M} ({channel.time_zone}){after}."
    return "\n".join(part for part in (text.problem.title, text.problem.text, since, base + text.problem.page) if part)


def send(channel: NotificationChannel, message: Message, now_ms: int) -> None:
    """Sends a message. Raises DeliveryRejected with the reason."""
    if channel.is_webhook:
        content = {"text": message.text, "tenant": message.tenant, "problems": message.problems}
        send_webhook(channel.target, channel.secret, dump_json(content).encode(), now_ms // 1000)
        return
    try:
        _send_mail(channel, _email(channel, message, now_ms))
    except smtplib.SMTPResponseException as error:
        reason = (
            error.smtp_error.decode("utf-8", "replace") if isinstance(error.smtp_error, bytes) else error.smtp_error
        )
        raise DeliveryRejected(f"the SMTP server answered {error.smtp_code}: {reason}") from error
    except smtplib.SMTPRecipientsRefused as error:
        raise DeliveryRejected(f"the SMTP server refuses {', '.join(error.recipients)}") from error
    except (OSError, smtplib.SMTPException, ValueError) as error:
        reason = (error.strerror if isinstance(error, OSError) else None) or str(error) or type(error).__name__
        raise DeliveryRejected(f"the SMTP server cannot be used: {reason}") from error


def _email(channel: NotificationChannel, message: Message, now_ms: int) -> EmailMessage:
    email = EmailMessage()
    # A header has one line; the title may contain names with any character.
    email["Subject"] = " ".join(f"[LittleHorse] {message.title}".split())
    email["From"] = sender_of(channel)
    email["To"] = ", ".join(recipients(channel.target))
    email["Date"] = format_datetime(datetime.fromtimestamp(now_ms / 1000, UTC))
    email["Message-ID"] = make_msgid(domain=sender_of(channel).rpartition("@")[2])
    # Prevents automatic replies.
    email["Auto-Submitted"] = "auto-generated"
    email.set_content(message.text)
    return email


def _send_mail(channel: NotificationChannel, email: EmailMessage) -> None:
    """Sends an e-mail. A password is sent over TLS only, except to this machine."""
    server = parse_smtp(channel.smtp)
    host, port = server.hostname or "", server.port or SMTP_PORTS[server.scheme]
    context = ssl.create_default_context()
    connection = (
        smtplib.SMTP_SSL(host, port, timeout=RESPONSE_TIMEOUT, context=context)
        if server.scheme == "smtps"
        else smtplib.SMTP(host, port, timeout=RESPONSE_TIMEOUT)
    )
    with connection:
        connection.ehlo()
        if server.scheme == "smtp" and connection.has_extn("starttls"):
            connection.starttls(context=context)
            connection.ehlo()
        elif server.scheme == "smtp" and server.username and host not in _LOOPBACK:
            raise DeliveryRejected("the SMTP server offers no TLS, so the server does not send the password")
        if server.username:
            connection.login(unquote(server.username), unquote(server.password or ""))
        connection.send_message(email)
