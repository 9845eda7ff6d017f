"""Reserves ports for servers whose address must be known before they start."""

import atexit
import socket


def free_port() -> int:
    """Returns a port that is reserved until this process ends.

    A socket that is bound but does not listen keeps the kernel from giving the port to anyone else, also as the source
    of a connection. A server that names the port can listen on it, because both sockets set SO_REUSEADDR.
    """
    holder = socket.socket()
    holder.bind(("", 0))
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    atexit.register(holder.close)
    port: int = holder.getsockname()[1]
    return port
