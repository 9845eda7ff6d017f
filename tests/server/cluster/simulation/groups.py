"""Simulates the Raft groups of a cluster by their members. Each change asserts what keeps acknowledged data safe."""

from __future__ import annotations

import random
from collections.abc import Collection, Iterable
from dataclasses import dataclass, field

from littlehorse._server.cluster.membership.groups import GroupStatus, PeerProgress

LAST_INDEX = 10_000


@dataclass
class Group:
    """The group of one shard."""

    shard: int
    voters: set[int]
    copies: set[int]
    """Servers with a replica, which may have left the group."""
    learners: set[int] = field(default_factory=set)
    outdated: set[int] = field(default_factory=set)
    """Servers whose replica lacks entries that the others have compacted."""
    leader: int = 0
    term: int = 0

    @property
    def members(self) -> set[int]:
        """All servers that get the log."""
        return self.voters | self.learners

    def has_majority(self, running: Collection[int]) -> bool:
        """Returns whether most voters run and have the log."""
        return 2 * sum(server in running for server in self.voters - self.outdated) > len(self.voters)

    def elect(self, running: Collection[int], chance: random.Random) -> None:
        """Replaces a leader that has stopped. An outdated voter votes, but cannot win."""
        voters = {server for server in self.voters if server in running}
        if 2 * len(voters) <= len(self.voters) or not voters - self.outdated:
            self.leader = 0
        elif self.leader not in voters:
            self.leader, self.term = chance.choice(sorted(voters - self.outdated)), self.term + 1

    def transfer(self, server: int, running: Collection[int]) -> None:
        """Makes another voter the leader."""
        assert server in self.voters - self.outdated, (self, server)
        assert server in running, (self, server)
        self.leader, self.term = server, self.term + 1

    def change(self, changes: Iterable[tuple[str, int]], running: Collection[int]) -> None:
        """Changes the members at one moment. Without a majority, the entry is never committed."""
        if not self.has_majority(running):
            return
        for role, server in changes:
            assert server != self.leader, self
            if role == "voter":
                assert server in (self.learners & self.copies) - self.outdated, (self, server)
            elif server not in self.members and server in self.copies:
                assert role == "replica", "a server that had the shard before needs a new peer id"
                self.outdated.add(server)
            self.voters.discard(server)
            self.learners.discard(server)
            if role != "removed":
                (self.voters if role == "voter" else self.learners).add(server)
        assert self.has_majority(running), self

    def status(self, server: int, running: Collection[int]) -> GroupStatus:
        """Returns the group as the engine of a server reports it."""
        if server not in self.copies:
            return GroupStatus(self.shard, self.leader, 0, frozenset(), frozenset(), False, 0, 0)
        others = sorted(self.members - {server}) if server == self.leader else []
        peers = {
            it: PeerProgress(
                matched=LAST_INDEX * (it in self.copies - self.outdated),
                is_active=it in running and it in self.copies,
                needs_data_copy=it in self.outdated,
            )
            for it in others
        }
        members = frozenset(self.voters), frozenset(self.learners)
        is_outdated = server in self.outdated and server in self.members
        return GroupStatus(
            self.shard, self.leader, self.term, *members, False, LAST_INDEX, LAST_INDEX, peers, is_outdated
        )
