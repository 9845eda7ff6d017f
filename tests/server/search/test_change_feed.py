"""Tests positions in the change feed of a tenant, and webhooks that deliver it (07 section 11)."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from socket import create_server

import pytest

from littlehorse._server.definitions import CLUSTER_SCOPE, Kind
from littlehorse._server.delivery import http_post, retry_loop
from littlehorse._server.delivery.errors import DeliveryRejected
from littlehorse._server.errors import Code, RpcError
from littlehorse._server.internal.record_pb2 import AppliedRecord, Changes, ChangesKept
from littlehorse._server.jobs import webhooks
from littlehorse._server.search import change_feed
from littlehorse._server.storage import stored_state
from littlehorse.shard.scan import FORMAT
from tests.server.fakes import TENANT, FakeServer
from tests.support.driver import eventually


def store_changes(server: FakeServer, shard: int, first: int, end: int, **copy: int) -> None:
    """Stores changes with these numbers in a shard, each with its number as key."""
    entries, keys = server.stores[shard].entries, server.keys
    retention = ChangesKept(next=end, groups=[ChangesKept.Group(first=first)], **copy)
    entries[keys.change_retention_key(TENANT)] = FORMAT + retention.SerializeToString()
    for number in range(first, end):
        record = Changes(changes=[Changes.Change(key=f"{shard}/{number}")])
        entries[keys.change_key(TENANT, number)] = FORMAT + record.SerializeToString()


def keys_of(page: change_feed.ChangePage) -> list[str]:
    """Returns the keys of the changes."""
    return [change.key for change in page.changes]


def test_pages_follow_one_another(server: FakeServer) -> None:
    """No change is repeated or skipped, whatever the distribution over the shards."""
    store_changes(server, 0, 0, 5)
    store_changes(server, 2, 7, 9)
    found, position = [], change_feed.OLDEST
    while True:
        page = change_feed.read(server.services, TENANT, position, 1)
        found += keys_of(page)
        position = page.position
        if not page.has_more:
            break
    assert sorted(found) == ["0/0", "0/1", "0/2", "0/3", "0/4", "2/7", "2/8"]
    assert position == change_feed.read(server.services, TENANT, change_feed.NOW, 1).position == "5.0.9"
    store_changes(server, 1, 0, 1)
    assert keys_of(change_feed.read(server.services, TENANT, position, 10)) == ["1/0"]


def test_missing_changes_are_reported(server: FakeServer) -> None:
    """A reader whose position is too old, or newer than the backup, gets an error instead of a gap."""
    store_changes(server, 0, 5, 9)
    with pytest.raises(change_feed.PositionExpired, match="no longer keeps"):
        change_feed.read(server.services, TENANT, "4.0.0", 10)
    # The backup had six changes; the restored server has added four.
    store_changes(server, 0, 0, 10, copy=0xAB, copy_start=6)
    assert keys_of(change_feed.read(server.services, TENANT, "6.0.0", 10))[0] == "0/6"
    with pytest.raises(change_feed.PositionExpired, match="from a backup"):
        change_feed.read(server.services, TENANT, "7.0.0", 10)
    assert change_feed.read(server.services, TENANT, "8-ab.0.0", 10).position == "10-ab.0.0"


def test_a_reader_notices_that_a_recovered_shard_has_gone_back(server: FakeServer) -> None:
    """The shard had six changes then, and has added four with numbers that it had used before."""
    store_changes(server, 0, 0, 10, copy_start=6)
    applied = AppliedRecord(term=stored_state.term_after_recovery(3, 0xAB * 1000))
    server.stores[0].entries[stored_state.KEY] = FORMAT + applied.SerializeToString()
    assert change_feed.read(server.services, TENANT, "6.0.0", 10).position == "10-ab.0.0"
    with pytest.raises(change_feed.PositionExpired, match="its shards was recovered"):
        change_feed.read(server.services, TENANT, "7.0.0", 10)


def test_changes_of_a_moved_run_stay_in_order(server: FakeServer) -> None:
    """07/T-6: a shard that has got runs is read only after the earlier changes of their former shard."""
    store_changes(server, 0, 0, 6)
    store_changes(server, 1, 0, 4)
    marker = Changes(follows=Changes.FeedPosition(shard=0, number=6))
    server.stores[1].entries[server.keys.change_key(TENANT, 2)] = FORMAT + marker.SerializeToString()
    found, position, has_more = list[str](), change_feed.OLDEST, True
    while has_more:
        page = change_feed.read(server.services, TENANT, position, 3)
        found, position, has_more = found + keys_of(page), page.position, page.has_more
    assert sorted(found) == [*(f"0/{number}" for number in range(6)), "1/0", "1/1", "1/3"]
    assert found.index("0/5") < found.index("1/3")


@pytest.mark.parametrize("start", [change_feed.OLDEST, "0.0.0", "0"])
def test_the_changes_of_an_omitted_shard_follow_later(server: FakeServer, start: str) -> None:
    """07/T-6: so do those of runs that came from there. Each change is returned once."""
    for shard in range(3):
        store_changes(server, shard, 0, 3)
    marker = Changes(follows=Changes.FeedPosition(shard=1, number=3))
    server.stores[2].entries[server.keys.change_key(TENANT, 1)] = FORMAT + marker.SerializeToString()
    page = change_feed.read(server.services, TENANT, start, 99, without=[1])
    assert keys_of(page) == ["0/0", "0/1", "0/2", "2/0"]
    page = change_feed.read(server.services, TENANT, page.position, 99)
    assert keys_of(page) == ["1/0", "1/1", "1/2", "2/2"]
    assert change_feed.read(server.services, TENANT, page.position, 99, without=[1]).position == "3.3.3"


def test_a_position_from_before_shards_were_added(server: FakeServer) -> None:
    """The new shards are read from their first change on."""
    store_changes(server, 0, 0, 2)
    store_changes(server, 2, 0, 2)
    assert keys_of(change_feed.read(server.services, TENANT, "1", 9)) == ["0/1", "2/0", "2/1"]


@pytest.mark.parametrize("position", ["1.2.3.4", "a.b.c", "1.2.-3", "1,2,3", "1.2.3 "])
def test_invalid_positions(server: FakeServer, position: str) -> None:
    """The error is INVALID_ARGUMENT."""
    with pytest.raises(RpcError) as error:
        change_feed.read(server.services, TENANT, position, 10)
    assert error.value.code == Code.INVALID_ARGUMENT


@pytest.mark.parametrize(
    "url",
    [
        "",
        "example.com",
        "ftp://example.com/",
        "https:///path",
        "https://ann:secret@example.com/",
        "http://[::1",
        "http://a:b/",
        f"https://{'a' * 64}.com/",
    ],
)
def test_invalid_urls(url: str) -> None:
    """They are rejected when the webhook is created, not when a message is sent."""
    with pytest.raises(http_post.InvalidWebhookUrl):
        http_post.parse_url(url)


@contextmanager
def silent_receiver() -> Iterator[str]:
    """The URL of a server that accepts connections and never responds."""
    with create_server(("127.0.0.1", 0)) as listener:
        yield f"http://127.0.0.1:{listener.getsockname()[1]}/"


def put_webhook(server: FakeServer, name: str) -> None:
    """Creates a webhook for all changes. Its URL is invalid, so that nothing can really be sent."""
    hook = webhooks.Webhook(name, name, "secret", change_feed.OLDEST)
    server.engine.put(server.keys.meta_key(Kind.WEBHOOK, TENANT, name, []), hook.to_json())


def test_a_stuck_receiver_delays_no_other(server: FakeServer, monkeypatch: pytest.MonkeyPatch) -> None:
    """Other webhooks get their next messages meanwhile, and no receiver gets two at once. The number of stuck
    deliveries is limited."""
    lock, hangs, sent = threading.Lock(), threading.Event(), list[str]()

    def send(url: str, _body: bytes, _headers: dict[str, str]) -> None:
        with lock:
            sent.append(url)
        if "slow" in url:
            hangs.wait(30)

    monkeypatch.setattr(webhooks, "post", send)
    monkeypatch.setattr(webhooks, "MESSAGE_CHANGES", 1)
    monkeypatch.setattr(retry_loop, "DELIVERIES_MAX", 3)
    server.engine.put(server.keys.meta_key(Kind.TENANT, CLUSTER_SCOPE, TENANT, []), b"")
    store_changes(server, 0, 0, 5)
    for name in ("slow-a", "slow-b", "quick"):
        put_webhook(server, name)
    all_webhooks = webhooks.WebhookSender(server.services)

    def run_until(url: str, messages: int) -> None:
        until = time.monotonic() + 20
        while sent.count(url) < messages:
            assert time.monotonic() < until, sent
            all_webhooks.step()

    run_until("quick", 5)
    assert sorted(set(sent)) == ["quick", "slow-a", "slow-b"]
    assert (sent.count("slow-a"), sent.count("slow-b")) == (1, 1)
    put_webhook(server, "slow-c")
    put_webhook(server, "slow-d")
    run_until("slow-c", 1)
    all_webhooks.step()
    assert "slow-d" not in sent
    hangs.set()
    run_until("slow-d", 5)


def test_a_webhook_that_fails_ten_times_is_a_problem(server: FakeServer) -> None:
    """`/status` and `lh_problems` report it with the latest error."""
    server.engine.put(server.keys.meta_key(Kind.TENANT, CLUSTER_SCOPE, TENANT, []), b"")
    sender = webhooks.WebhookSender(server.services)
    for failures, expected in (
        (9, []),
        (10, ["webhook shop of tenant default has failed 10 times in a row: no route"]),
    ):
        hook = webhooks.Webhook("shop", "shop", "secret", change_feed.OLDEST, failures=failures, error="no route")
        hook.next_ms = server.services.clock_ms() + 1_000
        server.engine.put(server.keys.meta_key(Kind.WEBHOOK, TENANT, "shop", []), hook.to_json())
        sender.step()
        assert sender.problems == expected


def test_deliveries_time_out(monkeypatch: pytest.MonkeyPatch) -> None:
    """A receiver that does not respond delays neither other webhooks nor the stop of the server."""
    monkeypatch.setattr(http_post, "RESPONSE_TIMEOUT", 0.2)
    earlier_threads = set(threading.enumerate())
    with silent_receiver() as url, pytest.raises(DeliveryRejected):
        http_post.post(url, b"{}", {})
    eventually(lambda: set(threading.enumerate()) <= earlier_threads, "the threads of the delivery have ended")
