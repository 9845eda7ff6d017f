"""Sends arbitrary bytes to the Python edge: an input is a few cold RPCs in a separate tenant.

Invariants: each call returns the message of the contract, or is rejected with a message and a status other than that
of an internal error; a rejected call changes no definition; an acknowledged definition can be read, and registering it
again returns the same response.
"""

import itertools
import shutil
import tempfile
from pathlib import Path
from types import TracebackType

from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from littlehorse._server.app import Server
from littlehorse._server.definitions import Definitions, Kind
from littlehorse._server.engine import keys
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.rpc.table import TABLE
from littlehorse._server.settings.config import from_arguments
from littlehorse.model import service_pb2
from tests.fuzz.message_source import MessageSource

METHODS = service_pb2.DESCRIPTOR.services_by_name["LittleHorse"].methods_by_name
RPCS = sorted(TABLE)
PUTS = {name: name.replace("Put", "Get", 1) for name in RPCS if name.startswith("Put")}
# Repeating one of these is rejected, or comes from a caller that has just lost the permission.
ONCE = {"PutPrincipal"}
REFUSALS = {
    Code.INVALID_ARGUMENT,
    Code.NOT_FOUND,
    Code.ALREADY_EXISTS,
    Code.FAILED_PRECONDITION,
    Code.PERMISSION_DENIED,
}
CALLS_MAX = 8
IN_TENANT = [kind for kind in Kind if kind not in (Kind.TENANT, Kind.PRINCIPAL, Kind.SERVER)]


class ColdEdge:
    """Cold RPCs over a real engine and real stores, in a temporary folder."""

    def __init__(self) -> None:
        self._folder = Path(tempfile.mkdtemp(prefix="lh-edge-"))
        config = from_arguments(["--data-dir", str(self._folder / "data"), "--listen", "127.0.0.1:0"], "fuzz")
        self._server = Server(config)
        self._server.start()
        self._definitions = Definitions(self._server._engine, keys)
        self._tenants = itertools.count()

    def __enter__(self) -> "ColdEdge":
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._server.stop()
        shutil.rmtree(self._folder)

    def one_input(self, data: bytes) -> int:
        """Makes the calls encoded in these bytes; returns how many succeeded. AssertionError if a check fails."""
        tenant = f"tenant-{next(self._tenants)}"
        source = MessageSource(data)
        succeeded = 0
        for _ in range(CALLS_MAX):
            if source.is_empty:
                break
            rpc = RPCS[source.number(len(RPCS))]
            is_built = source.number(4) > 0
            request = (
                source.message(METHODS[rpc].input_type).SerializeToString(deterministic=True)
                if is_built
                else source.take(source.number(256))
            )
            succeeded += self.call(tenant, rpc, request) is not None
        return succeeded

    def call(self, tenant: str, rpc: str, request: bytes) -> Message | None:
        """Makes one call and checks the invariants; returns None if it was rejected."""
        before = self._all(tenant)
        reply = self._call_or_error(tenant, rpc, request)
        if isinstance(reply, RpcError):
            assert reply.code in REFUSALS, f"{rpc}: {reply}"
            assert reply.message.strip(), f"{rpc} was refused without a word"
            assert self._all(tenant) == before, f"{rpc} was refused, but changed something"
            return None
        if rpc in PUTS:
            if rpc not in ONCE:
                again = self._call(tenant, rpc, request)
                assert again == reply, f"{rpc} again: {again} instead of {reply}"
            stored = self._call(tenant, PUTS[rpc], self._id_of(rpc, reply).SerializeToString())
            assert stored == reply, f"{PUTS[rpc]}: {stored} instead of {reply}"
        elif not rpc.startswith("Delete"):
            assert self._all(tenant) == before, f"{rpc} only reads, but changed something"
        return reply

    def _call_or_error(self, tenant: str, rpc: str, request: bytes) -> Message | RpcError:
        try:
            return self._call(tenant, rpc, request)
        except RpcError as error:
            return error

    def _call(self, tenant: str, rpc: str, request: bytes) -> Message:
        return GetMessageClass(METHODS[rpc].output_type).FromString(
            self._server._cold(rpc, request, tenant, "anonymous")
        )

    def _id_of(self, rpc: str, reply: Message) -> Message:
        if rpc == "PutUserTaskDef":
            wanted = GetMessageClass(METHODS["GetUserTaskDef"].input_type)
            return wanted(name=getattr(reply, "name"), version=getattr(reply, "version"))  # noqa: B009
        found: Message = getattr(reply, "id")  # noqa: B009
        return found

    def _all(self, tenant: str) -> list[tuple[bytes, int, bytes]]:
        stored = itertools.chain.from_iterable(self._definitions.all(kind, tenant) for kind in IN_TENANT)
        return [(one.key, one.version, one.value) for one in stored]
