"""Webhooks and notification channels obey the same answers of a receiver."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from email.utils import formatdate
from typing import Any

import pytest
from standardwebhooks import Webhook as Verifier

from littlehorse._connection.admin.admin_pb2 import PutNotificationChannelRequest, PutWebhookRequest
from littlehorse._server.data_services import Call
from littlehorse._server.definitions import CLUSTER_SCOPE, Kind
from littlehorse._server.delivery.retry_loop import DELAY_MS_MAX
from littlehorse._server.errors import RpcError
from littlehorse._server.jobs import webhooks
from littlehorse._server.notifications import notifier
from littlehorse._server.rpc import changes, notification_channel
from littlehorse._server.search import change_feed
from tests.server.fakes import TENANT, FakeServer
from tests.server.notifications.receiver import Endpoint, endpoint
from tests.server.search.test_change_feed import store_changes

OWN_SECRET = "a secret in no particular form"


class Scene:
    """A webhook or a channel that has one message to send, and its receiver."""

    def __init__(self, server: FakeServer, kind: Kind, receiver: Endpoint) -> None:
        self.server, self.kind, self.receiver, self.services = server, kind, receiver, server.services
        self.job = (webhooks.WebhookSender if kind is Kind.WEBHOOK else notifier.Notifier)(server.services)

    def put(self, **fields: str) -> Any:
        """Calls the handler of the RPC."""
        call, url = Call(TENANT, "admin"), self.receiver.url
        if self.kind is Kind.WEBHOOK:
            request = PutWebhookRequest(name="shop", url=url, position=change_feed.OLDEST, **fields)
            return changes.put_webhook(self.services, call, request)
        return notification_channel.put(
            self.services, call, PutNotificationChannelRequest(name="shop", target=url, **fields)
        )

    def stored(self) -> dict[str, Any]:
        """Returns the stored fields."""
        stored = self.services.definitions.get(self.kind, TENANT, "shop")
        assert stored is not None
        return dict(json.loads(stored.value))

    def requests_after(self, seconds: float = 0) -> int:
        """Advances the clock, and runs the job until it is idle; returns the number of requests so far."""
        self.server.now_ms += int(seconds * 1000)
        until = time.monotonic() + 20
        while (self.job.step() or 0) <= notifier.DELIVERY_SECONDS:
            assert time.monotonic() < until
        return len(self.receiver.requests)


@pytest.fixture(params=[Kind.WEBHOOK, Kind.NOTIFICATION_CHANNEL], ids=["webhook", "channel"])
def scene(server: FakeServer, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[Scene]:
    """A scene without the receiver's settings."""
    monkeypatch.setattr(notifier, "find_problems", lambda *_: [])
    monkeypatch.setattr(change_feed, "is_followed", lambda *_: True)
    for module in (changes, notification_channel):
        monkeypatch.setattr(module, "expect_admin", lambda *_: None)
    server.engine.put(server.keys.meta_key(Kind.TENANT, CLUSTER_SCOPE, TENANT, []), b"")
    store_changes(server, 0, 0, 1)
    with endpoint() as receiver:
        yield Scene(server, request.param, receiver)


def test_new_receivers_get_standard_webhooks(scene: Scene) -> None:
    """The library verifies each attempt, although the server's clock is moved. Attempts of a message share its id."""
    secret = scene.put().secret
    scene.receiver.answers = [(500, {})]
    assert (scene.requests_after(), scene.requests_after(10)) == (1, 2)
    for _, headers, body in scene.receiver.requests:
        assert Verifier(secret).verify(body, headers)["tenant"] == TENANT
    assert len({headers["Webhook-Id"] for _, headers, _ in scene.receiver.requests}) == 1


def test_existing_receivers_keep_their_signature(scene: Scene) -> None:
    """Until another one is requested."""
    assert scene.put(signature="hex").signature == scene.put().signature == "hex"
    scene.requests_after()
    assert scene.receiver.requests[0][1]["Webhook-Signature"].startswith("v1=")
    assert scene.put(signature="standard").secret.startswith("whsec_")
    assert scene.put().signature == "standard"
    with pytest.raises(RpcError, match="not a signature"):
        scene.put(signature="rsa")


@pytest.mark.parametrize("scene", [Kind.WEBHOOK], indirect=True)
def test_the_form_of_a_secret_selects_the_signature(scene: Scene) -> None:
    """A program that brings a secret in another form checks the earlier scheme."""
    secret = "whsec_" + "QUJD" * 8 + "QQ"
    assert scene.put(secret=secret).signature == "standard"
    scene.requests_after()
    _, headers, body = scene.receiver.requests[0]
    assert Verifier(secret).verify(body, headers)["changes"]
    assert scene.put(secret=OWN_SECRET).signature == "hex"
    with pytest.raises(RpcError, match="must be whsec_"):
        scene.put(secret=OWN_SECRET, signature="standard")


@pytest.mark.parametrize(
    ("header", "too_early", "late_enough"),
    [("900", 899, 900), ("date", 800, 900), ("9" * 20, 3599, DELAY_MS_MAX / 1000), ("soon", 0, 10), ("-5", 0, 10)],
)
def test_retry_after_is_obeyed(scene: Scene, header: str, too_early: int, late_enough: int) -> None:
    """In seconds or as a date, up to an hour. Without a valid header, the usual delay applies."""
    scene.put()
    value = formatdate(time.time() + 900, usegmt=True) if header == "date" else header
    scene.receiver.answers = [(429, {"Retry-After": value})]
    assert (scene.requests_after(), scene.requests_after(too_early)) == (1, 1)
    assert scene.requests_after(late_enough - too_early) == 2
    assert scene.stored()["error"] == ""


def test_a_receiver_that_is_gone_gets_nothing(scene: Scene) -> None:
    """That is a problem of the server at once. The message is sent when the receiver is put again."""
    scene.put()
    scene.receiver.answers = [(410, {})]
    assert (scene.requests_after(), scene.requests_after(86_400)) == (1, 1)
    [problem] = scene.job.problems
    assert "shop of tenant default has stopped" in problem
    assert "answered 410" in problem
    scene.put()
    assert scene.requests_after() == 2
    assert scene.receiver.messages[0] == scene.receiver.messages[1]
    assert scene.job.problems == []
