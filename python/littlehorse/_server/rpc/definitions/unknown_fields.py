"""Finds fields in definitions that the contract does not have, which clients of a later LittleHorse may send."""

from __future__ import annotations

from collections.abc import Iterator

from google.protobuf.message import Message
from google.protobuf.unknown_fields import UnknownFieldSet

from littlehorse._process.loggers import logger_of
from littlehorse._server.errors import Code, RpcError

logger = logger_of(__name__)

# Name of a message, and number of one of its fields.
Field = tuple[str, int]

_STRUCT_RESULTS = "user tasks whose result is a Struct"
# The features that fields of LittleHorse 1.4 belong to. Without them, a form would be empty and its answers lost, or a
# Struct could have several fields of one group. The frontend checks the answers.
REFUSED_FIELDS = {
    ("PutUserTaskDefRequest", 4): _STRUCT_RESULTS,
    ("PutUserTaskDefRequest", 5): _STRUCT_RESULTS,
    ("UserTaskNode", 8): _STRUCT_RESULTS,
    ("StructFieldDef", 5): "OneOf groups in Structs",
}
# Our own additions to the contract, which `proto/admin/retry_extensions.proto` describes.
_OWN_FIELDS = {
    ("ExponentialBackoffRetryPolicy", 1145),
    ("ExponentialBackoffRetryPolicy", 1146),
    ("TaskNode", 1900),
    ("WorkflowRetentionPolicy", 1110),
}
# Limits the memory and the lines of the log that one client can cause.
LOGGED_FIELDS_MAX = 100


class UnknownFields:
    """Checks the definitions that one server receives."""

    def __init__(self) -> None:
        self._logged: set[Field] = set()

    def check(self, rpc: str, request: Message) -> None:
        """Raises UNIMPLEMENTED for a feature of LittleHorse 1.4. Logs each other unknown field once."""
        fields = set(_unknown_fields(request)) - _OWN_FIELDS
        if refused := fields.intersection(REFUSED_FIELDS):
            message, number = min(refused)
            raise RpcError(
                Code.UNIMPLEMENTED,
                f"This server does not support {REFUSED_FIELDS[message, number]}, a feature of LittleHorse 1.4 "
                f"(field {number} of {message}).",
            )
        for message, number in sorted(fields - self._logged)[: max(0, LOGGED_FIELDS_MAX - len(self._logged))]:
            self._logged.add((message, number))
            logger.warning(
                "%s has field %d of %s, which LittleHorse 1.3 does not have; it has no effect", rpc, number, message
            )


def _unknown_fields(request: Message) -> Iterator[Field]:
    # Almost no request has unknown fields. Comparing sizes finds that out without visiting each message in Python.
    known = type(request)()
    known.CopyFrom(request)
    known.DiscardUnknownFields()
    pending = [request] if known.ByteSize() != request.ByteSize() else []
    while pending:
        message = pending.pop()
        unknown = UnknownFieldSet(message)
        yield from ((message.DESCRIPTOR.name, unknown[index].field_number) for index in range(len(unknown)))
        for field, value in message.ListFields():
            if isinstance(value, Message):
                pending.append(value)
            elif field.message_type is not None:
                items = value.values() if field.message_type.GetOptions().map_entry else value
                pending.extend(item for item in items if isinstance(item, Message))
