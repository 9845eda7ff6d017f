"""Describes a legal hold, which keeps a case from every deletion."""

from __future__ import annotations

from dataclasses import asdict, dataclass
from datetime import UTC, datetime

from littlehorse._connection.admin import legal_holds_pb2
from littlehorse._values.readers.timestamps import from_milliseconds


@dataclass(frozen=True, slots=True)
class LegalHold:
    """A legal hold on a case, which is a run without a parent and all runs below it."""

    run: str
    """The id of that run."""
    number: int
    """Distinguishes the holds of one case, from 1."""
    workflow: str | None
    """None if the run was deleted before the hold, and only its children or its signatures were left."""
    reason: str
    placed_by: str
    placed_at: datetime
    lift_reason: str | None = None
    lifted_by: str | None = None
    lifted_at: datetime | None = None
    """None while the hold is in force."""


def hold_of(message: legal_holds_pb2.LegalHold) -> LegalHold:
    """Converts the message of a hold."""
    lifted = message.lifted if message.HasField("lifted") else None
    return LegalHold(
        run=message.wf_run_id.id,
        number=message.number,
        workflow=message.wf_spec_name or None,
        reason=message.placed.reason,
        placed_by=message.placed.principal,
        placed_at=_time_of(message.placed),
        lift_reason=lifted.reason if lifted else None,
        lifted_by=lifted.principal if lifted else None,
        lifted_at=_time_of(lifted) if lifted else None,
    )


def hold_json(message: legal_holds_pb2.LegalHold) -> dict[str, object]:
    """Returns a hold as `lh`, the HTTP API and the export of a case show it."""
    fields = asdict(hold_of(message)).items()
    return {name: it.isoformat(timespec="milliseconds") if isinstance(it, datetime) else it for name, it in fields}


def _time_of(action: legal_holds_pb2.LegalHold.Action) -> datetime:
    return from_milliseconds(action.time_ms).ToDatetime(tzinfo=UTC)
