"""A notifier with a clock and problems that tests set."""

from __future__ import annotations

import json
import threading
import time
from collections.abc import Iterator

import pytest

from littlehorse._server.definitions import CLUSTER_SCOPE, Kind
from littlehorse._server.delivery.errors import DeliveryRejected
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.notifications import delivery, notifier
from littlehorse._server.notifications.channel import NotificationChannel
from littlehorse._server.notifications.problem import IncompleteSearch, Problem, Topic
from littlehorse._server.services import Services
from tests.server.fakes import NOW_MS, TENANT, FakeServer

MINUTE_MS = 60_000


class Scene:
    """A notifier whose problems and clock the test sets. It records messages in place of sending them."""

    def __init__(self, server: FakeServer, monkeypatch: pytest.MonkeyPatch) -> None:
        self.server = server
        self.present: list[Problem] = []
        self.messages: list[str] = []
        self.error = ""
        self.unreadable: Topic | None = None
        self.is_incomplete = False
        self._lock = threading.Lock()

        def find(_services: Services, _tenant: str, topic: Topic) -> Iterator[Problem]:
            if self.unreadable is topic:
                raise RpcError(Code.UNAVAILABLE, "Shard 1 has no leader")
            yield from (problem for problem in self.present if problem.topic is topic)
            if self.is_incomplete:
                raise IncompleteSearch

        def receive(url: str, body: bytes, _headers: dict[str, str]) -> None:
            with self._lock:
                if self.error:
                    raise DeliveryRejected(self.error)
                content = json.loads(body)
                event = f"{content.get('event_action')} {content.get('dedup_key')}"
                self.messages.append(content.get("text", event).splitlines()[0])

        monkeypatch.setattr(notifier, "find_problems", find)
        monkeypatch.setattr(notifier, "SEARCH_SECONDS", 0)
        monkeypatch.setattr(notifier, "COST_FACTOR", 0)
        monkeypatch.setattr(delivery, "post", receive)
        server.engine.put(server.keys.meta_key(Kind.TENANT, CLUSTER_SCOPE, TENANT, []), b"")
        self.notifier = notifier.Notifier(server.services)

    def put(self, target: str = "http://127.0.0.1/", **settings: str) -> None:
        """Stores a channel."""
        channel = NotificationChannel("on-call", target, **settings)  # type: ignore[arg-type]
        self.server.engine.put(
            self.server.keys.meta_key(Kind.NOTIFICATION_CHANNEL, TENANT, "on-call", []), channel.to_json()
        )

    @property
    def channel(self) -> NotificationChannel:
        """The stored channel."""
        stored = self.server.services.definitions.get(Kind.NOTIFICATION_CHANNEL, TENANT, "on-call")
        assert stored is not None
        return NotificationChannel.from_json(stored)

    def run(self, minutes: int = 0) -> list[str]:
        """Advances the clock, and runs the notifier until nothing is in flight; returns the new messages."""
        self.server.now_ms += minutes * MINUTE_MS
        before = len(self.messages)
        until = time.monotonic() + 20
        # The first step searches, the second one sends what it has found, the others record the results.
        for _ in range(2):
            self.notifier.step()
            while self.notifier.step() == notifier.DELIVERY_SECONDS:
                assert time.monotonic() < until
        return self.messages[before:]


def problem(title: str, topic: Topic = Topic.FAILURES) -> Problem:
    """A problem that exists now."""
    return Problem(topic, title, title, "because of X", "#/runs", NOW_MS, NOW_MS)
