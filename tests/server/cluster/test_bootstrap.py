"""A server without data asks the configured servers before it joins a cluster or begins one (decision 030)."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Iterator, Mapping

import grpc
import pytest
from google.protobuf.empty_pb2 import Empty

from littlehorse._server.cluster import bootstrap
from littlehorse._server.cluster.bootstrap import ClusterSearch
from littlehorse._server.cluster.membership.discovery import Answer, EmptyServer, Member, NoAnswer, ask
from littlehorse._server.cluster.membership.waiting_listener import WaitingListener
from littlehorse._server.settings.listeners import Listener
from littlehorse.model.service_pb2_grpc import LittleHorseStub
from tests.support.driver import DEADLINE_SECONDS
from tests.support.ports import free_port

SERVERS = ["a:1", "b:1", "c:1"]
SILENT = NoAnswer("connection refused")


@pytest.fixture(autouse=True)
def no_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    """The next round follows at once."""
    monkeypatch.setattr(bootstrap, "ASK_SECONDS", 0.01)


def find(
    monkeypatch: pytest.MonkeyPatch, rounds: Iterator[Mapping[str, Answer | None]], *, may_begin: bool
) -> str | None:
    """Searches with these answers, one mapping for each round; None = that address leads to the searching server."""
    own: list[WaitingListener] = []

    class Listening(WaitingListener):
        def __init__(self, listeners: list[Listener]) -> None:
            super().__init__(listeners)
            own.append(self)

    def ask_all(_addresses: list[str], _timeout: float = 0) -> dict[str, Answer]:
        def this() -> Answer:
            return EmptyServer(own[0].process, own[0].is_beginning) if own else SILENT

        return {address: answer or this() for address, answer in next(rounds).items()}

    monkeypatch.setattr(bootstrap, "WaitingListener", Listening)
    monkeypatch.setattr(bootstrap, "ask_all", ask_all)
    return ClusterSearch(SERVERS, [], may_begin=may_begin).find()


def test_a_server_waits_for_one_that_may_have_the_data(monkeypatch: pytest.MonkeyPatch) -> None:
    """The first server has lost its disk, and the others do not answer at first."""
    empty = EmptyServer("b", False)
    rounds = [
        {"a:1": None, "b:1": SILENT, "c:1": SILENT},
        {"a:1": None, "b:1": SILENT, "c:1": SILENT},
        {"a:1": None, "b:1": empty, "c:1": SILENT},
        {"a:1": None, "b:1": empty, "c:1": Member("x", 3)},
    ]
    assert find(monkeypatch, iter(rounds), may_begin=True) == "c:1"


def test_the_first_server_begins_a_cluster_if_none_has_data(monkeypatch: pytest.MonkeyPatch) -> None:
    """It asks once more after it has announced this, and withdraws if another server has announced the same."""
    both: dict[str, Answer | None] = {"a:1": None, "b:1": EmptyServer("b", False), "c:1": EmptyServer("c", False)}
    other: dict[str, Answer | None] = both | {"b:1": EmptyServer("b", True)}
    rounds = iter([both, both, other, other, both, both])
    assert find(monkeypatch, rounds, may_begin=True) is None
    assert next(rounds, None) is None, "it has used all rounds"


@pytest.mark.parametrize(
    ("answers", "may_begin"),
    [
        ({"a:1": None, "b:1": EmptyServer("b", False), "c:1": EmptyServer("c", False)}, False),
        ({"a:1": EmptyServer("a", False), "b:1": None, "c:1": EmptyServer("c", False)}, True),
        ({"a:1": None, "b:1": Member("x", 1), "c:1": Member("y", 1)}, True),
    ],
    ids=["--join only joins", "another server is the first", "two clusters answer"],
)
def test_other_servers_wait(
    monkeypatch: pytest.MonkeyPatch, answers: dict[str, Answer | None], may_begin: bool
) -> None:
    """Until a member answers."""
    rounds = iter([answers, answers, answers, {"a:1": SILENT, "b:1": Member("x", 1), "c:1": SILENT}])
    assert find(monkeypatch, rounds, may_begin=may_begin) == "b:1"
    assert next(rounds, None) is None


def test_servers_without_data_choose_one_that_begins(monkeypatch: pytest.MonkeyPatch) -> None:
    """Over real connections, although their lists have another order. The others go on waiting."""
    addresses = [f"127.0.0.1:{free_port()}" for _ in range(3)]
    began, ended = [], threading.Event()

    def search(at: int) -> None:
        order = addresses[at:] + addresses[:at]
        listeners = [Listener(addresses[at])]
        if ClusterSearch(order, listeners, may_begin=True).find() is None:
            began.append(at)
            ended.set()

    threads = [threading.Thread(target=search, args=(at,), daemon=True) for at in range(3)]
    for thread in threads:
        thread.start()
    assert ended.wait(DEADLINE_SECONDS)
    assert len(began) == 1
    # As if the server that has begun had started.
    monkeypatch.setattr(bootstrap, "ask_all", lambda addresses, *_timeout: {addresses[0]: Member("x", 1)})
    for thread in threads:
        thread.join(DEADLINE_SECONDS)
    assert len(began) == 1


def test_busy_servers_get_more_time(monkeypatch: pytest.MonkeyPatch) -> None:
    """A cluster at full load needs another server most."""
    monkeypatch.setattr(
        bootstrap, "WaitingListener", lambda _listeners: contextlib.nullcontext(EmptyServer("b", False))
    )
    monkeypatch.setattr(
        bootstrap,
        "ask_all",
        lambda addresses, timeout=0.0: {
            addresses[0]: Member("x", 1) if timeout > 20 else NoAnswer("Deadline Exceeded")
        },
    )
    assert ClusterSearch(["a:1"], [], may_begin=False).find() == "a:1"


def test_a_waiting_server_refuses_clients_at_once() -> None:
    """They can go to another server. Its port is free afterwards."""
    address = f"127.0.0.1:{free_port()}"
    for _ in range(3):
        with WaitingListener([Listener(address)]) as waiting, grpc.insecure_channel(address) as channel:
            with pytest.raises(grpc.RpcError) as refused:
                LittleHorseStub(channel).GetServerVersion(Empty(), timeout=DEADLINE_SECONDS)
            assert refused.value.code() is grpc.StatusCode.UNAVAILABLE
            assert "has no data yet" in refused.value.details()
            assert ask(address) == EmptyServer(waiting.process, False)
    assert isinstance(ask(address), NoAnswer)
