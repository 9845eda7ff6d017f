"""Determines whether a member serves its callers, so that the next server may be stopped.

A server that was away confirms once for each shard that it has applied everything that was acknowledged by then. From
then on, the state of its groups suffices, until it loses the leader of a shard.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping, Sequence

from littlehorse._process.loggers import logger_of
from littlehorse._server.cluster.membership.group_plan import METADATA_VOTERS, VOTERS_MIN, PlannedReplicas
from littlehorse._server.cluster.membership.groups import GroupStatus
from littlehorse._server.engine_port import METADATA_SHARD
from littlehorse._server.errors import EngineStopped, RpcError

logger = logger_of(__name__)

CHECK_SECONDS = 0.5
READY_CHECK_SECONDS = 1.0
"""Interval while the server is ready: probes ask less often."""
NOT_CAUGHT_UP = "it has not applied everything yet that the other servers have acknowledged"


class Readiness:
    """Checks the groups of this server repeatedly, on a thread of its own from `start` to `stop`."""

    def __init__(
        self,
        this: int,
        groups: Callable[[], Sequence[GroupStatus]],
        catch_up: Callable[[int], None],
        plan: Callable[[], Mapping[int, PlannedReplicas]] = dict,
    ) -> None:
        """`catch_up` waits until this server has applied everything that a shard has acknowledged; it raises RpcError
        after a timeout."""
        self._this = this
        self._groups = groups
        self._catch_up = catch_up
        self._plan = plan
        self._caught_up: set[int] = set()
        self.obstacle: str | None = None
        """Why this server is not ready; None = it is."""
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, name="readiness", daemon=True)

    def start(self) -> None:
        """Starts the thread unless it runs already."""
        if not self._thread.is_alive() and not self._stopping.is_set():
            self._thread.start()

    def stop(self) -> None:
        """Ends the checks. The thread may still wait for a shard for some seconds."""
        self._stopping.set()

    def _run(self) -> None:
        while not self._stopping.wait(CHECK_SECONDS if self.obstacle else READY_CHECK_SECONDS):
            try:
                self.check()
            except EngineStopped:
                return
            except RpcError as error:
                # A shard is busy, and `obstacle` stays as it is: if servers under full load became unready, the other
                # servers would get their load, too.
                logger.debug("the state of the shards is unknown: %s", error)
            except Exception:
                self.obstacle = "its state cannot be determined: its log says why"
                logger.exception("Cannot determine whether this server is ready")

    def check(self) -> None:
        """Updates `obstacle`."""
        groups = self._groups()
        # This server is not ready without its replica of a shard that all members store. A shard that is moving here
        # does not count, because it has all its replicas on other servers meanwhile.
        needed = {shard for shard, it in self._plan().items() if it.has_all_members and self._this in it.servers}
        for group in groups:
            if obstacle := self._obstacle(group, is_needed=group.shard in needed):
                self.obstacle = obstacle
                self._caught_up.discard(group.shard)
                return
        for group in groups:
            if group.shard not in self._caught_up:
                try:
                    self._catch_up(group.shard)
                except RpcError as error:
                    self.obstacle = f"{NOT_CAUGHT_UP} in shard {group.name} ({error.message})"
                    return
                self._caught_up.add(group.shard)
        self.obstacle = None

    def has_everything(self, group: GroupStatus) -> bool:
        """Returns whether this server has a replica that gets everything from the leader."""
        return group.is_stored and self._obstacle(group) is None and group.shard in self._caught_up

    def _obstacle(self, group: GroupStatus, *, is_needed: bool = False) -> str | None:
        if group.leader == 0:
            return f"it knows no leader of shard {group.name}"
        if not (group.is_stored or is_needed):
            return None
        if group.needs_data_copy:
            return f"it lacks entries of shard {group.name} that the others no longer keep"
        if self._this not in group.members:
            return f"it has no replica of shard {group.name}"
        has_all_voters = group.shard == METADATA_SHARD and len(group.voters) >= METADATA_VOTERS
        if self._this not in group.voters and len(group.members) >= VOTERS_MIN and not has_all_voters:
            return f"it is not yet a voter in shard {group.name}"
        return None
