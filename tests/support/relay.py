"""A TCP proxy in front of a test's server, which can delay data, lose responses and reset its connections."""

from __future__ import annotations

import contextlib
import socket
import threading
import time

_CHUNK_BYTES = 1 << 16


class Relay:
    """Forwards the connections of a port on the loopback interface to `target`, which may be set later.

    Attributes:
        loses: A response that contains these bytes is dropped, with everything that follows it on its connection.
        has_lost: Is set when that has happened.
        refuses: Whether new connections are closed at once.
    """

    def __init__(self, target: str = "", delay_seconds: float = 0) -> None:
        self.target = target
        self.loses: bytes | None = None
        self.refuses = False
        self.has_lost = threading.Event()
        self._delay_seconds = delay_seconds
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"
        self._sockets: set[socket.socket] = set()
        self._forgotten: set[socket.socket] = set()
        threading.Thread(target=self._accept, daemon=True).start()

    def reset(self) -> int:
        """Ends all connections, and loses the data that is on its way. Returns their number."""
        sockets = self._sockets.copy()
        for open_socket in sockets:
            _shut_down(open_socket)
        return len(sockets) // 2

    def forget(self) -> None:
        """Drops all further data of the present connections, and their ends, as a firewall does. New ones work."""
        self._forgotten = self._sockets.copy()

    def close(self) -> None:
        """Stops listening, and ends all connections."""
        _shut_down(self._listener)
        self._listener.close()
        self.reset()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):  # it was closed
            while True:
                threading.Thread(target=self._serve, args=(self._listener.accept()[0],), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        if self.refuses:
            client.close()
            return
        host, _, port = self.target.rpartition(":")
        with client, contextlib.suppress(OSError), socket.create_connection((host, int(port))) as server:
            self._sockets |= {client, server}
            requests = threading.Thread(target=self._copy, args=(client, server, False), daemon=True)
            requests.start()
            self._copy(server, client, True)
            requests.join()
            self._sockets -= {client, server}

    def _copy(self, source: socket.socket, sink: socket.socket, may_lose: bool) -> None:
        is_losing = False
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(_CHUNK_BYTES):
                if may_lose and self.loses is not None and self.loses in data:
                    is_losing = True
                    self.has_lost.set()
                if not is_losing and source not in self._forgotten:
                    time.sleep(self._delay_seconds)
                    sink.sendall(data)
        _shut_down(source)
        if source not in self._forgotten:
            _shut_down(sink)


def _shut_down(open_socket: socket.socket) -> None:
    with contextlib.suppress(OSError):  # it has ended already
        open_socket.shutdown(socket.SHUT_RDWR)
