"""Sends the changes of tenants to the webhooks that their admins have configured: signed, in order, until accepted.

A webhook is stored as metadata with its progress, so it continues after a restart and on another server. The leader of
the metadata group delivers. A message may arrive twice, but none is lost unless its receiver is unavailable for longer
than changes are retained. The changes of a shard that cannot be read follow when it is back; other shards do not wait.
"""

from __future__ import annotations

import time
from dataclasses import dataclass
from functools import partial
from typing import Any

from google.protobuf.json_format import MessageToDict

from littlehorse._connection.admin.admin_pb2 import Change
from littlehorse._process.loggers import logger_of
from littlehorse._server.definitions import Kind
from littlehorse._server.delivery.errors import DeliveryRejected, MessageTooLarge
from littlehorse._server.delivery.http_post import post, redacted_url
from littlehorse._server.delivery.retry_loop import Backoff, Key, Receiver, RetryLoop
from littlehorse._server.delivery.signature import message_id, signed_headers
from littlehorse._server.search import change_feed
from littlehorse._server.services import Services
from littlehorse._values.converter import dump_json

logger = logger_of(__name__)

# Maximum number of changes in a message. It is halved for a receiver that cannot take so many.
MESSAGE_CHANGES = 500
# Interval of the search for changes while there is nothing to send.
IDLE_SECONDS = 1.0
# Interval of the check for shards that cannot be read, which calls other servers.
SHARD_CHECK_SECONDS = 2.0
# A webhook that keeps failing is a problem of the server after some ten minutes.
BACKOFF = Backoff(first_ms=1_000, max_ms=300_000)


@dataclass(slots=True)
class Webhook(Receiver):
    """Stored state of a webhook: its URL, its progress, and the latest error."""

    url: str
    secret: str
    position: str
    delivered: int = 0
    # How often changes were lost because the receiver was unavailable for too long.
    gaps: int = 0

    def public_fields(self) -> dict[str, Any]:
        """Returns the fields for callers that may read webhooks: without the secret and the secret parts of the URL."""
        return self.fields_without("secret") | {"url": redacted_url(self.url)}


@dataclass(slots=True)
class PageProgress:
    """A page of the change feed that is sent in one or more messages, and the number of changes already accepted.

    It is not stored: after a restart, the server sends the whole page again.
    """

    start: str
    page: change_feed.ChangePage
    has_gap: bool
    missing_shards: list[int]
    accepted: int = 0


class WebhookSender:
    """Runs the webhooks of all tenants; `step` is for a `JobThread`."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._loop = RetryLoop(services, Kind.WEBHOOK, Webhook, "webhook", BACKOFF)
        self._pages: dict[Key, PageProgress] = {}
        # Number of changes that receivers with a limit can take; it grows with each accepted message.
        self._limits: dict[Key, int] = {}
        self._missing_shards: list[int] = []
        self._next_shard_check = 0.0

    @property
    def problems(self) -> list[str]:
        """Webhooks that fail repeatedly or lack shards, for `littlehorse._server.monitoring.server_status`."""
        missing = ", ".join(map(str, self._missing_shards))
        lack = [f"webhooks get the changes of shard {missing} only when it has a leader again"] if missing else []
        return self._loop.problems + lack

    def step(self) -> float | None:
        """Records finished deliveries and starts new ones. Returns the seconds to pause, None if there is no
        webhook."""
        hooks = self._loop.refresh()
        self._pages = {key: progress for key, progress in self._pages.items() if key in hooks}
        self._limits = {key: limit for key, limit in self._limits.items() if key in hooks}
        if not hooks:
            self._missing_shards = []
        elif time.monotonic() >= self._next_shard_check:
            self._missing_shards = self._services.unreadable_shards()
            self._next_shard_check = time.monotonic() + SHARD_CHECK_SECONDS
        for key in self._loop.due():
            self._send_next(key, hooks[key])
        if not self._loop.is_sending:
            return IDLE_SECONDS if hooks else None
        self._loop.wait(IDLE_SECONDS)
        return 0

    def _send_next(self, key: Key, hook: Webhook) -> None:
        """Starts to send the next changes, if there are any."""
        progress = self._pages.get(key)
        if progress is None or progress.start != hook.position:
            progress = self._read(key[0], hook)
        page = progress.page
        if not page.changes and not progress.has_gap:
            return
        changes = page.changes[progress.accepted :][: self._limits.get(key, MESSAGE_CHANGES)]
        is_last = progress.accepted + len(changes) == len(page.changes)
        message = {
            "tenant": key[0],
            # A receiver that continues at this position gets the changes of an incomplete page again.
            "position": page.position if is_last else progress.start,
            # Fields with default values are printed too, because the status 0 has a meaning.
            "changes": [MessageToDict(it, always_print_fields_with_no_presence=True) for it in changes],
            "has_gap": progress.has_gap,
        }
        if progress.missing_shards:
            message["missing_shards"] = progress.missing_shards
        body = dump_json(message).encode()
        id = message_id(key, progress.start, page.position, hook.delivered, len(body))
        headers = signed_headers(hook.signature, hook.secret, id, int(time.time()), body)
        self._pages[key] = progress
        self._loop.start(
            key,
            partial(post, hook.url, body, headers),
            partial(self._on_accepted, key, hook, progress, len(changes)),
            partial(self._on_rejected, key, hook, changes, len(body)),
        )

    def _read(self, tenant: str, hook: Webhook) -> PageProgress:
        """Reads the next page of changes."""
        missing = self._missing_shards
        try:
            page = change_feed.read(self._services, tenant, hook.position, MESSAGE_CHANGES, missing)
            return PageProgress(hook.position, page, has_gap=False, missing_shards=missing)
        except change_feed.PositionExpired as error:
            logger.warning("webhook %s of tenant %s lost changes: %s", hook.name, tenant, error.message)
            page = change_feed.read(self._services, tenant, change_feed.OLDEST, MESSAGE_CHANGES, missing)
            return PageProgress(hook.position, page, has_gap=True, missing_shards=missing)

    def _on_accepted(self, key: Key, hook: Webhook, progress: PageProgress, count: int) -> None:
        limit = self._limits.get(key, MESSAGE_CHANGES)
        if count >= limit:  # otherwise, the message does not prove that the receiver can take more
            self._limits[key] = min(limit + limit // 8 + 1, MESSAGE_CHANGES)
        hook.delivered += count
        progress.accepted += count
        if progress.accepted == len(progress.page.changes):
            hook.position, hook.gaps = progress.page.position, hook.gaps + progress.has_gap
            self._pages.pop(key, None)

    def _on_rejected(
        self, key: Key, hook: Webhook, changes: list[Change], size: int, error: DeliveryRejected
    ) -> DeliveryRejected | None:
        if not isinstance(error, MessageTooLarge) or not changes:
            return error
        if len(changes) == 1:
            change = _describe(changes[0])
            return DeliveryRejected(f"{error} to a message of {size} bytes with a single change: {change}")
        # Half of the changes are sent at once, because the receiver is available.
        self._limits[key] = len(changes) // 2
        hook.error = f"{error}; the server sends smaller messages"
        return None


def _describe(change: Change) -> str:
    """Returns the kind and the key of the object in a change, e.g. `variable of order-7`."""
    record = getattr(change, change.WhichOneof("record") or "execution")
    return f"{record.WhichOneof(record.DESCRIPTOR.oneofs[0].name)} of {change.key}"
