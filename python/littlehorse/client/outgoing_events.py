"""Checks the options with which a program sends an event to a run (09/E-6403)."""

from __future__ import annotations

import inspect
import warnings
from typing import Literal, NamedTuple

from littlehorse.client.keys import Key, id_of_event
from littlehorse.model import WfRunId

IfMissing = Literal["keep", "raise"]

MISSING_RUN = (
    "There is no run %s, so the event %s is kept until one starts. The key of a child run counts only within its "
    'parent: use the id of such a run. Pass if_missing="keep" or if_missing="raise" to say what should happen'
)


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
        if_missing: IfMissing | None,
        key: Key | None,
    ) -> None:
        if if_missing not in (None, "keep", "raise"):
            raise ValueError(f'if_missing is "keep" or "raise", not {if_missing!r}')
        self.name = name
        self.content = content
        self.id = event_id_in(event_id, key)
        self.correlation_key = correlation_key
        self.if_missing = if_missing
        self.refuses_reuse = event_id is not None
        """Whether another event with its id is an error. Released programs rely on `key` to send only the first."""
        self.has_ambiguous_key = key is not None and correlation_key is None
        """Whether the sender may have meant `key` as the key in `receive(name, key=...)`."""


def event_id_in(event_id: Key | None, key: Key | None) -> Key | None:
    """Returns the id of an event, which a program gives under either name. Raises TypeError and ValueError."""
    if key is not None and event_id is not None:
        raise TypeError("key is the former name of event_id: give only event_id")
    return key if event_id is None else id_of_event(event_id)


def warn_of_ambiguous_key(name: str) -> None:
    """Warns at the line of the program that has passed `key` for an event which its run awaits with keys."""
    frame, level = inspect.currentframe(), 1
    while frame is not None and frame.f_globals.get("__name__", "").startswith("littlehorse."):
        frame, level = frame.f_back, level + 1
    text = (
        f"key= only identifies the event {name}, so any receive({name!r}, key=...) of the run may take it. "
        "Pass correlation_key= to choose the wait, or event_id= to identify the event"
    )
    warnings.warn(text, FutureWarning, stacklevel=level)
