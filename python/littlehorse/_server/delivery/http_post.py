"""Posts a message to a URL, and interprets the answer."""

from __future__ import annotations

import http.client
import socket
import ssl
import threading
from collections.abc import Mapping
from http import HTTPStatus
from urllib.parse import SplitResult, urlsplit

from littlehorse._server.delivery.errors import DeliveryRejected, MessageTooLarge, ReceiverGone
from littlehorse._server.delivery.retry_after import retry_after_ms

# A delivery that takes longer has failed.
RESPONSE_TIMEOUT = 10.0
# Replacement text, the same as for masked values.
REDACTED = "*****"
# Enough for the reason with which chat systems refuse a message.
_REASON_BYTES_MAX = 300


class InvalidWebhookUrl(ValueError):
    """The URL cannot be that of a webhook; the message says why."""


def parse_url(url: str) -> SplitResult:
    """Returns the parts of a URL to which messages can be sent. Raises InvalidWebhookUrl."""
    try:
        parts = urlsplit(url)
        # Names that cannot be encoded for DNS raise ValueError, too.
        has_host = bool((parts.hostname or "").encode("idna")) and (parts.port is None or parts.port > 0)
    except ValueError as error:
        raise InvalidWebhookUrl(f"{url[:200]!r} is not a valid address: {error}.") from error
    if (
        parts.scheme not in ("http", "https")
        or not has_host
        or not url.isascii()
        or not url.isprintable()
        or " " in url
    ):
        raise InvalidWebhookUrl(f"{url[:200]!r} is not an address like https://example.com/changes.")
    if parts.username is not None or parts.fragment:
        raise InvalidWebhookUrl(
            "The address of a webhook must not contain a user name or a fragment: receivers check the signature "
            "instead."
        )
    return parts


def redacted_url(url: str) -> str:
    """Returns the URL without its path and query, which many receivers treat as a secret."""
    parts = urlsplit(url)
    has_more = parts.path not in ("", "/") or parts.query
    return f"{parts.scheme}://{parts.netloc}/{REDACTED if has_more else ''}"


def post(url: str, body: bytes, headers: Mapping[str, str]) -> None:
    """Posts JSON to exactly this URL, without redirects and proxies. Raises DeliveryRejected."""
    parts = parse_url(url)
    connection = _connection(parts)
    target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    all_headers = {"Content-Type": "application/json", "User-Agent": "littlehorse-engine", **headers}
    is_aborted = threading.Event()

    def abort() -> None:
        is_aborted.set()  # before the exchange fails
        _abort(connection)

    # The timeout of the socket restarts with each byte, so a timer limits the whole exchange.
    timer = threading.Timer(RESPONSE_TIMEOUT, abort)
    timer.daemon = True
    timer.start()
    is_connected = False
    try:
        connection.connect()
        is_connected = True
        sock = connection.sock
        with _exchange(connection, target, body, all_headers) as response:
            status, retry_after = response.status, response.getheader("Retry-After", "")
            # After `Connection: close`, only the response has the socket, and the timer could not end it.
            connection.sock = sock
            reason = _beginning(response) if status >= HTTPStatus.BAD_REQUEST else ""
    except (OSError, ValueError, http.client.HTTPException) as error:
        if is_connected and (is_aborted.is_set() or isinstance(error, TimeoutError)):
            raise MessageTooLarge(f"{parts.netloc} did not answer within {RESPONSE_TIMEOUT:g} seconds") from error
        raise DeliveryRejected(
            f"{parts.netloc} cannot be reached or does not answer: {error or type(error).__name__}"
        ) from error
    finally:
        timer.cancel()
        connection.close()
    answer = f"{parts.netloc} answered {status}"
    if status == HTTPStatus.REQUEST_ENTITY_TOO_LARGE:
        raise MessageTooLarge(answer, body=reason)
    if status == HTTPStatus.GONE:
        raise ReceiverGone(answer, body=reason)
    if not 200 <= status < 300:
        note = " (the server does not follow redirects)" if 300 <= status < 400 else ""
        raise DeliveryRejected(answer + note, retry_after_ms(retry_after), reason)


def _beginning(response: http.client.HTTPResponse) -> str:
    """Returns the first part of the body as one line."""
    try:
        text = response.read1(_REASON_BYTES_MAX).decode(errors="replace")
    except OSError, ValueError, http.client.HTTPException:
        return "(the body cannot be read)"
    return " ".join("".join(it if it.isprintable() else " " for it in text).split())


def _exchange(
    connection: http.client.HTTPConnection, target: str, body: bytes, headers: dict[str, str]
) -> http.client.HTTPResponse:
    """Posts the message; returns the response, whose body is not read."""
    try:
        connection.request("POST", target, body, headers)
    except ConnectionError as error:
        # A receiver that limits the size of messages may respond before it has the whole message, or just stop reading.
        try:
            return connection.getresponse()
        except OSError, http.client.HTTPException:
            raise MessageTooLarge(f"{connection.host} closed the connection during a message") from error
    return connection.getresponse()


def _connection(parts: SplitResult) -> http.client.HTTPConnection:
    assert parts.hostname is not None, "checked by `parse_url`"
    # Without a port, `http.client` would take the last group of an IPv6 address for one.
    if parts.scheme == "http":
        return http.client.HTTPConnection(parts.hostname, parts.port or 80, timeout=RESPONSE_TIMEOUT)
    context = ssl.create_default_context()
    return http.client.HTTPSConnection(parts.hostname, parts.port or 443, timeout=RESPONSE_TIMEOUT, context=context)


def _abort(connection: http.client.HTTPConnection) -> None:
    if connection.sock is not None:
        try:
            connection.sock.shutdown(socket.SHUT_RDWR)
        except OSError:
            # The connection is closed already.
            return
