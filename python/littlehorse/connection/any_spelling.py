"""Asks `SearchWfRun` to find names in any spelling (07/V-20), in a field that other servers ignore."""

from __future__ import annotations

from typing import Any

from google.protobuf.unknown_fields import UnknownFieldSet

from littlehorse.model.service_pb2 import SearchWfRunRequest

_FIELD = 180
_TRUE = b"\xa0\x0b\x01"
"""That field with the value 1."""


def with_any_spelling(request: SearchWfRunRequest) -> SearchWfRunRequest:
    """Returns a copy of a search that is made for a person."""
    return SearchWfRunRequest.FromString(request.SerializeToString() + _TRUE)


def wants_any_spelling(request: SearchWfRunRequest) -> bool:
    """Returns whether a search is such a copy."""
    fields: Any = UnknownFieldSet(request)
    return any(each.field_number == _FIELD for each in fields)
