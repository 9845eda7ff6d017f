"""Ports that tests reserve for their servers."""

import socket

import pytest

from tests.support.ports import free_port

# Among this many of some 30,000 ports, random choices would contain a repetition in 49 of 50 cases.
MANY = 500


def test_no_port_is_given_twice() -> None:
    """Not even before a server listens on it."""
    assert len({free_port() for _ in range(MANY)}) == MANY


def test_a_server_can_come_and_go() -> None:
    """Without a server, connections are refused."""
    address = ("127.0.0.1", free_port())
    for _ in range(2):
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection(address)
        with socket.create_server(address):
            socket.create_connection(address).close()
