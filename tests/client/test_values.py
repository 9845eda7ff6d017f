"""Conversion of values and form results, without a server."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta, timezone

import pytest
from google.protobuf.timestamp_pb2 import Timestamp

from littlehorse.client.errors import InvalidRequest
from littlehorse.client.forms import Field, answers_for
from littlehorse.client.values import read, timestamp
from littlehorse.model import VariableValue

NOON = datetime(2026, 12, 24, 12, tzinfo=UTC)


def test_moments_keep_their_zone() -> None:
    """They arrive as aware UTC times; a naive one is rejected, because it could be hours off."""
    assert read(VariableValue(utc_timestamp=Timestamp(seconds=int(NOON.timestamp())))) == NOON
    assert timestamp(NOON.astimezone(timezone(timedelta(hours=1)))) == timestamp(NOON)
    with pytest.raises(ValueError, match="no time zone"):
        timestamp(datetime(2026, 12, 24, 12))


def test_answers_take_the_types_of_their_fields() -> None:
    """An int is accepted for a float field, and None becomes the NULL that empties a field (06/U-31, 06/E-5320)."""
    fields = (Field("days", "Days", float, True, ""), Field("note", "Note", str, False, ""))
    assert answers_for(fields, {"days": 2, "note": None}) == {
        "days": VariableValue(double=2.0),
        "note": VariableValue(),
    }
    with pytest.raises(InvalidRequest, match="no field colour; it has days, note"):
        answers_for(fields, {"colour": "green"})
