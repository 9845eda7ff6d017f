"""Calls RPCs by name, with the token and the tenant of any caller."""

from __future__ import annotations

import re
from collections.abc import Iterator
from types import TracebackType
from typing import Any

import grpc
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from littlehorse._connection.admin import admin_pb2
from littlehorse.model import (
    ACLAction,
    ACLResource,
    LittleHorseStub,
    PutPrincipalRequest,
    ServerACL,
    ServerACLs,
)

SECONDS = 30.0
# This RPC waits for an event, so a permitted call may time out.
TIMEOUTS = {"AwaitWorkflowEvent": 2.0}
ADMIN = "root"
ADMIN_SERVICE = admin_pb2.DESCRIPTOR.services_by_name["Admin"]


def acls(*grants: tuple[str, str], **filter: str) -> ServerACLs:
    """Returns one entry for each resource and action."""
    found = [
        ServerACL(resources=[ACLResource.Value(resource)], allowed_actions=[ACLAction.Value(action)], **filter)
        for resource, action in grants
    ]
    return ServerACLs(acls=found)


ALL_PERMISSIONS = acls(("ACL_ALL_RESOURCES", "ALL_ACTIONS"))


class Callers:
    """One connection for all callers. The token of a call identifies the caller; it is the name of a principal."""

    def __init__(self, address: str, credentials: grpc.ChannelCredentials | None = None) -> None:
        self.address = address
        self._channel = grpc.secure_channel(address, credentials) if credentials else grpc.insecure_channel(address)
        self._stub = LittleHorseStub(self._channel)

    def __enter__(self) -> Callers:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._channel.close()

    def lock(self) -> None:
        """Removes all permissions from `anonymous` and gives them to ADMIN (08/P-11)."""
        self.put(ADMIN, ADMIN, ALL_PERMISSIONS)
        self.put(ADMIN, "anonymous", ServerACLs())

    def put(self, caller: str, name: str, rights: ServerACLs, **of_tenants: ServerACLs) -> None:
        """Stores a principal with these permissions."""
        self.call(caller, "PutPrincipal", self.request(name, rights, **of_tenants))

    @staticmethod
    def request(name: str, rights: ServerACLs, **of_tenants: ServerACLs) -> PutPrincipalRequest:
        """Returns a request that stores a principal with these permissions, whether or not it exists."""
        return PutPrincipalRequest(id=name, global_acls=rights, per_tenant_acls=of_tenants, overwrite=True)

    def call(self, caller: str, rpc: str, request: Any, tenant: str | None = None) -> Any:
        """Calls a unary RPC, of the admin service if it is not in the contract; returns the response."""
        if method := ADMIN_SERVICE.methods_by_name.get(rpc):
            call = self._channel.unary_unary(
                f"/{ADMIN_SERVICE.full_name}/{rpc}",
                request_serializer=type(request).SerializeToString,
                response_deserializer=GetMessageClass(method.output_type).FromString,
            )
        else:
            call = getattr(self._stub, rpc)
        return call(request, timeout=SECONDS, metadata=_metadata(caller, tenant))

    def stream(self, caller: str, rpc: str, requests: Iterator[bytes]) -> Any:
        """Opens a streaming RPC with serialized messages."""
        path = f"/littlehorse.LittleHorse/{rpc}"
        return self._channel.stream_stream(path)(requests, timeout=SECONDS, metadata=_metadata(caller, None))

    def code(self, caller: str | None, rpc: str, tenant: str | None = None, request: Message | None = None) -> str:
        """Returns the status of a call, with an empty request by default.

        The names of other services' RPCs begin with the service.
        """
        path = f"/{rpc}" if "/" in rpc else f"/littlehorse.LittleHorse/{rpc}"
        message = b"" if request is None else request.SerializeToString()
        options: dict[str, Any] = {"timeout": TIMEOUTS.get(rpc, SECONDS), "metadata": _metadata(caller, tenant)}
        try:
            if rpc == "PollTask":
                list(self._channel.stream_stream(path)(iter([message]), **options))
            else:
                self._channel.unary_unary(path)(message, **options)
        except grpc.RpcError as error:
            return str(error.code().name)
        return "OK"


def _metadata(caller: str | None, tenant: str | None) -> list[tuple[str, str]]:
    metadata = [] if caller is None else [("authorization", f"Bearer {caller}")]
    return metadata if tenant is None else [*metadata, ("tenantid", tenant)]


def principal_with(grant: tuple[str, str]) -> str:
    """Returns the name of the principal that has exactly this permission."""
    return re.sub("_", "-", "-".join(grant).lower())
