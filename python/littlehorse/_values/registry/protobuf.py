"""Registers the messages of Protocol Buffers. Other programs see their canonical JSON."""

from __future__ import annotations

from typing import Any

from google.protobuf import descriptor_pool, json_format, message_factory
from google.protobuf.message import Message

from littlehorse._values.registry.encodings import TypeEncoding, add_encoding
from littlehorse.model.object_id_pb2 import WfRunId
from littlehorse.model.type_definition_pb2 import VariableValue


def _full_name(message: Message) -> str:
    return message.DESCRIPTOR.full_name


def message_encoding(annotated: type[Message] = Message) -> TypeEncoding:
    """Returns the encoding for an annotation. The details can name only a message that the program has loaded."""

    def build(data: Any, name: str = "") -> Message:
        cls = annotated
        if cls is Message:
            cls = message_factory.GetMessageClass(descriptor_pool.Default().FindMessageTypeByName(name))
        return json_format.ParseDict(data, cls(), ignore_unknown_fields=True)

    is_object = annotated is not Message and annotated.DESCRIPTOR.file.package != "google.protobuf"
    simpler = dict[str, Any] if is_object else Any
    return TypeEncoding(
        "protobuf", annotated, json_format.MessageToDict, build, simpler, _full_name, is_working_object=True
    )


add_encoding(message_encoding())
for _cls in (VariableValue, WfRunId):  # the contract has its own encodings for them
    add_encoding(TypeEncoding(_cls.__name__, _cls, str, None, is_passed=False))
