"""Distinguishes receivers that need smaller messages from those that are unavailable."""

from __future__ import annotations

import socket
import threading
from http.client import HTTPConnection

import pytest

from littlehorse._server.delivery import http_post
from littlehorse._server.delivery.errors import DeliveryRejected, MessageTooLarge
from littlehorse._server.delivery.http_post import post


def test_a_slow_receiver_gets_smaller_messages(monkeypatch: pytest.MonkeyPatch) -> None:
    """It accepts the connection and reads the message, but does not respond in time."""
    is_sent = threading.Event()
    close = http_post._abort

    def close_slowly(connection: HTTPConnection) -> None:
        """Ends after the message has failed, as on a busy machine."""
        close(connection)
        is_sent.wait(30)

    monkeypatch.setattr(http_post, "_abort", close_slowly)
    monkeypatch.setattr(http_post, "RESPONSE_TIMEOUT", 0.2)
    with socket.create_server(("127.0.0.1", 0)) as listener, pytest.raises(MessageTooLarge, match="did not answer"):
        post(f"http://127.0.0.1:{listener.getsockname()[1]}/", b"{}", {})
    is_sent.set()


def test_a_receiver_may_stop_reading() -> None:
    """Some servers respond and close the connection before they have the whole message, or only close it."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}/"

        def refuse(response: bytes) -> None:
            connection, _ = listener.accept()
            with connection:
                connection.recv(1000)
                connection.sendall(response)

        for response in (b"HTTP/1.1 413 Too Large\r\nContent-Length: 0\r\nConnection: close\r\n\r\n", b""):
            thread = threading.Thread(target=refuse, args=[response])
            thread.start()
            with pytest.raises(MessageTooLarge):
                post(url, b"x" * (32 << 20), {})
            thread.join()


def test_an_unavailable_receiver_gets_the_same_message_again() -> None:
    """Smaller messages would not help."""
    with socket.socket() as bound:  # without a listener
        bound.bind(("127.0.0.1", 0))
        with pytest.raises(DeliveryRejected) as rejected:
            post(f"http://127.0.0.1:{bound.getsockname()[1]}/", b"{}", {})
    assert not isinstance(rejected.value, MessageTooLarge)


@pytest.mark.parametrize(("scheme", "port"), [("http", 80), ("https", 443)])
def test_the_end_of_an_ipv6_address_is_no_port(scheme: str, port: int) -> None:
    """The message would go to another host than the URL names. The test opens no connection."""
    connection = http_post._connection(http_post.parse_url(f"{scheme}://[2001:db8::1:25]/changes"))
    assert (connection.host, connection.port) == ("2001:db8::1:25", port)
