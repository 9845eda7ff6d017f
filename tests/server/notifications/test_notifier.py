"""When the notifier sends which message."""

from __future__ import annotations

import json
import threading
import time
from collections.abc import Collection

import pytest

from littlehorse.server.definitions import CLUSTER_SCOPE, Kind
from littlehorse.server.delivery.errors import DeliveryRejected
from littlehorse.server.errors import Code, RpcError
from littlehorse.server.notifications import delivery, notifier
from littlehorse.server.notifications.channel import NotificationChannel
from littlehorse.server.notifications.problems import Problem, Topic
from littlehorse.server.services import Services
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
        self._lock = threading.Lock()

        def find(_services: Services, _tenant: str, topics: Collection[Topic]) -> list[Problem]:
            if self.unreadable in topics:
                raise RpcError(Code.UNAVAILABLE, "Shard 1 has no leader")
            return [problem for problem in self.present if problem.topic in topics]

        def receive(url: str, body: bytes, _headers: dict[str, str]) -> None:
            with self._lock:
                if self.error:
                    raise DeliveryRejected(self.error)
                self.messages.append(json.loads(body)["text"].splitlines()[0])

        monkeypatch.setattr(notifier, "find_problems", find)
        monkeypatch.setattr(notifier, "SEARCH_SECONDS", 0)
        monkeypatch.setattr(notifier, "COST_FACTOR", 0)
        monkeypatch.setattr(delivery, "post", receive)
        server.engine.put(server.keys.meta_key(Kind.TENANT, CLUSTER_SCOPE, TENANT, []), b"")
        self.notifier = notifier.Notifier(server.services)

    def put(self, **settings: str) -> None:
        """Stores a channel."""
        channel = NotificationChannel("on-call", "http://127.0.0.1/", **settings)  # type: ignore[arg-type]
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


@pytest.fixture
def scene(server: FakeServer, monkeypatch: pytest.MonkeyPatch) -> Scene:
    """A scene without problems and channels."""
    return Scene(server, monkeypatch)


def problem(title: str, topic: Topic = Topic.FAILURES) -> Problem:
    """A problem that exists now."""
    return Problem(topic, title, title, "because of X", "#/runs", NOW_MS, NOW_MS)


def test_each_cause_has_one_message(scene: Scene) -> None:
    """The first message shows that the channel works. The notifier of another server does not repeat what was sent."""
    assert scene.notifier.step() is None
    scene.put()
    assert scene.run() == ["Notifications from LittleHorse work. There are no problems now."]
    scene.present = [problem("charge fails")]
    assert scene.run() == ["charge fails"]
    scene.present.append(problem("ship fails"))
    assert scene.run() == ["ship fails"]
    scene.notifier = notifier.Notifier(scene.server.services)
    assert scene.run(minutes=5) == []
    assert scene.channel.sent == 3


def test_a_short_interruption_causes_no_message(scene: Scene) -> None:
    """A worker or server that restarts is missing for a moment."""
    scene.put()
    scene.run()
    scene.present = [problem("No worker takes the tasks of ship", Topic.QUEUES)]
    assert scene.run() == []
    scene.present = []
    assert scene.run(minutes=2) == []
    scene.present = [problem("No worker takes the tasks of ship", Topic.QUEUES)]
    assert scene.run() == []
    assert scene.run(minutes=2) == ["No worker takes the tasks of ship"]


def test_a_silent_server_is_reported_although_its_runs_cannot_be_read(scene: Scene) -> None:
    """One topic does not depend on the others."""
    scene.put()
    scene.run()
    scene.unreadable = Topic.FAILURES
    scene.present = [problem("Server 2 does not answer", Topic.SERVERS)]
    scene.run()
    assert scene.run(minutes=2) == ["Server 2 does not answer"]


def test_messages_wait_during_quiet_hours(scene: Scene) -> None:
    """Then there is one message about all that still exists."""
    scene.server.now_ms = 23 * 60 * MINUTE_MS
    scene.put(quiet_hours="22:00-07:00")
    assert len(scene.run()) == 1, "the first message shows that the channel works"
    scene.present = [problem("charge fails"), problem("ship fails")]
    assert scene.run(minutes=60) == []
    scene.present.append(problem("refund fails"))
    assert scene.run(minutes=7 * 60) == ["charge fails"]
    assert scene.channel.sent == 2


def test_a_failed_message_is_repeated(scene: Scene) -> None:
    """After a delay, with the reason in the list of channels."""
    scene.put()
    scene.error = "example.com answered 500"
    assert scene.run() == []
    assert (scene.channel.failures, scene.channel.error) == (1, "example.com answered 500")
    scene.error = ""
    assert scene.run() == []
    assert len(scene.run(minutes=1)) == 1
    assert (scene.channel.failures, scene.channel.error) == (0, "")


def test_a_changed_channel_keeps_its_new_settings(scene: Scene) -> None:
    """Although a message to the old address was in flight."""
    scene.put()
    scene.notifier.step()
    scene.put(quiet_hours="22:00-07:00")
    scene.run()
    assert scene.channel.quiet_hours == "22:00-07:00"


def test_a_refused_recipient_is_shown(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    """The message is not repeated, because the other recipients have it."""
    monkeypatch.setattr(delivery, "send", lambda *_: "the SMTP server refuses typo@example.com")
    scene.put()
    scene.run()
    scene.run(minutes=60)
    assert (scene.channel.sent, scene.channel.error) == (1, "the SMTP server refuses typo@example.com")
