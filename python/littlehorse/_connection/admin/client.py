"""Calls the administrative RPCs of a server, for `lh`, the dashboard and the servers of a cluster."""

from __future__ import annotations

from collections.abc import Awaitable, Sequence
from typing import Any, cast, overload

import grpc
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from littlehorse._connection.admin.admin_pb2 import DESCRIPTOR
from littlehorse._connection.reads import Call
from littlehorse._connection.rpc import AnyRpc, Method, Rpc
from littlehorse.model import service_pb2

SERVICE = DESCRIPTOR.services_by_name["Admin"]
_CONTRACT = service_pb2.DESCRIPTOR.services_by_name["LittleHorse"]


def is_admin_rpc(rpc: str) -> bool:
    """Returns whether an RPC is administrative, i.e. no part of the contract."""
    return rpc in SERVICE.methods_by_name


def request_class(rpc: str) -> Any:
    """Returns the class of the request of an RPC of either service."""
    return GetMessageClass((SERVICE if is_admin_rpc(rpc) else _CONTRACT).methods_by_name[rpc].input_type)


@overload
def rpc_on[Request, Response](channel: grpc.Channel, rpc: Rpc[Request, Response]) -> Method[Request, Response]: ...
@overload
def rpc_on[Request, Response](
    channel: grpc.aio.Channel, rpc: Rpc[Request, Response]
) -> Method[Request, Awaitable[Response]]: ...
def rpc_on(channel: Any, rpc: AnyRpc) -> Any:
    """Returns a function that calls an RPC of either service on a channel, which may be synchronous or for asyncio."""
    method = (SERVICE if is_admin_rpc(rpc) else _CONTRACT).methods_by_name[rpc]
    return channel.unary_unary(
        f"/{method.containing_service.full_name}/{rpc}",
        request_serializer=GetMessageClass(method.input_type).SerializeToString,
        response_deserializer=GetMessageClass(method.output_type).FromString,
    )


def calls_on(channel: grpc.Channel, seconds: float) -> Call:
    """Returns a function that calls RPCs of either service by name, each with this timeout."""
    return lambda rpc, request: rpc_on(channel, rpc)(request, timeout=seconds)


class AdminClient:
    """Calls RPCs by name on a channel, which stays open. Failed calls raise `grpc.RpcError`."""

    def __init__(self, channel: grpc.Channel) -> None:
        self._channel = channel

    def call[Request, Response](
        self, rpc: Rpc[Request, Response], request: Request, seconds: float, metadata: Sequence[tuple[str, str]] = ()
    ) -> Response:
        """Calls an RPC with this timeout; returns its response, a message as `proto/admin/admin.proto` declares it."""
        method = SERVICE.methods_by_name[rpc]
        given = cast(Message, request).DESCRIPTOR
        if given.full_name != method.input_type.full_name:
            raise TypeError(f"the request of {rpc} is a {method.input_type.name}, not a {given.name}")
        return rpc_on(self._channel, rpc)(request, timeout=seconds, metadata=tuple(metadata))
