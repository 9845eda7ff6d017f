"""Keeps the requests of past turns as the model has read them, whatever code has changed since.

A *turn* is one request to the model with the tool calls of its response. When the agent's loop starts over, Pydantic AI
builds all earlier requests again, with the code and the tools of the current release.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

from pydantic import TypeAdapter
from pydantic_ai import ModelRequest
from pydantic_ai.durable_exec import JSON_CODEC

from littlehorse.pydantic_ai.steps import TurnSteps

_REQUEST = TypeAdapter(ModelRequest)
_NOTICE = "tool-availability-delta"
"""Kind of the part with which Pydantic AI tells the model that tools have come or gone."""


class RecordedRequests:
    """Records the request of each turn, or replaces its parts with the recorded ones."""

    def __init__(self, steps: TurnSteps) -> None:
        self._steps = steps
        self._request = ModelRequest(parts=[])
        self._first_parts: list[Any] = []
        self._timestamp: str | None = None
        """The time at which the turn first began. Records of earlier releases have none."""

    def begin_turn(self, request: ModelRequest) -> None:
        """Handles the request as the previous turn has produced it."""
        key = f"{self._steps.turn}/request"
        if (record := self._steps.journal.records.get(key)) is None:
            record = _as_read(request.parts) | {"timestamp": datetime.now(UTC).isoformat()}
            self._steps.journal.note(key, record)
        else:
            request.parts = _recorded_parts(request, record)
        self._timestamp = record.get("timestamp")
        self._request, self._first_parts = request, list(request.parts)

    def before_sending(self, *, is_replayed: bool) -> None:
        """Records the notices that were added since `begin_turn`, or restores the recorded notices in a replay.

        So if a release has other tools, the model learns that in the next new request, and not in a past request.
        """
        if self._timestamp:
            # Pydantic AI has just dated the request. With that time, each replay would change every past message.
            self._request.timestamp = datetime.fromisoformat(self._timestamp)
        key = f"{self._steps.turn}/notices"
        first = set(map(id, self._first_parts))
        notices = [part for part in self._request.parts if part.part_kind == _NOTICE and id(part) not in first]
        record = self._steps.journal.records.get(key)
        if (record or _as_read([])) == (current := _as_read(notices)):
            return
        if not is_replayed:
            self._steps.journal.note(key, current)
        else:
            others = [part for part in self._request.parts if not any(part is notice for notice in notices)]
            self._request.parts = [*others, *(JSON_CODEC.load(ModelRequest, record).parts if record else ())]


def _as_read(parts: Sequence[Any]) -> Any:
    """Returns a request as JSON. Results of tools have the aliases of their fields, as for the model."""
    return _REQUEST.dump_python(ModelRequest(parts=parts), mode="json", by_alias=True)


def _recorded_parts(live: ModelRequest, record: dict[str, Any]) -> list[Any]:
    """Returns the recorded parts. An equal part of `live` is preferred, since it is not reduced to JSON."""
    parts: list[Any] = list(JSON_CODEC.load(ModelRequest, record).parts)
    part: Any
    for index, part in enumerate(live.parts[: len(parts)]):
        if type(part) is type(parts[index]) and hasattr(part, "timestamp"):
            dated = replace(part, timestamp=parts[index].timestamp)
            if _as_read([dated])["parts"] == [record["parts"][index]]:
                parts[index] = dated
    return parts
