"""Stores what a user or a group has been told, and how the latest delivery went (06/E-9114)."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass, field

from littlehorse._server.delivery.retry_loop import Receiver
from littlehorse._server.search.people.survey import Notice

MARKS_MAX = 500
"""Maximum number of marks. Each message rewrites them, and each member of a group has marks for all of its forms."""


@dataclass(slots=True)
class Mailbox(Receiver):
    """The marks of one reader."""

    # The keys of the notices that were sent and still apply.
    marks: list[str] = field(default_factory=list)
    # Notices up to this time count as sent. It rises only if there would be too many marks.
    floor_ms: int = 0
    sent: int = 0
    last_sent_ms: int = 0
    last_summary_ms: int = 0

    def on_sent(self, sent: Collection[str], present: Iterable[Notice], now_ms: int, *, is_complete: bool) -> None:
        """Records a message with the notices of these keys. `present` are the reader's notices above the floor.

        Unless that list `is_complete`, the marks of other notices stay.
        """
        known = {*self.marks, *sent}
        notices = sorted(present, key=lambda notice: notice.time_ms, reverse=True)
        marked = [notice for notice in notices if notice.key in known]
        if len(marked) > MARKS_MAX and is_complete:
            # The floor stays below whatever has not been sent.
            unsent_ms = [notice.time_ms - 1 for notice in notices if notice.key not in known]
            self.floor_ms = max(self.floor_ms, min([marked[MARKS_MAX].time_ms, *unsent_ms]))
        self.marks = sorted({it.key for it in marked if it.time_ms > self.floor_ms} if is_complete else known)
        self.sent, self.last_sent_ms = self.sent + 1, now_ms
