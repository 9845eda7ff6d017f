"""Keeps the e-mails that an SMTP server has accepted for some recipients, and refused temporarily for others."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass

from littlehorse._server.delivery.retry_loop import Backoff, Key
from littlehorse._server.notifications.message import Message

# These attempts take about an hour with the delays of notifications. Greylisting usually ends within 15 minutes.
ATTEMPTS_MAX = 12


@dataclass(slots=True)
class DeferredMail:
    """A message for the channel with this target, and the recipients that still lack it."""

    target: str
    message: Message
    pending: list[str]
    attempts: int = 0
    next_ms: int = 0


class DeferredMails:
    """The deferred e-mails of all channels, in memory. Each has its own delay, so that new messages do not wait."""

    def __init__(self, backoff: Backoff) -> None:
        self._backoff = backoff
        self._mails: dict[Key, list[DeferredMail]] = {}

    def on_attempt(self, key: Key, mail: DeferredMail, now_ms: int) -> None:
        """Schedules the next attempt, if recipients and attempts are left."""
        mail.attempts += 1
        mail.next_ms = now_ms + self._backoff.delay_ms(mail.attempts)
        if mail.pending and mail.attempts < ATTEMPTS_MAX:
            self._mails.setdefault(key, []).append(mail)

    def take_due(self, key: Key, target: str, now_ms: int) -> DeferredMail | None:
        """Removes and returns an e-mail whose delay has passed. Discards e-mails for an earlier target."""
        mails = self._mails[key] = [mail for mail in self._mails.get(key, []) if mail.target == target]
        return next((mails.pop(index) for index, mail in enumerate(mails) if mail.next_ms <= now_ms), None)

    def retain(self, keys: Collection[Key]) -> None:
        """Discards the e-mails of all other channels."""
        self._mails = {key: mails for key, mails in self._mails.items() if key in keys}
