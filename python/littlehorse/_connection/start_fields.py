"""Writes and reads the fields that our server adds to a start and to its response. Other servers ignore them."""

from __future__ import annotations

from typing import Any

from google.protobuf.unknown_fields import UnknownFieldSet
from google.protobuf.wrappers_pb2 import StringValue

from littlehorse._connection.admin.run_outcome_pb2 import RunOutcome
from littlehorse._text.keys import Key, key_text
from littlehorse.model import RunWfRequest, WfRun

_GIVEN_KEY_TAG = b"\x82\x64"
_RESULT_SCHEMA_TAG = b"\x8a\x64"
"""The tags of the fields 1600 and 1601 of a RunWfRequest (rust/lh_proto/build.rs)."""
_SAME_INPUTS = b"\xa0\x6a\x01"
"""The field 1700 of a RunWfRequest with the value true."""
_CALL_KEY_TAG = b"\xaa\x6a"
"""The tag of its field 1701."""
_OUTCOME_FIELD = 1000

_KEY_BYTES_MAX = 4_096
"""Size of the longest key that the server stores. A run with a longer one shows the id of its key."""


def with_key(request: RunWfRequest, key: Key | None) -> RunWfRequest:
    """Has the server compare the inputs if the key is in use (03/E-7060). Returns the request.

    It also adds the key, if that differs from the id which was derived from it (03/E-6308).
    """
    if key is None:
        return request
    request.MergeFromString(_SAME_INPUTS)
    if (text := key_text(key)) == request.id:
        return request
    encoded = text.encode(errors="replace")
    is_storable = len(encoded) <= _KEY_BYTES_MAX and encoded.decode() == text  # UTF-8 has no lone surrogates
    return _with_text(request, _GIVEN_KEY_TAG, text) if is_storable else request


def with_call_key(request: RunWfRequest, call_key: str) -> RunWfRequest:
    """Adds the key from which the run derives those of its tasks, for a start that can be repeated (04/E-7002)."""
    return _with_text(request, _CALL_KEY_TAG, call_key)


def with_result_schema(request: RunWfRequest, schema: str) -> RunWfRequest:
    """Adds the schema of the result that the caller of a job expects, if any (03/E-6307). Returns the request."""
    return _with_text(request, _RESULT_SCHEMA_TAG, schema) if schema else request


def unknown_inputs_of(started: WfRun) -> list[str]:
    """Returns the fields of the inputs that a new run ignores, from the response to its start (03/E-6304)."""
    added: Any = UnknownFieldSet(started)
    names: list[str] = []
    for field in added:
        if field.field_number == _OUTCOME_FIELD:
            names += RunOutcome.FromString(field.data).unknown_fields
    return names


def _with_text(request: RunWfRequest, tag: bytes, text: str) -> RunWfRequest:
    # Protobuf encodes the length of the text. The wrapper's one-byte tag is then replaced.
    request.MergeFromString(tag + StringValue(value=text).SerializeToString()[1:])
    return request
