"""Responses are shared: twenty tabs cost as much as one."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from littlehorse._web.dashboard.response import RequestError
from littlehorse._web.dashboard.response_cache import (
    COST_FACTOR,
    SECONDS_MAX,
    SLOW_SECONDS_MAX,
    ExpiringCache,
    ResponseCache,
)


class Clock:
    """A clock that the test sets."""

    now = 0.0

    def __call__(self) -> float:
        return self.now


def test_all_viewers_share_one_response() -> None:
    """Also requests that arrive while the response is being created."""
    shared = ResponseCache()
    calls: list[int] = []
    together = threading.Barrier(20)

    def make() -> bytes:
        calls.append(1)
        return b"seen"

    def get_body(_: int) -> bytes:
        together.wait(30)
        return shared.get("now", make).body

    with ThreadPoolExecutor(20) as viewers:
        assert set(viewers.map(get_body, range(20))) == {b"seen"}
    assert len(calls) == 1


def test_a_response_is_a_second_old_at_most() -> None:
    """Then it is created again; the tag shows whether it has changed."""
    clock = Clock()
    shared = ResponseCache(clock)
    bodies = iter([b"a", b"a", b"b"])
    first = shared.get("now", lambda: next(bodies))
    clock.now += SECONDS_MAX
    second = shared.get("now", lambda: next(bodies))
    clock.now += SECONDS_MAX
    third = shared.get("now", lambda: next(bodies))
    assert first.tag == second.tag != third.tag


def test_an_expensive_response_is_cached_longer() -> None:
    """08/E-1439. Viewers of a run with thousands of steps do not slow down others."""
    clock = Clock()
    shared = ResponseCache(clock)
    calls: list[int] = []

    def make() -> bytes:
        clock.now += 1.0
        calls.append(1)
        return b""

    shared.get("run", make)
    clock.now += COST_FACTOR - 0.5
    shared.get("run", make)
    assert len(calls) == 1
    clock.now += 0.5
    shared.get("run", make)
    assert len(calls) == 2


def test_a_response_of_a_server_that_hung_expires_soon() -> None:
    """After an outage of a minute, pages do not show its last state for ten minutes."""
    clock = Clock()
    shared = ResponseCache(clock)

    def hang() -> bytes:
        clock.now += 60.0
        return b"during the outage"

    shared.get("now", hang)
    clock.now += SLOW_SECONDS_MAX
    assert shared.get("now", lambda: b"afterwards").body == b"afterwards"


def test_a_change_invalidates_shared_responses() -> None:
    """Also a response whose creation began before the change and ended after it."""
    shared = ResponseCache()
    state = ["old"]

    def make() -> bytes:
        body = state[0]
        if body == "old":
            state[0] = "new"
            shared.invalidate()
        return body.encode()

    assert shared.get("run", make).body == b"old"
    assert shared.get("run", make).body == b"new"


def test_failures_are_not_shared() -> None:
    """The next request tries again."""
    shared = ResponseCache()

    def fail() -> bytes:
        raise RequestError(503, "busy", "later")

    with pytest.raises(RequestError):
        shared.get("now", fail)
    assert shared.get("now", lambda: b"works").body == b"works"


def test_entries_expire() -> None:
    """The number of a deleted version may be used again."""
    clock = Clock()
    cache: ExpiringCache[str, str] = ExpiringCache(2, 10.0, clock)
    assert cache.get("order 0.0", lambda: "old") == "old"
    clock.now += 9.0
    assert cache.get("order 0.0", lambda: "new") == "old"
    clock.now += 1.0
    assert cache.get("order 0.0", lambda: "new") == "new"


def test_the_cache_is_bounded() -> None:
    """The least recently used entry is evicted first."""
    cache: ExpiringCache[str, str] = ExpiringCache(2)
    for name in ("a", "b", "a", "c"):
        cache.get(name, lambda name=name: name.upper())  # type: ignore[misc]
    assert cache.get("a", lambda: "made again") == "A"
    assert cache.get("b", lambda: "made again") == "made again"
