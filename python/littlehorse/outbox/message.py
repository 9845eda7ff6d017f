"""Defines what a row of the outbox asks for. Later releases must read its stored form (09/E-2520)."""

from __future__ import annotations

import base64
import hashlib
import json
import time
import uuid
from dataclasses import dataclass, field, fields
from typing import Literal, Self, get_args

from littlehorse.model import VariableValue

Kind = Literal["workflow", "job", "event", "run-event"]

TITLE_LENGTH_MAX = 255
"""Length of the column that tells people what a row is."""


def now_ms() -> int:
    """Returns the time of this machine, in ms since the epoch."""
    return time.time_ns() // 1_000_000


def stream_of(key: str) -> str:
    """Returns the name under which the rows of a key are kept in order. Its length is the same for all keys."""
    return hashlib.sha256(key.encode(errors="surrogatepass")).hexdigest()[:32]


@dataclass(slots=True)
class Message:
    """A start or an event, with its values in the form in which the server gets them."""

    kind: Kind
    name: str
    """Name of the workflow, the task or the event."""
    key: str
    """Key of the run, or the correlation key of an event."""
    values: dict[str, VariableValue]
    """The inputs by their names, or the content of an event by the event's name."""
    id: str = field(default_factory=lambda: uuid.uuid4().hex)
    """The `request_id` or `event_id` by which the server recognises a repetition."""
    created_ms: int = field(default_factory=now_ms)
    schema: str = ""
    """JSON Schema of the values if they contain records, whose fields another version may name differently."""
    is_untyped: bool = False
    """Whether the caller had only the name of the workflow or task, and so did not know the types of its inputs."""
    options_of_key: dict[str, str] = field(default_factory=dict)
    delay_seconds: float = 0
    retries: int | None = None
    timeout_seconds: int | None = None
    expiry_seconds: int | None = None
    backoff: str = ""
    """An ExponentialBackoffRetryPolicy in Base64."""
    attempt_options: str = ""
    """An AttemptOptions in Base64."""

    @property
    def stream(self) -> str:
        """See `stream_of`."""
        return stream_of(self.key)

    @property
    def title(self) -> str:
        """Describes the message without its values, in characters that every database stores."""
        return f"{self.kind} {self.name!a} for the key {self.key!a}"[:TITLE_LENGTH_MAX]

    def encode(self) -> str:
        """Returns the stored form, which is JSON in ASCII."""
        stored = {attribute.name: getattr(self, attribute.name) for attribute in fields(self)}
        stored["values"] = _encoded(self.values)
        if not self.attempt_options:  # a sender of 0.5.0 can then read the row
            del stored["attempt_options"]
        return json.dumps(stored, separators=(",", ":"))

    @classmethod
    def decode(cls, text: str) -> Self:
        """Parses the stored form. Raises ValueError for a damaged one, and for one with parts of a later release."""
        try:
            stored = json.loads(text)
            stored["values"] = _decoded(stored["values"])
            stored.pop("text_values", None)  # 0.5.0 has added a second form of the inputs with files
            message = cls(**stored)
        except Exception as error:
            raise ValueError(f"The row is damaged, or needs a later release ({type(error).__name__})") from error
        if message.kind not in get_args(Kind):
            raise ValueError(f"The row needs a later release, which knows the kind {message.kind!r}")
        return message


def _encoded(values: dict[str, VariableValue]) -> dict[str, str]:
    return {name: base64.b64encode(value.SerializeToString()).decode() for name, value in values.items()}


def _decoded(stored: dict[str, str]) -> dict[str, VariableValue]:
    return {name: VariableValue.FromString(base64.b64decode(data)) for name, data in stored.items()}
