"""Sends a message to the URL or the e-mail addresses of a notification channel."""

from __future__ import annotations

import time
from email.message import EmailMessage
from email.utils import formatdate

from littlehorse._server.delivery.http_post import post
from littlehorse._server.delivery.mail import send_mail
from littlehorse._server.delivery.mail_tokens import MailClient
from littlehorse._server.delivery.signature import message_id, signed_headers
from littlehorse._server.notifications.channel import SMTP_PORTS, NotificationChannel, parse_smtp, recipients, sender_of
from littlehorse._server.notifications.formats import requests_for
from littlehorse._server.notifications.message import Message, plain_text

# Time in which an SMTP server must accept a trial message, for which a caller waits.
TRIAL_ACCEPTANCE_SECONDS = 20.0


def send(channel: NotificationChannel, message: Message, pending: list[str] | None = None) -> str:
    """Sends a message. Returns a warning if only some recipients have got it. Raises DeliveryRejected.

    `pending` selects the recipients of an e-mail, as for `send_mail`.
    """
    if not channel.is_webhook:
        server = parse_smtp(channel.smtp)
        seconds = TRIAL_ACCEPTANCE_SECONDS if message.is_trial else None
        pending = recipients(channel.target) if pending is None else pending
        port, client = server.port or SMTP_PORTS[server.scheme], MailClient(**channel.oauth) if channel.oauth else None
        return send_mail(server, port, _email(channel, message), pending, seconds, client)
    for number, (url, body) in enumerate(requests_for(channel.effective_format, channel.target, message)):
        id = message_id(message.id, number)
        post(url, body, signed_headers(channel.signature, channel.secret, id, int(time.time()), body))
    return ""


def _email(channel: NotificationChannel, message: Message) -> EmailMessage:
    email = EmailMessage()
    email["Subject"] = f"[LittleHorse] {' '.join(message.title.split())}"
    email["From"] = sender_of(channel)
    email["To"] = ", ".join(recipients(channel.target))
    email["Date"] = formatdate(usegmt=True)
    # Mail systems discard a repeated message with the same id.
    email["Message-ID"] = f"<{message.id}@{sender_of(channel).rpartition('@')[2]}>"
    # Prevents automatic replies.
    email["Auto-Submitted"] = "auto-generated"
    # Not every server accepts 8-bit text.
    email.set_content(plain_text(message.paragraphs()), cte="quoted-printable")
    return email
