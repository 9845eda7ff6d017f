"""Sends the changes of tenants to the webhooks that their admins have configured: signed, in order, until accepted.

A webhook is stored as metadata with its progress, so it continues after a restart and on another server. The leader of
the metadata group delivers. A message may arrive twice, but none is lost unless its receiver is unavailable for longer
than changes are retained.
"""

from __future__ import annotations

import hashlib
import hmac
import http
import http.client
import json
import logging
import socket
import ssl
import threading
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from typing import Any
from urllib.parse import SplitResult, urlsplit

from google.protobuf.json_format import MessageToDict

from littlehorse.admin.admin_pb2 import Change
from littlehorse.converter import dump_json
from littlehorse.server.definitions import CLUSTER_SCOPE, Kind, MetadataChange, StoredDefinition
from littlehorse.server.search import change_feed
from littlehorse.server.services import Services

logger = logging.getLogger(__name__)

# Tenant and name of a webhook.
Key = tuple[str, str]

# Maximum number of changes in a message. It is halved for a receiver that cannot take so many.
MESSAGE_CHANGES = 500
# A delivery that takes longer has failed.
RESPONSE_TIMEOUT = 10.0
# Concurrent deliveries, each on a thread. An unresponsive receiver occupies one of them for `RESPONSE_TIMEOUT`.
DELIVERIES_MAX = 32
# Interval of the search for changes while there is nothing to send.
IDLE_SECONDS = 1.0
# Maximum delay after a failure. The first delay is a second, and it doubles with each failure.
WAIT_MS_MAX = 300_000
ERROR_LENGTH_MAX = 300
# Failures in a row after which a webhook is a problem of the server: some ten minutes.
PROBLEM_FAILURES = 10
# Replacement text, the same as for masked values.
REDACTED = "*****"


class InvalidWebhookUrl(ValueError):
    """The URL cannot be that of a webhook; the message says why."""


class DeliveryRejected(Exception):
    """The receiver did not accept a message; the message says why."""


class MessageTooLarge(DeliveryRejected):
    """The receiver limits the size of messages, or did not process this one in time."""


@dataclass(slots=True)
class Webhook:
    """Stored state of a webhook: its URL, its progress, and the latest error."""

    name: str
    url: str
    secret: str
    position: str
    delivered: int = 0
    # Deliveries that failed since the last success, the reason of the latest, and the time of the next attempt.
    failures: int = 0
    error: str = ""
    next_ms: int = 0
    # How often changes were lost because the receiver was unavailable for too long.
    gaps: int = 0

    @classmethod
    def from_json(cls, stored: StoredDefinition) -> Webhook:
        """Reads what `to_json` has written."""
        return cls(**json.loads(stored.value))

    def to_json(self) -> bytes:
        """Returns the stored form."""
        return json.dumps(asdict(self), sort_keys=True).encode()

    def public_fields(self) -> dict[str, Any]:
        """Returns the fields for callers that may read webhooks: without the secret and the secret parts of the URL."""
        return {name: value for name, value in asdict(self).items() if name != "secret"} | {
            "url": redacted_url(self.url)
        }


@dataclass(slots=True)
class PageProgress:
    """A page of the change feed that is sent in one or more messages, and the number of changes already accepted.

    It is not stored: after a restart, the server sends the whole page again.
    """

    start: str
    page: change_feed.ChangePage
    has_gap: bool
    accepted: int = 0


@dataclass(slots=True)
class Delivery:
    """A message in flight: the webhook when it was sent, the next changes of the page, and the outcome."""

    stored: StoredDefinition
    progress: PageProgress
    changes: list[Change]
    size: int = 0
    is_finished: bool = False
    is_too_large: bool = False
    problem: str = ""

    @property
    def is_last(self) -> bool:
        """Whether the message has all remaining changes of the page."""
        return self.progress.accepted + len(self.changes) == len(self.progress.page.changes)


class WebhookSender:
    """Runs the webhooks of all tenants; `step` is for a `JobThread`, and only `step` accesses the metadata.

    Each message is sent on a thread of its own, so a slow receiver does not delay others.
    """

    def __init__(self, services: Services) -> None:
        self._services = services
        self._in_flight: dict[Key, Delivery] = {}
        self._pages: dict[Key, PageProgress] = {}
        # Number of changes that receivers with a limit can take; it grows with each accepted message.
        self._limits: dict[Key, int] = {}
        # Increasing number of each webhook's last delivery: the one that has waited longest is next.
        self._last_turns: dict[Key, int] = {}
        self._any_finished = threading.Event()
        self.problems: list[str] = []
        """Webhooks that fail repeatedly, for `littlehorse.server.monitoring.server_status`."""

    def step(self) -> float | None:
        """Records finished deliveries and starts new ones. Returns the seconds to pause, None if there is no
        webhook."""
        self._any_finished.clear()
        for key in [key for key, delivery in self._in_flight.items() if delivery.is_finished]:
            self._record_result(key, self._in_flight.pop(key))
        found = {(tenant, stored.name): stored for tenant, stored in self._all()}
        self.problems = [
            f"webhook {hook.name} of tenant {tenant} has failed {hook.failures} times in a row: {hook.error}"
            for (tenant, _), stored in found.items()
            if (hook := Webhook.from_json(stored)).failures >= PROBLEM_FAILURES
        ]
        self._pages = {key: progress for key, progress in self._pages.items() if key in found}
        self._limits = {key: limit for key, limit in self._limits.items() if key in found}
        self._last_turns = {key: self._last_turns.get(key, 0) for key in found}
        for key in sorted(found.keys() - self._in_flight.keys(), key=lambda key: (self._last_turns[key], key)):
            if len(self._in_flight) == DELIVERIES_MAX:
                break
            self._last_turns[key] = 1 + max(self._last_turns.values())
            self._send_next(key, found[key])
        if not self._in_flight:
            return IDLE_SECONDS if found else None
        self._any_finished.wait(IDLE_SECONDS)
        return 0

    def _all(self) -> Iterator[tuple[str, StoredDefinition]]:
        definitions = self._services.definitions
        for tenant in definitions.all(Kind.TENANT, CLUSTER_SCOPE):
            for stored in definitions.all(Kind.WEBHOOK, tenant.name):
                yield tenant.name, stored

    def _send_next(self, key: Key, stored: StoredDefinition) -> None:
        """Starts to send the next changes, if there are any and no delay is pending."""
        (tenant, _), hook, now_ms = key, Webhook.from_json(stored), self._services.clock_ms()
        if now_ms < hook.next_ms <= now_ms + WAIT_MS_MAX:
            return
        progress = self._pages.get(key)
        if progress is None or progress.start != hook.position:
            progress = self._read(tenant, hook)
        page = progress.page
        if not page.changes and not progress.has_gap:
            return
        next_changes = page.changes[progress.accepted :][: self._limits.get(key, MESSAGE_CHANGES)]
        delivery = Delivery(stored, progress, next_changes)
        message = {
            "tenant": tenant,
            # A receiver that continues at this position gets the changes of an incomplete page again.
            "position": page.position if delivery.is_last else progress.start,
            # The status 0 is a value, too, and must be printed.
            "changes": [MessageToDict(it, always_print_fields_with_no_presence=True) for it in next_changes],
            "has_gap": progress.has_gap,
        }
        body = dump_json(message).encode()
        delivery.size = len(body)
        arguments = (delivery, hook, body, now_ms // 1000)
        # The server does not wait for it when it stops: a message whose outcome is not recorded is sent again.
        threading.Thread(target=self._deliver, args=arguments, name=f"webhook {hook.name}", daemon=True).start()
        self._pages[key], self._in_flight[key] = progress, delivery

    def _read(self, tenant: str, hook: Webhook) -> PageProgress:
        """Reads the next page of changes."""
        try:
            page = change_feed.read(self._services, tenant, hook.position, MESSAGE_CHANGES)
            return PageProgress(hook.position, page, has_gap=False)
        except change_feed.PositionExpired as error:
            logger.warning("webhook %s of tenant %s lost changes: %s", hook.name, tenant, error.message)
            page = change_feed.read(self._services, tenant, change_feed.OLDEST, MESSAGE_CHANGES)
            return PageProgress(hook.position, page, has_gap=True)

    def _deliver(self, delivery: Delivery, hook: Webhook, body: bytes, timestamp_s: int) -> None:
        try:
            send(hook.url, hook.secret, body, timestamp_s)
        except DeliveryRejected as error:
            delivery.problem, delivery.is_too_large = str(error), isinstance(error, MessageTooLarge)
        except Exception:
            delivery.problem = "an internal error occurred; the server's log describes it"
            logger.exception("sending webhook %s failed", hook.name)
        delivery.is_finished = True
        self._any_finished.set()

    def _record_result(self, key: Key, delivery: Delivery) -> None:
        """Stores the outcome of a delivery."""
        tenant, hook, progress = key[0], Webhook.from_json(delivery.stored), delivery.progress
        count = len(delivery.changes)
        if delivery.is_too_large and count > 1:
            # Half of the changes are sent at once, because the receiver is available.
            self._limits[key] = count // 2
            hook.error = _truncated(f"{delivery.problem}; the server sends smaller messages")
        elif delivery.problem:
            problem = delivery.problem
            if delivery.is_too_large and count:
                change = _describe(delivery.changes[0])
                problem += f" to a message of {delivery.size} bytes with a single change: {change}"
            hook.failures, hook.error = hook.failures + 1, _truncated(problem)
            wait_ms = min(1000 * 2 ** min(hook.failures - 1, 10), WAIT_MS_MAX)
            hook.next_ms = self._services.clock_ms() + wait_ms
            if hook.failures == 1:
                logger.warning("webhook %s of tenant %s: %s; the server will try again", hook.name, tenant, hook.error)
        else:
            limit = self._limits.get(key, MESSAGE_CHANGES)
            if count >= limit:  # otherwise, the message does not prove that the receiver can take more
                self._limits[key] = min(limit + limit // 8 + 1, MESSAGE_CHANGES)
            hook.delivered += count
            hook.failures, hook.error, hook.next_ms = 0, "", 0
            progress.accepted += count
            if progress.accepted == len(progress.page.changes):
                hook.position, hook.gaps = progress.page.position, hook.gaps + progress.has_gap
                self._pages.pop(key, None)
        self._save(tenant, delivery.stored, hook)

    def _save(self, tenant: str, stored: StoredDefinition, hook: Webhook) -> None:
        def evaluate() -> MetadataChange[None]:
            change: MetadataChange[None] = MetadataChange(None)
            now = self._services.definitions.get(Kind.WEBHOOK, tenant, stored.name)
            # If the webhook was changed meanwhile, its new position takes precedence.
            if now is not None and now.version == stored.version:
                change.put(stored.key, hook.to_json(), stored)
            return change

        self._services.definitions.change(evaluate)


def _truncated(problem: str) -> str:
    return problem[:ERROR_LENGTH_MAX]


def _describe(change: Change) -> str:
    """Returns the kind and the key of the object in a change, e.g. `variable of order-7`."""
    record = getattr(change, change.WhichOneof("record") or "execution")
    return f"{record.WhichOneof(record.DESCRIPTOR.oneofs[0].name)} of {change.key}"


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


def signature(secret: str, timestamp_s: int, body: bytes) -> str:
    """Returns the HMAC-SHA256 of `TIMESTAMP.BODY` in hexadecimal, by which receivers check origin and age."""
    return hmac.new(secret.encode(), f"{timestamp_s}.".encode() + body, hashlib.sha256).hexdigest()


def send(url: str, secret: str, body: bytes, timestamp_s: int) -> None:
    """Posts one message to exactly this URL, without redirects and proxies. Raises DeliveryRejected."""
    parts = parse_url(url)
    connection = _connection(parts)
    target = (parts.path or "/") + (f"?{parts.query}" if parts.query else "")
    headers = {
        "Content-Type": "application/json",
        "User-Agent": "littlehorse-engine",
        "Webhook-Timestamp": str(timestamp_s),
        "Webhook-Signature": f"v1={signature(secret, timestamp_s, body)}",
    }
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
        status = _exchange(connection, target, body, headers)
    except (OSError, ValueError, http.client.HTTPException) as error:
        if is_connected and (is_aborted.is_set() or isinstance(error, TimeoutError)):
            raise MessageTooLarge(f"{parts.netloc} did not answer within {RESPONSE_TIMEOUT:g} seconds") from error
        raise DeliveryRejected(
            f"{parts.netloc} cannot be reached or does not answer: {error or type(error).__name__}"
        ) from error
    finally:
        timer.cancel()
        connection.close()
    if status == http.HTTPStatus.REQUEST_ENTITY_TOO_LARGE:
        raise MessageTooLarge(f"{parts.netloc} answered {status}")
    if not 200 <= status < 300:
        raise DeliveryRejected(
            f"{parts.netloc} answered {status}"
            + (" (the server does not follow redirects)" if 300 <= status < 400 else "")
        )


def _exchange(connection: http.client.HTTPConnection, target: str, body: bytes, headers: dict[str, str]) -> int:
    """Posts the message; returns the status of the response."""
    try:
        connection.request("POST", target, body, headers)
    except ConnectionError as error:
        # A receiver that limits the size of messages may respond before it has the whole message, or just stop reading.
        try:
            return connection.getresponse().status
        except (OSError, http.client.HTTPException):
            raise MessageTooLarge(f"{connection.host} closed the connection during a message") from error
    return connection.getresponse().status


def _connection(parts: SplitResult) -> http.client.HTTPConnection:
    assert parts.hostname is not None, "checked by `parse_url`"
    if parts.scheme == "http":
        return http.client.HTTPConnection(parts.hostname, parts.port, timeout=RESPONSE_TIMEOUT)
    context = ssl.create_default_context()
    return http.client.HTTPSConnection(parts.hostname, parts.port, timeout=RESPONSE_TIMEOUT, context=context)


def _abort(connection: http.client.HTTPConnection) -> None:
    if connection.sock is not None:
        try:
            connection.sock.shutdown(socket.SHUT_RDWR)
        except OSError:
            # The connection is closed already.
            return
