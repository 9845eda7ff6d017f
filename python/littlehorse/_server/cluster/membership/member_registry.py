"""Stores the members of a cluster in metadata. A server that never had peers has no entry, and is number 1."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import TypeVar

from littlehorse._server.cluster.membership.group_plan import MemberState
from littlehorse._server.definitions import CLUSTER_SCOPE, Definitions, Kind, MetadataChange, StoredDefinition
from littlehorse._server.internal.cluster_pb2 import (
    SERVER_DRAINING,
    SERVER_JOINING,
    SERVER_LEAVING,
    SERVER_MEMBER,
    SERVER_REMOVED,
    ServerEntry,
    ServerState,
)

Response = TypeVar("Response")

FIRST_SERVER = 1
"""Number of the server that started the cluster, or was never in one."""
PROTOCOL_VERSION = 2
"""Version of the procedures between servers; `compat/` has what earlier versions need."""
FAILURE_LENGTH_MAX = 1_000
"""Characters that are stored of the reason why a server has stopped: every status has them."""
LEAVING_STATES = (SERVER_LEAVING, SERVER_REMOVED)
"""States from which a server never becomes a member again."""
STATE_BY_ENTRY = {
    SERVER_JOINING: MemberState.JOINING,
    SERVER_MEMBER: MemberState.MEMBER,
    SERVER_DRAINING: MemberState.DRAINING,
}


@dataclass(frozen=True, slots=True)
class ServerDescription:
    """Description of a server for its peers."""

    number: int
    cluster: bytes
    """Identity of the cluster, 16 bytes."""
    copy_of: bytes | None = None
    """Cluster from which the data of this one were copied, if any."""
    peer_address: str = ""
    """HOST:PORT for other servers; empty while there are none."""
    addresses: tuple[str, ...] = ()
    """HOST:PORT for clients, in the order of the listeners."""
    zone: str = ""
    protocol_version: int = PROTOCOL_VERSION
    machine_version: int = 0

    def write_to(self, entry: ServerEntry) -> None:
        """Updates an entry."""
        entry.number = self.number
        entry.cluster = self.cluster
        entry.peer_address = self.peer_address
        entry.addresses[:] = self.addresses
        entry.zone = self.zone
        entry.protocol_version = self.protocol_version
        entry.machine_version = self.machine_version
        entry.ClearField("failure")


class MemberRegistry:
    """Reads and changes the entries. Errors: RpcError if metadata is unavailable."""

    def __init__(self, definitions: Definitions, cluster: bytes, clock_ms: Callable[[], int]) -> None:
        self._definitions = definitions
        self._cluster = cluster
        self._clock_ms = clock_ms

    def all(self) -> dict[int, ServerEntry]:
        """Returns the entries by number, including removed servers."""
        return self._of(self._stored())

    def member_states(self) -> dict[int, MemberState]:
        """Returns the states of the servers that belong to the cluster and stay."""
        return member_states(self.all())

    def add(self, joining: ServerEntry, *, has_stopped_shards: bool = False) -> int:
        """Assigns a number to a new server. Numbers are never reused.

        The write waits for the run shards unless some have stopped. Without that wait, two servers that join with equal
        entries in the same millisecond could both get the same number (see `Definitions.change_unread`).
        """

        def evaluate() -> MetadataChange[int]:
            stored = self._stored()
            number = max(self._of(stored), default=1) + 1
            entry = ServerEntry(state=SERVER_JOINING, joined_ms=self._clock_ms())
            entry.MergeFrom(joining)
            entry.number, entry.cluster = number, self._cluster
            return self._put(MetadataChange(number), entry, stored)

        return (self._definitions.change_unread if has_stopped_shards else self._definitions.change)(evaluate)

    def register(self, this: ServerDescription) -> None:
        """Stores the present addresses of a server. It becomes a member, and may lead shards again after a drain."""

        def evaluate() -> MetadataChange[None]:
            stored = self._stored()
            before = self._of(stored).get(this.number)
            entry = ServerEntry(joined_ms=self._clock_ms())
            if before is not None:
                entry.CopyFrom(before)
            if entry.state not in LEAVING_STATES:
                entry.state = SERVER_MEMBER
            this.write_to(entry)
            return MetadataChange(None) if entry == before else self._put(MetadataChange(None), entry, stored)

        self._definitions.change_unread(evaluate)

    def set_state(self, server: int, state: ServerState) -> bool:
        """Changes the state of a server; returns False if there is none with this number, or if it is being removed."""

        def evaluate() -> MetadataChange[bool]:
            stored = self._stored()
            entry = self._of(stored).get(server)
            if (
                entry is None
                or entry.state == SERVER_REMOVED
                or (entry.state in LEAVING_STATES and state not in LEAVING_STATES)
            ):
                return MetadataChange(False)
            if entry.state == state:
                return MetadataChange(True)
            entry.state = state
            return self._put(MetadataChange(True), entry, stored)

        return self._definitions.change_unread(evaluate)

    def set_failure(self, server: int, failure: str) -> bool:
        """Stores why a server stops; returns False if there is none with this number."""

        def evaluate() -> MetadataChange[bool]:
            stored = self._stored()
            if (entry := self._of(stored).get(server)) is None:
                return MetadataChange(False)
            entry.failure = failure[:FAILURE_LENGTH_MAX]
            return self._put(MetadataChange(True), entry, stored)

        return self._definitions.change_unread(evaluate)

    def _stored(self) -> dict[int, StoredDefinition]:
        return {int(stored.name): stored for stored in self._definitions.all(Kind.SERVER, CLUSTER_SCOPE)}

    def of_this_cluster(self, entries: Iterable[ServerEntry]) -> dict[int, ServerEntry]:
        """Returns the entries by number, without entries that were copied from another cluster."""
        return {entry.number: entry for entry in entries if entry.cluster == self._cluster}

    def _of(self, stored: Mapping[int, StoredDefinition]) -> dict[int, ServerEntry]:
        return self.of_this_cluster(ServerEntry.FromString(entry.value) for entry in stored.values())

    def _put(
        self, change: MetadataChange[Response], entry: ServerEntry, stored: Mapping[int, StoredDefinition]
    ) -> MetadataChange[Response]:
        """Writes the entry, provided that it has not changed since it was read."""
        key = self._definitions.key(Kind.SERVER, CLUSTER_SCOPE, str(entry.number))
        change.put(key, entry.SerializeToString(), stored.get(entry.number))
        return change


def member_states(entries: Mapping[int, ServerEntry]) -> dict[int, MemberState]:
    """Converts entries to the states that matter to the groups of shards."""
    return {server: STATE_BY_ENTRY[entry.state] for server, entry in entries.items() if entry.state in STATE_BY_ENTRY}
