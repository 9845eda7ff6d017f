"""Reads the stored definitions of a whole deployment in a few calls (02/E-6120)."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, cast

import grpc
from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from littlehorse._connection.admin.client import SERVICE, is_admin_rpc, request_class
from littlehorse._connection.admin.definition_owners_pb2 import ReadDefinitionsRequest, ReadDefinitionsResponse
from littlehorse._connection.reads import NOT_FOUND, PERMISSION_DENIED, Call, find
from littlehorse._connection.rpc import Rpc
from littlehorse._connection.rpc_table import RPC
from littlehorse.model import service_pb2

_CONTRACT = service_pb2.DESCRIPTOR.services_by_name["LittleHorse"]


class _NotFound(grpc.RpcError):
    """The error that the single RPC would have raised."""

    def code(self) -> grpc.StatusCode:
        return NOT_FOUND

    def details(self) -> str:
        return str(self)


class StoredDefinitions:
    """A `Call` that answers the requests which it has read ahead, and passes on all others.

    Its answers do not follow later writes, so each stage of a deployment has an instance of its own.
    """

    def __init__(self, call: Call) -> None:
        self._call = call
        self._answers: dict[tuple[str, bytes], ReadDefinitionsResponse.Answer] = {}
        self._is_refused = False

    def read_ahead(self, rpc: str, names: Iterable[str]) -> None:
        """Reads what an RPC returns for these names, as far as the server offers that. Raises grpc.RpcError."""
        unread = list(names)
        while unread and not self._is_refused:
            request = ReadDefinitionsRequest(rpc=rpc, names=unread)
            response = find(self._call, RPC.ReadDefinitions, request, PERMISSION_DENIED)
            self._is_refused = response is None
            if response is None or not response.answers:
                return
            for name, answer in zip(unread, response.answers, strict=False):
                self._answers[_key(rpc, name)] = answer
            del unread[: len(response.answers)]

    def __call__[Request, Response](self, rpc: Rpc[Request, Response], request: Request) -> Response:
        """See `Call`."""
        answer = self._answers.get((rpc, cast(Message, request).SerializeToString()))
        if answer is None:
            return self._call(rpc, request)
        if answer.HasField("not_found"):
            raise _NotFound(answer.not_found)
        method = (SERVICE if is_admin_rpc(rpc) else _CONTRACT).methods_by_name[rpc]
        return cast(Response, GetMessageClass(method.output_type).FromString(answer.response))

    def known[Response](self, rpc: Rpc[Any, Response], name: str) -> Response | None:
        """Returns a definition that was read ahead; None if it does not exist or was not read."""
        return find(self, rpc, request_class(rpc)(name=name)) if _key(rpc, name) in self._answers else None

    def is_missing(self, rpc: str, name: str) -> bool:
        """Returns whether a definition was read ahead, and does not exist."""
        answer = self._answers.get(_key(rpc, name))
        return answer is not None and answer.HasField("not_found")


def _key(rpc: str, name: str) -> tuple[str, bytes]:
    return rpc, request_class(rpc)(name=name).SerializeToString()
