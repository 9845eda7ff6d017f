"""Identifies an event with a correlation key, so that the server can tell a further one from a retry (05/E-86)."""

from __future__ import annotations

import uuid

from littlehorse.model import PutExternalEventRequest

EventMetadata = tuple[tuple[str, str], ...]

SENT_BEFORE = "This event was sent before."
"""Details of `ALREADY_EXISTS` for a repeated id. With other details, the key takes one event only (05/E-87)."""

OTHER_CONTENT = "This id has already sent an event with other content."
"""Details for a repeated id whose event has other content (05/E-87)."""

BY_KEY: EventMetadata = (("lh-by-key", "true"),)
"""Metadata of PutExternalEvent for the latest run of a key: an event that an earlier run has got is a repetition."""

OPEN_RUN: EventMetadata = (("lh-open-run", "true"),)
"""Metadata of PutExternalEvent with which the server refuses an event that no run can take (05/E-7520)."""


def event_metadata(event_id: str | None = None) -> EventMetadata:
    """Returns the metadata for a call of PutCorrelatedEvent. Without an id, the event is a new one."""
    return (("lh-event-id", event_id or uuid.uuid4().hex),)


def with_correlation_key(
    request: PutExternalEventRequest, key: str, metadata: EventMetadata
) -> tuple[PutExternalEventRequest, EventMetadata]:
    """Returns the request and the metadata that give the event of a run a correlation key (05/E-6401).

    The key takes the place of the guid, behind a slash. Any other server therefore refuses the event, instead of
    giving it to any wait.
    """
    keyed = PutExternalEventRequest()
    keyed.CopyFrom(request)
    keyed.guid = f"/{key}"
    return keyed, (*metadata, *event_metadata(request.guid))
