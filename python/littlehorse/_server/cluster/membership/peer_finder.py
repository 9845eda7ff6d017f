"""Looks for members that do not respond: finds their new addresses, or reports them as problems.

All servers may get new addresses at the same moment, for example when all pods restart. Then no server reaches another
one under the address that metadata have, and without a leader none can store its new address there. So this server asks
at the addresses for clients, which are more stable, and at those of the settings.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Mapping, Sequence

from littlehorse._connection.admin.admin_pb2 import ClusterStatusRequest
from littlehorse._process.loggers import logger_of
from littlehorse._server.cluster.membership.discovery import Answer, Member, ask
from littlehorse._server.errors import EngineStopped, RpcError
from littlehorse._server.internal.cluster_pb2 import ServerEntry

logger = logger_of(__name__)

FIND_SECONDS = 2.0
"""Interval between rounds. Members connect within it after a restart, unless their addresses have changed."""
ASKED_MAX = 4
"""Addresses that a server asks in a round while the cluster works: the other servers look for the same members."""
PROBLEM_AFTER_SECONDS = 10.0
"""A member that is silent for longer is a problem: a restart takes less time."""


class PeerFinder:
    """Looks for silent members repeatedly, on a thread of its own from `start` to `stop`."""

    def __init__(
        self,
        cluster: bytes,
        this: int,
        configured: Sequence[str],
        silent: Callable[[], Mapping[int, ServerEntry]],
        has_majority: Callable[[], bool],
        set_peer_address: Callable[[int, str], None],
        ask: Callable[[str, ClusterStatusRequest], Answer] = ask,
    ) -> None:
        """`configured` are HOST:PORT of servers from the settings. `silent` returns the entries of members that do not
        respond, and `has_majority` whether the cluster works without them."""
        self._cluster = cluster.hex()
        self._this = this
        self._configured = configured
        self._silent = silent
        self._has_majority = has_majority
        self._set_peer_address = set_peer_address
        self._ask = ask
        self._found: dict[int, str] = {}
        self._silent_since: dict[int, float] = {}
        self._in_other_cluster: set[int] = set()
        self._rounds = 0
        self.problems: list[str] = []
        """Members that do not respond, for `littlehorse._server.monitoring.server_status`."""
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, name="peer-finder", daemon=True)

    def start(self) -> None:
        """Starts the thread unless it runs already."""
        if not self._thread.is_alive() and not self._stopping.is_set():
            self._thread.start()

    def stop(self) -> None:
        """Ends the search. The thread may still wait for an answer for some seconds."""
        self._stopping.set()

    def _run(self) -> None:
        last_error = ""
        while not self._stopping.wait(FIND_SECONDS):
            try:
                self.find(time.monotonic())
            except EngineStopped:
                return
            except RpcError as error:  # a busy shard; the next round tries again
                logger.debug("cannot look for silent servers: %s", error)
            except (ValueError, OSError) as error:  # invalid LHC_ settings; the members may still respond by themselves
                if str(error) != last_error:
                    logger.warning("cannot look for silent servers with the LHC_ settings: %s", error)
                last_error = str(error)

    def find(self, now: float) -> None:
        """Asks for silent members; `now` is in seconds of a monotonic clock.

        A server of another cluster at the address of a member is informed that it is expected here. It stops if it
        has just begun without data, because clients of this cluster would get wrong answers from it.
        """
        silent = self._silent()
        self._silent_since = {server: self._silent_since.get(server, now) for server in silent}
        by_address = {entry.addresses[0]: server for server, entry in silent.items() if entry.addresses}
        self._in_other_cluster &= silent.keys()
        has_majority = bool(silent) and self._has_majority()
        addresses = list(dict.fromkeys([*by_address, *self._configured])) if silent else []
        for address in self._next_of(addresses) if has_majority and addresses else addresses:
            request, expected = ClusterStatusRequest(), by_address.get(address, 0)
            if expected and has_majority:
                request = ClusterStatusRequest(expected_cluster=self._cluster, expected_server=expected)
            answer = self._ask(address, request)
            self._in_other_cluster.discard(expected)
            if not isinstance(answer, Member) or not answer.cluster:
                continue
            if answer.cluster != self._cluster:
                self._in_other_cluster.add(expected)
            elif answer.server in silent and answer.peer_address:
                self._use(answer.server, answer.peer_address)
        self.problems = [
            self._problem(server, entry, has_other_cluster=server in self._in_other_cluster, has_majority=has_majority)
            for server, entry in silent.items()
            if now - self._silent_since[server] >= PROBLEM_AFTER_SECONDS
        ]

    def _next_of(self, addresses: list[str]) -> list[str]:
        """Returns the addresses of this round. Each server begins at a different address."""
        self._rounds += 1
        first = (self._this + self._rounds) * ASKED_MAX % len(addresses)
        return (addresses[first:] + addresses[:first])[:ASKED_MAX]

    def _use(self, server: int, address: str) -> None:
        if self._found.get(server) != address:
            logger.info("found server %d at %s", server, address)
        self._found[server] = address
        self._set_peer_address(server, address)

    @staticmethod
    def _problem(server: int, entry: ServerEntry, *, has_other_cluster: bool, has_majority: bool) -> str:
        at = f"server {server} ({next(iter(entry.addresses), 'without an address')})"
        if has_other_cluster:
            return (
                f"a server of another cluster answers in place of {at}: if that is the member after the loss of its "
                "data, start it with an empty directory and --join; otherwise give it another address"
            )
        # Without a majority no server can be removed, and this server itself may be cut off.
        removal = f"; if it is lost, use `lh cluster remove {server}`" if has_majority else ""
        return f"{at} does not respond: start it or check the network{removal}"
