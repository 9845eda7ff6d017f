"""Answers clients and other servers while this server has no data and waits for its cluster.

Every call fails at once with UNAVAILABLE, so that clients go to another server. The trailing metadata identify this
process for `littlehorse._server.cluster.membership.discovery`.
"""

from __future__ import annotations

import contextlib
import errno
import socket
import time
import uuid
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any

import grpc

from littlehorse._process.loggers import logger_of
from littlehorse._server.cluster.membership.discovery import BEGINNING_KEY, WAITING_KEY
from littlehorse._server.errors import StartError
from littlehorse._server.settings.listeners import CERTIFICATE, Listener

if TYPE_CHECKING:
    RpcHandler = grpc.GenericRpcHandler[Any, Any]
else:
    RpcHandler = grpc.GenericRpcHandler

logger = logger_of(__name__)

THREADS = 4
CLOSE_TIMEOUT = 10.0
"""How long the system may take to free the ports after the listener was closed."""
POLL_SECONDS = 0.02


class WaitingListener(RpcHandler):
    """Refuses every call. Use it as a context manager; raises StartError if an address cannot be used."""

    def __init__(self, listeners: Sequence[Listener]) -> None:
        self.process = uuid.uuid4().hex
        self.is_beginning = False
        """Whether this server intends to begin a cluster."""
        # A listener with port 0 is left out: its port is chosen later, so no other server can know it.
        self._listeners = [listener for listener in listeners if not listener.address.endswith(":0")]

    def __enter__(self) -> WaitingListener:
        self._executor = ThreadPoolExecutor(max_workers=THREADS, thread_name_prefix="waiting")
        # With SO_REUSEPORT, two servers could use the same port, and each would get some of the connections.
        self._server = grpc.server(self._executor, handlers=[self], options=[("grpc.so_reuseport", 0)])
        try:
            for listener in self._listeners:
                _add_port(self._server, listener)
        except RuntimeError as error:
            raise StartError(f"Cannot listen on {listener.address}: {error}.") from error
        except OSError as error:
            raise StartError(f"{error.filename} cannot be read: {error.strerror}.", is_permanent=True) from error
        self._server.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._server.stop(0).wait()
        self._executor.shutdown()
        deadline = time.monotonic() + CLOSE_TIMEOUT
        for listener in self._listeners:
            while not _is_free(listener.address) and time.monotonic() < deadline:
                time.sleep(POLL_SECONDS)

    def service(self, _call: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler[Any, Any]:
        """Returns the handler of every RPC. On the wire, a call with one message is a stream as well."""
        return grpc.stream_stream_rpc_method_handler(self._refuse)

    def _refuse(self, _requests: Iterator[bytes], context: grpc.ServicerContext) -> Iterator[bytes]:
        metadata = [(WAITING_KEY, self.process)]
        if self.is_beginning:
            metadata.append((BEGINNING_KEY, "1"))
        context.set_trailing_metadata(tuple(metadata))
        context.abort(grpc.StatusCode.UNAVAILABLE, "this server has no data yet: it waits for the other servers")
        yield b""  # unreachable: `abort` raises


def _add_port(server: grpc.Server, listener: Listener) -> None:
    if listener.certificate is None or listener.key is None:
        server.add_insecure_port(listener.address)
        return
    authority = None if listener.client_ca is None else listener.client_ca.read_bytes()
    credentials = grpc.ssl_server_credentials(
        [(listener.key.read_bytes(), listener.certificate.read_bytes())],
        root_certificates=authority,
        require_client_auth=listener.authentication == CERTIFICATE,
    )
    server.add_secure_port(listener.address, credentials)


def _is_free(address: str) -> bool:
    """Returns whether a server could listen on HOST:PORT."""
    host, _, port = address.rpartition(":")
    with contextlib.suppress(OSError):
        family, kind, protocol, _, socket_address = socket.getaddrinfo(
            host.strip("[]"), int(port), type=socket.SOCK_STREAM
        )[0]
        with socket.socket(family, kind, protocol) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(socket_address)
                probe.listen()
            except OSError as error:
                return error.errno != errno.EADDRINUSE
    return True
