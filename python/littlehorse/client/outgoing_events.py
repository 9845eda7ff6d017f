"""Checks the options with which a program sends an event to a run (09/E-6403)."""

from __future__ import annotations

from typing import Literal, NamedTuple

from littlehorse.client.keys import Key, id_of_event
from littlehorse.model import WfRunId

IfMissing = Literal["keep", "raise"]


def is_kept(if_missing: IfMissing) -> bool:
    """Returns whether the server stores an event even if no run is open. Raises ValueError."""
    if if_missing not in ("keep", "raise"):
        raise ValueError(f'if_missing is "keep" or "raise", not {if_missing!r}')
    return if_missing == "keep"


class Recipient(NamedTuple):
    """The run that gets an event."""

    id: WfRunId
    started_ms: int | None = None
    """Its start, or 0 if only its existence is known. None if it may not exist yet."""
    is_of_key: bool = False
    """Whether it was found as the latest run of a key, so that an event of an earlier run counts as sent."""


class OutgoingEvent:
    """An event with the options of `Run.send_event`. Creating it raises TypeError and ValueError."""

    def __init__(
        self,
        name: str,
        content: object,
        *,
        event_id: Key | None,
        correlation_key: Key | None,
        if_missing: IfMissing,
    ) -> None:
        self.name = name
        self.content = content
        self.id = id_of_event(event_id)
        self.correlation_key = correlation_key
        self.keeps = is_kept(if_missing)
