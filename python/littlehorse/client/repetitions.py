"""Recognises an idempotency key that is used again with other values.

Answering such a request as a repetition would make its sender believe that the new values were accepted. But the server
converts and masks values before it stores them, so these functions only report differences that are certain.
"""

from __future__ import annotations

import json
from datetime import datetime
from typing import Any, NamedTuple

from littlehorse._connection.reads import ABSENT_CODES, Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.declared.schemas import event_schema_in, fetch_version
from littlehorse._values.converter import ValueMismatch
from littlehorse._values.converter.json_schema import WRAPPED, Schema
from littlehorse._values.files.name import without_keys
from littlehorse._values.readers.schema_values import unwrapped
from littlehorse.client.catalog.readers import _comparing_reader_of
from littlehorse.client.catalog.schemas import jsonable
from littlehorse.client.values import read
from littlehorse.model import ExternalEvent, NodeRun, NodeRunId, VariableValue

OTHER_CONTENT = "other content"

_MASK = VariableValue(str="*****")


class Difference(NamedTuple):
    """What distinguishes an event from the one that has used its id."""

    text: str
    """Completes "an event with", such as `other content`."""
    is_certain: bool


def fetch_difference(
    call: Call, earlier: ExternalEvent, content: VariableValue, correlation_key: str | None
) -> Difference | None:
    """Compares an event for a run with the earlier one that has its id; None for a repetition (09/E-6314)."""
    sent, stored = comparable(content), comparable(earlier.content)
    if differs(sent, stored):
        schema = event_schema_in(fetch_version(call, earlier.id.wf_run_id), earlier.id.external_event_def_id.name)
        if not schema or differs_by_schema(sent, stored, schema):
            # The server may have converted the content by a schema that the sender cannot read, or masked a field.
            is_masked = _MASK.str.encode() in stored.SerializeToString()
            return Difference(OTHER_CONTENT, is_certain=schema is not None and not is_masked)
    if correlation_key is None:
        return None
    waited_key = _fetch_waited_key(call, earlier)
    if waited_key == correlation_key:
        return None
    return Difference("another correlation key", is_certain=waited_key is not None)


def comparable(value: VariableValue) -> VariableValue:
    """Returns a copy without the keys of uploads, and without type notes, which the server does not always show."""
    plain = VariableValue.FromString(without_keys(value.SerializeToString()))
    plain.DiscardUnknownFields()
    return plain


def _fetch_waited_key(call: Call, event: ExternalEvent) -> str | None:
    """Returns the key of the wait that has taken an event, if it is known. The event does not show its own key."""
    if not event.claimed:
        return None
    id = NodeRunId(
        wf_run_id=event.id.wf_run_id, thread_run_number=event.thread_run_number, position=event.node_run_position
    )
    wait = (find(call, RPC.GetNodeRun, id, *ABSENT_CODES) or NodeRun()).external_event
    is_known = wait.external_event_id == event.id and wait.correlation_key and not wait.mask_correlation_key
    return wait.correlation_key if is_known else None


def differs(sent: VariableValue, stored: VariableValue) -> bool:
    """Returns whether the server certainly did not derive `stored` from `sent`.

    The server masks values, also within structs, and replaces null by defaults, so a mask or a null proves nothing.
    """
    case = sent.WhichOneof("value")
    if case is None or stored == _MASK:
        return False
    if case != stored.WhichOneof("value"):
        return bool(_content(sent) != _content(stored))
    if case == "utc_timestamp":  # earlier releases have stored no offset
        return sent.utc_timestamp != stored.utc_timestamp
    if case == "struct":
        fields = stored.struct.struct.fields
        given = sent.struct.struct.fields.items()
        return any(name not in fields or differs(field.value, fields[name].value) for name, field in given)
    if case == "array":
        pairs = zip(sent.array.items, stored.array.items, strict=False)
        return len(sent.array.items) != len(stored.array.items) or any(differs(*pair) for pair in pairs)
    if case == "map":
        ours, theirs = _entries(sent), _entries(stored)
        return ours.keys() != theirs.keys() or any(differs(item, theirs[key]) for key, item in ours.items())
    return bool(_content(sent) != _content(stored))


def differs_by_schema(sent: VariableValue, stored: VariableValue, schema: Schema) -> bool:
    """Like `differs`, for a value whose names, notation and defaults the server has normalised by a schema."""
    normalise = _comparing_reader_of(schema)
    contents = [unwrapped(_content(each)) if schema.get(WRAPPED) else _content(each) for each in (sent, stored)]
    try:
        ours, theirs = map(normalise, contents)
    except ValueMismatch:  # only the server can read it; it never converts between objects, lists and scalars
        kinds = {type(each) if isinstance(each, dict | list) else None for each in contents if each is not None}
        return stored != _MASK and len(kinds) > 1
    is_time = stored.HasField("utc_timestamp")
    return stored != _MASK and (
        datetime.fromisoformat(ours) != datetime.fromisoformat(theirs) if is_time else ours != theirs
    )


def _entries(value: VariableValue) -> dict[object, VariableValue]:
    return {_content(each.key): each.value for each in value.map.entries}


def _content(value: VariableValue) -> Any:
    """Returns the JSON of a value. Every time gets a zone, because the reader of a schema refuses others."""
    return json.loads(json.dumps(jsonable(read(value))), parse_constant=str)  # NaN differs from itself
