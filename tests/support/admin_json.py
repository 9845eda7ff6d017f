"""Calls administrative RPCs with the JSON form of their messages, as `lh --output json` prints it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import grpc
from google.protobuf.json_format import MessageToDict
from google.protobuf.message import Message
from google.protobuf.struct_pb2 import Struct

from littlehorse._connection.admin.client import request_class, rpc_on
from littlehorse._connection.admin.struct_form import from_struct, has_struct_form, to_struct


def request_of(rpc: str, fields: Mapping[str, Any]) -> Message:
    """Returns the request with these fields. Raises InvalidStruct for a field that it lacks."""
    struct = Struct()
    struct.update(fields)
    request: Message = from_struct(struct, request_class(rpc))
    return request


def as_json(response: Message) -> dict[str, Any]:
    """Returns the JSON form of a response."""
    return MessageToDict(to_struct(response) if has_struct_form(type(response)) else response)


def call_admin(channel: grpc.Channel, rpc: str, request: Message | Mapping[str, Any], seconds: float) -> dict[str, Any]:
    """Calls an RPC with a message or its fields."""
    message = request if isinstance(request, Message) else request_of(rpc, request)
    return as_json(rpc_on(channel, rpc)(message, timeout=seconds))
