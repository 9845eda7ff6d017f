"""Finds the shared limits that runs could fill while they await children that need the same limit (04/E-4264).

Suppose that `order` awaits the child `payment`, and both share a limit of ten running runs. Ten runs of `order` then
use up the limit, and wait for ever for children that cannot start. The same can happen through several workflows and
limits, so this module searches for cycles.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from littlehorse._connection.admin.admin_pb2 import Limit
from littlehorse._connection.reads import PERMISSION_DENIED, Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._definitions.limit_numbers import subjects_of
from littlehorse.durable.deploying.check.boundaries import awaited_children
from littlehorse.model import GetLatestWfSpecRequest, PutWfSpecRequest, WfSpec


class WaitGraph:
    """The waits between workflows once `requests` and `limits` are deployed. Its methods raise grpc.RpcError."""

    def __init__(self, call: Call, requests: Mapping[str, PutWfSpecRequest], limits: Iterable[Limit]) -> None:
        self._call = call
        self._requests = requests
        self._children: dict[str, list[str]] = {}
        # For each shared limit at which runs wait for a permit, the names of the workflows that share it.
        self._pools = {
            limit.name: [name for _, name in subjects_of(limit)]
            for limit in limits
            if limit.workflow and limit.shared_with and limit.HasField("running") and limit.when_full == Limit.WAIT
        }

    def deadlocks(self) -> Iterator[str]:
        """Describes each limit on a cycle in which a workflow of the deployment takes part."""
        for limit, members in self._pools.items():
            if cycle := self._cycle(members):
                waits = ", and ".join(f"{parent} awaits {child}" for parent, child in cycle)
                yield (
                    f"The limit {limit} can deadlock, because {waits}: parents could take all its places while their "
                    "children wait for one. Give the child a limit of its own, or limit only the parent."
                )

    def _cycle(self, members: list[str]) -> list[tuple[str, str]] | None:
        """Returns a chain of (parent, child) pairs that leads from the `members` of a limit back to a member.

        Returns None if there is no such chain through a workflow of this deployment.
        """
        paths: dict[str, list[tuple[str, str]]] = {member: [] for member in members}
        pending = list(members)
        for parent in pending:
            for child in self._awaited_by(parent):
                path = [*paths[parent], (parent, child)]
                if child in members and any(name in self._requests for wait in path for name in wait):
                    return path
                # Before it starts, a child also waits for the runs of all workflows with which it shares a limit.
                holders = (member for pool in self._pools.values() if child in pool for member in pool)
                for blocker in (child, *holders):
                    if blocker not in paths:
                        paths[blocker] = path
                        pending.append(blocker)
        return None

    def _awaited_by(self, workflow: str) -> list[str]:
        if workflow not in self._children:
            latest = GetLatestWfSpecRequest(name=workflow)
            spec = self._requests.get(workflow) or find(self._call, RPC.GetLatestWfSpec, latest, PERMISSION_DENIED)
            self._children[workflow] = sorted(awaited_children(spec or WfSpec()))
        return self._children[workflow]
