"""When the notifier sends which message."""

from __future__ import annotations

from dataclasses import replace

import pytest

from littlehorse._connection.admin import admin_pb2
from littlehorse._server.data_services import Call
from littlehorse._server.delivery.errors import DeliveryRejected
from littlehorse._server.errors import RpcError
from littlehorse._server.notifications import delivery, notifier
from littlehorse._server.notifications.problem import Topic
from littlehorse._server.rpc.notification_channel import send_trial
from tests.server.fakes import TENANT, FakeServer
from tests.server.notifications.scene import MINUTE_MS, Scene, problem

PAGERDUTY = f"http://127.0.0.1/integration/{'0' * 32}/enqueue"


@pytest.fixture
def scene(server: FakeServer, monkeypatch: pytest.MonkeyPatch) -> Scene:
    """A scene without problems and channels."""
    return Scene(server, monkeypatch)


def test_each_cause_has_one_message(scene: Scene) -> None:
    """The first message shows that the channel works. The notifier of another server does not repeat what was sent."""
    assert scene.notifier.step() is None
    scene.put()
    assert scene.run() == ["Notifications from LittleHorse work. There are no problems at the moment."]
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


def test_a_failed_search_does_not_delay_a_message(scene: Scene) -> None:
    """An overloaded server, whose searches often fail, would otherwise never report a queue."""
    scene.put()
    scene.present = [problem("No worker takes the tasks of ship", Topic.QUEUES)]
    scene.run()
    scene.unreadable = Topic.QUEUES
    assert scene.run(minutes=1) == []
    scene.unreadable = None
    assert scene.run() == ["No worker takes the tasks of ship"]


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


def test_a_lasting_problem_is_not_repeated_after_quiet_hours(scene: Scene) -> None:
    """Although another one has waited for their end."""
    scene.server.now_ms = 21 * 60 * MINUTE_MS
    scene.put(quiet_hours="22:00-07:00")
    messages = scene.run()
    for step in range(32):
        titles = ["ship waits"] if step < 5 else ["ship waits", "refund waits"]
        now_ms = scene.server.now_ms + 20 * MINUTE_MS
        scene.present = [replace(problem(title, Topic.QUEUES), last_ms=now_ms) for title in titles]
        messages += scene.run(minutes=20)
    assert messages[1:] == ["ship waits", "refund waits"]


@pytest.mark.parametrize("topic", [Topic.FAILURES, Topic.QUEUES, Topic.SERVERS])
def test_an_alert_is_resolved_when_its_problem_has_ended(scene: Scene, topic: Topic) -> None:
    """Once, also by the notifier of another server, and after a failed attempt. If the problem returns, it alerts."""
    scene.put(PAGERDUTY, format="pagerduty")
    scene.run()
    scene.present = [problem("ship waits", topic)]
    [trigger] = scene.run() + scene.run(minutes=2)
    scene.notifier = notifier.Notifier(scene.server.services)
    scene.present = []
    assert scene.run() + scene.run(minutes=2) == []
    scene.error = "example.com answered 500"
    scene.run(minutes=4)
    scene.error = ""
    assert scene.run(minutes=1) + scene.run(minutes=10) == [trigger.replace("trigger", "resolve")]
    scene.present = [problem("ship waits", topic)]
    assert scene.run() + scene.run(minutes=2) == [trigger]


def test_an_alert_stays_while_its_problem_may_exist(scene: Scene) -> None:
    """A short absence, an error and a search that has not seen all runs do not show that it has ended."""
    scene.put(PAGERDUTY, format="pagerduty")
    scene.run()
    scene.present = [problem("charge fails")]
    assert len(scene.run()) == 1
    for present in ([], scene.present, []):
        scene.present = present
        assert scene.run(minutes=4) == []
    scene.unreadable = Topic.FAILURES
    assert scene.run(minutes=10) + scene.run(minutes=10) == []
    scene.unreadable, scene.is_incomplete = None, True
    assert scene.run(minutes=10) + scene.run(minutes=10) == []


def test_chats_get_no_message_about_the_end(scene: Scene) -> None:
    """The problem stays reported, so its return within a day causes none either."""
    scene.put()
    scene.run()
    scene.present = [problem("charge fails")]
    scene.run()
    scene.present = []
    assert scene.run() + scene.run(minutes=10) == []
    scene.present = [problem("charge fails")]
    assert scene.run() == []


def test_only_admins_of_the_server_see_a_response(scene: Scene, monkeypatch: pytest.MonkeyPatch) -> None:
    """It may repeat the secret path of the URL, so neither the list of channels nor a tenant's admin gets it."""

    def refuse(*_: object) -> str:
        raise DeliveryRejected("example.com answered 404", body="Cannot POST /secret")

    monkeypatch.setattr(delivery, "send", refuse)
    scene.put()
    scene.run()
    assert scene.channel.error == "example.com answered 404"
    request = admin_pb2.TestNotificationChannelRequest(name="on-call")
    with pytest.raises(RpcError, match=r"answered 404\.$"):
        send_trial(scene.server.services, Call(TENANT, "ann"), request)
