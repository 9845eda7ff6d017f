"""Tests the proxy between servers, on which all network faults rely."""

import contextlib
import socket
from collections.abc import Iterator

import pytest

from littlehorse._server.internal.peers_pb2 import Hello
from tests.server.cluster.live.links import HEADER_BYTES, MAGIC, Links
from tests.support.driver import DEADLINE_SECONDS

Ends = tuple[socket.socket, socket.socket]


@pytest.fixture
def links() -> Iterator[Links]:
    """Links without servers."""
    links = Links(seed=1)
    yield links
    links.close()


@pytest.fixture
def ends(links: Links) -> Iterator[Ends]:
    """A connection from server 2 to server 1, after the handshake."""
    hello = Hello(**{"from": 2, "to": 1}).SerializeToString()
    greeting = MAGIC + len(hello).to_bytes(4, "little").ljust(HEADER_BYTES, b"\0") + hello
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(DEADLINE_SECONDS)
        host, _, port = links.add_proxy(f"127.0.0.1:{listener.getsockname()[1]}").rpartition(":")
        with socket.create_connection((host, int(port)), DEADLINE_SECONDS) as second:
            second.sendall(greeting)
            first, _ = listener.accept()
            with first:
                first.settimeout(DEADLINE_SECONDS)
                assert first.recv(len(greeting), socket.MSG_WAITALL) == greeting
                yield first, second


def test_one_direction_is_blocked_without_data_loss(links: Links, ends: Ends) -> None:
    """Delayed data arrives when the link is restored; the other direction works meanwhile."""
    first, second = ends
    links.cut((2, 1))
    second.sendall(b"late")
    first.sendall(b"heard")
    assert second.recv(5, socket.MSG_WAITALL) == b"heard"
    first.setblocking(False)
    with pytest.raises(BlockingIOError):
        first.recv(1)
    first.settimeout(DEADLINE_SECONDS)
    assert links.heal() == 1, "it had to wait"
    assert first.recv(4, socket.MSG_WAITALL) == b"late"


def test_connections_hang_or_break(links: Links, ends: Ends) -> None:
    """A hanging connection receives nothing, not even the end of the stream; a reset is received at once."""
    first, second = ends
    assert links.hang(1, 2) == 1
    second.sendall(b"swallowed")
    first.setblocking(False)
    with pytest.raises(BlockingIOError):
        first.recv(1)
    first.settimeout(DEADLINE_SECONDS)
    assert links.reset(2, 1) == 1
    with contextlib.suppress(ConnectionResetError):
        assert first.recv(1) == b""
