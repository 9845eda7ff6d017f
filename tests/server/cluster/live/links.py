"""Simulates network faults between the servers of a cluster by a proxy in front of each server's peer port.

The first message of a stream names its sender (`Hello` in proto/internal/peers.proto), so each direction between two
servers is a link of its own, whichever server opened the connection. A blocked link delays data, as retransmission
does: the data arrives when the link is restored, and the connection stays open meanwhile.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
import threading
from collections import defaultdict
from collections.abc import Coroutine, Iterator
from dataclasses import dataclass
from typing import Any, TypeVar

from littlehorse._server.internal.peers_pb2 import Hello

T = TypeVar("T")
# First bytes of a stream between servers, and the size of the header before each message: rust/lh_core/src/peers.
MAGIC = b"lhpeers\n"
HEADER_BYTES = 20
CHUNK_BYTES = 1 << 16
START_SECONDS = 10.0
HANG_SECONDS = 60.0


class Link:
    """One direction between two servers."""

    def __init__(self) -> None:
        self.is_open = asyncio.Event()
        self.is_open.set()
        self.delay_seconds = 0.0
        """Maximum of the random delay of each chunk."""
        self.accepts_connections = True
        self.disturbed = 0
        """Number of delayed chunks."""


@dataclass(eq=False)
class Connection:
    """A proxied connection between two servers."""

    writers: tuple[asyncio.StreamWriter, asyncio.StreamWriter]
    hangs: bool = False


class Links:
    """All links of a cluster, served by a thread. Servers are identified by their numbers."""

    def __init__(self, seed: int) -> None:
        self._rng = random.Random(seed)
        self._links: dict[tuple[int, int], Link] = defaultdict(Link)
        self._connections: dict[frozenset[int], set[Connection]] = defaultdict(set)
        self._listeners: list[asyncio.Server] = []
        self.hops: dict[int, int] = {}
        """The length of the longest chain of messages that has reached each server. A test puts its start here."""
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, name="links")
        self._thread.start()

    def close(self) -> None:
        """Closes all connections and stops the thread."""

        async def end() -> None:
            for listener in self._listeners:
                listener.close()
            for connection in [one for connections in self._connections.values() for one in connections]:
                for writer in connection.writers:
                    writer.transport.abort()
            pending = asyncio.all_tasks() - {asyncio.current_task()}
            for task in pending:
                task.cancel()
            await asyncio.gather(*pending, return_exceptions=True)
            # Transports close in the next iteration of the event loop.
            await asyncio.sleep(0)
            await asyncio.sleep(0)

        self._do(end())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def _do(self, work: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(START_SECONDS)

    def add_proxy(self, address: str) -> str:
        """Starts a proxy for the server that listens for peers at `address`; returns the proxy's HOST:PORT."""
        host, _, port = address.rpartition(":")

        async def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            # Servers may exit at any time.
            with contextlib.suppress(OSError, asyncio.IncompleteReadError, asyncio.CancelledError):
                await self._proxy(reader, writer, host, int(port))

        async def listen() -> str:
            server = await asyncio.start_server(accept, "127.0.0.1", 0)
            self._listeners.append(server)
            host, port = server.sockets[0].getsockname()
            return f"{host}:{port}"

        return self._do(listen())

    async def _proxy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, host: str, port: int) -> None:
        with _closing(writer):
            head = await reader.readexactly(len(MAGIC) + HEADER_BYTES)
            body = await reader.readexactly(int.from_bytes(head[len(MAGIC) :][:4], "little"))
            hello = Hello.FromString(body)
            sender, receiver = getattr(hello, "from"), hello.to
            if not self._links[sender, receiver].accepts_connections:
                return
            other_reader, other_writer = await asyncio.open_connection(host, port)
            connection = Connection((other_writer, writer))
            with _closing(other_writer), self._registered(frozenset((sender, receiver)), connection):
                forward = self._pump(reader, other_writer, (sender, receiver), connection, head + body)
                backward = self._pump(other_reader, writer, (receiver, sender), connection)
                pumps = [asyncio.create_task(forward), asyncio.create_task(backward)]
                try:
                    await asyncio.wait(pumps, return_when=asyncio.FIRST_COMPLETED)
                finally:
                    for pump in pumps:
                        pump.cancel()
                    await asyncio.gather(*pumps, return_exceptions=True)

    @contextlib.contextmanager
    def _registered(self, pair: frozenset[int], connection: Connection) -> Iterator[None]:
        self._connections[pair].add(connection)
        try:
            yield
        finally:
            self._connections[pair].remove(connection)

    async def _pump(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        pair: tuple[int, int],
        connection: Connection,
        chunk: bytes = b"",
    ) -> None:
        """Forwards one direction until it ends. The end of the stream is delayed like data."""
        link = self._links[pair]
        chunk = chunk or await reader.read(CHUNK_BYTES)
        while True:
            if connection.hangs or link.delay_seconds or not link.is_open.is_set():
                link.disturbed += 1
                await asyncio.sleep(self._rng.random() * link.delay_seconds)
                await link.is_open.wait()
            if not chunk:
                # A hanging connection does not forward the end of the stream.
                await asyncio.sleep(HANG_SECONDS if connection.hangs else 0)
                return
            if not connection.hangs:
                self._count_hop(*pair)
                writer.write(chunk)
                await writer.drain()
            chunk = await reader.read(CHUNK_BYTES)

    def _count_hop(self, sender: int, receiver: int) -> None:
        hops = self.hops
        if sender in hops:
            hops[receiver] = max(hops.get(receiver, 0), hops[sender] + 1)

    def cut(self, *pairs: tuple[int, int]) -> None:
        """Blocks all data from the first to the second server of each pair."""

        async def close() -> None:
            for pair in pairs:
                self._links[pair].is_open.clear()

        self._do(close())

    def refuse(self, sender: int, receiver: int) -> None:
        """Lets only the second server connect to the first, as a firewall might."""
        self._links[sender, receiver].accepts_connections = False
        self.reset(sender, receiver)

    def slow(self, seconds: float, *pairs: tuple[int, int]) -> None:
        """Delays all data from the first to the second server of each pair by up to `seconds`."""

        async def delay() -> None:
            for pair in pairs:
                self._links[pair].delay_seconds = seconds

        self._do(delay())

    def reset(self, one: int, other: int) -> int:
        """Resets the connections between two servers; returns their number."""

        async def abort() -> int:
            broken = list(self._connections[frozenset((one, other))])
            for writer in [writer for connection in broken for writer in connection.writers]:
                writer.transport.abort()
            return len(broken)

        return self._do(abort())

    def hang(self, one: int, other: int) -> int:
        """Discards all further data on the open connections between two servers; returns their number."""

        async def swallow() -> int:
            hanging = self._connections[frozenset((one, other))]
            for connection in hanging:
                connection.hangs = True
            return len(hanging)

        return self._do(swallow())

    def heal(self) -> int:
        """Restores all links; returns the number of chunks that were delayed since the last call."""

        async def open_all() -> int:
            disturbed = 0
            for link in self._links.values():
                disturbed += link.disturbed
                link.disturbed, link.delay_seconds = 0, 0.0
                link.is_open.set()
                link.accepts_connections = True
            return disturbed

        return self._do(open_all())


@contextlib.contextmanager
def _closing(writer: asyncio.StreamWriter) -> Iterator[None]:
    try:
        yield
    finally:
        writer.close()
