"""Members that do not respond are found at new addresses, or reported."""

from __future__ import annotations

import pytest

from littlehorse._connection.admin.admin_pb2 import ClusterStatusRequest
from littlehorse._server.cluster.membership.discovery import Answer, Member, NoAnswer
from littlehorse._server.cluster.membership.peer_finder import ASKED_MAX, PROBLEM_AFTER_SECONDS, PeerFinder
from littlehorse._server.internal.cluster_pb2 import ServerEntry

CLUSTER = b"c" * 16
OWN = CLUSTER.hex()


class Servers:
    """Servers at addresses for clients, and what this server found out and asked."""

    def __init__(self, answers: dict[str, Answer], *, has_majority: bool = True) -> None:
        self.found: dict[int, str] = {}
        self.expected: dict[str, int] = {}
        self._answers = answers
        silent = {2: ServerEntry(number=2, addresses=["two:1"]), 3: ServerEntry(number=3, addresses=["three:1"])}
        self.finder = PeerFinder(
            CLUSTER, 1, ["one:1", "new:1"], lambda: silent, lambda: has_majority, self.found.__setitem__, self._ask
        )

    def _ask(self, address: str, request: ClusterStatusRequest) -> Answer:
        if request.expected_cluster:
            assert request.expected_cluster == OWN
            self.expected[address] = request.expected_server
        return self._answers.get(address, NoAnswer("refused"))


def test_members_are_found_by_their_numbers() -> None:
    """At their addresses for clients, or at those of the settings, whichever server is there now."""
    servers = Servers({"one:1": Member(OWN, 1, "a:9"), "two:1": Member(OWN, 2, "b:9"), "new:1": Member(OWN, 3, "c:9")})
    servers.finder.find(0)
    assert servers.found == {2: "b:9", 3: "c:9"}
    assert servers.finder.problems == [], "they have just become silent"


def test_silent_members_are_problems() -> None:
    """After some seconds, with what to do about each."""
    servers = Servers({"two:1": Member("other", 1, "b:9")})
    servers.finder.find(0)
    servers.finder.find(PROBLEM_AFTER_SECONDS)
    two, three = servers.finder.problems
    assert "a server of another cluster answers in place of server 2 (two:1)" in two
    assert "server 3 (three:1) does not respond" in three
    assert servers.found == {}


def test_only_a_working_cluster_expels_others() -> None:
    """A member that returns alone must not stop the server that continues after `lh cluster recover`."""
    for has_majority, expected in ((True, {"two:1": 2, "three:1": 3}), (False, {})):
        servers = Servers({}, has_majority=has_majority)
        servers.finder.find(0)
        assert servers.expected == expected


@pytest.mark.parametrize(("has_majority", "per_round"), [(True, ASKED_MAX), (False, 20)])
def test_a_working_cluster_asks_silent_members_in_turn(per_round: int, *, has_majority: bool) -> None:
    """Otherwise each server would call all servers of a failed zone in every round."""
    silent, asked = {it: ServerEntry(number=it, addresses=[f"{it}:1"]) for it in range(2, 22)}, list[str]()

    def ask(address: str, _request: ClusterStatusRequest) -> Answer:
        asked.append(address)
        return NoAnswer("refused")

    finder = PeerFinder(CLUSTER, 1, [], lambda: silent, lambda: has_majority, lambda *_: None, ask)
    for _ in range(len(silent) // per_round):
        finder.find(0)
    assert len(asked) == len(set(asked)) == len(silent)


@pytest.mark.parametrize("has_majority", [True, False])
def test_only_a_working_cluster_advises_a_removal(*, has_majority: bool) -> None:
    """03/E-1858: without a majority, this server may be the one that is cut off."""
    finder = Servers({}, has_majority=has_majority).finder
    finder.find(0)
    finder.find(PROBLEM_AFTER_SECONDS)
    assert ["lh cluster remove" in problem for problem in finder.problems] == [has_majority] * 2


def test_a_member_without_an_address_is_reported() -> None:
    """A server of a restored cluster has none until its first start."""
    finder = PeerFinder(CLUSTER, 1, [], lambda: {3: ServerEntry(number=3)}, lambda: True, lambda *_: None)
    finder.find(0)
    finder.find(PROBLEM_AFTER_SECONDS)
    [problem] = finder.problems
    assert "server 3 (without an address) does not respond" in problem
