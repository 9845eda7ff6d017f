"""Finds the children that the stored versions of a workflow start (04/TW-82)."""

from __future__ import annotations

import time
from dataclasses import dataclass

from littlehorse._definitions.spec_schemas import external_children
from littlehorse._server.definitions import Definitions, Kind
from littlehorse.model import WfSpec

FRESH_SECONDS = 3.0
"""How long a result is reused. All workers ask regularly, and their number must not multiply the reads."""


@dataclass(frozen=True, slots=True)
class _Result:
    """`by_version` has the children by the hash of each serialized WfSpec, so that none is parsed twice."""

    fresh_until: float
    by_version: dict[int, frozenset[str]]
    children: frozenset[str]


class ChildWorkflows:
    """Keeps the latest result for each stored workflow that was asked for. Threads may share it."""

    def __init__(self) -> None:
        self._results: dict[tuple[str, str], _Result] = {}

    def of(self, definitions: Definitions, tenant: str, workflow: str) -> frozenset[str]:
        """Returns the names of the direct children; none if there is no such workflow."""
        last = self._results.get((tenant, workflow))
        if last is not None and time.monotonic() < last.fresh_until:
            return last.children
        known = {} if last is None else last.by_version
        values = {hash(it.value): it.value for it in definitions.versions(Kind.WF_SPEC, tenant, workflow)}
        by_version = {id: known[id] if id in known else _started_by(value) for id, value in values.items()}
        children = frozenset[str]().union(*by_version.values())
        if by_version:
            self._results[tenant, workflow] = _Result(time.monotonic() + FRESH_SECONDS, by_version, children)
        else:
            self.expire(tenant, workflow)
        return children

    def expire(self, tenant: str, workflow: str) -> None:
        """Drops a result, because this server has changed the workflow. Other servers' results expire in time."""
        self._results.pop((tenant, workflow), None)


def _started_by(serialized: bytes) -> frozenset[str]:
    spec = WfSpec.FromString(serialized)
    starts = (node.run_child_wf for thread in spec.thread_specs.values() for node in thread.nodes.values())
    names = frozenset(start.wf_spec_name or start.wf_spec_var.literal_value.str for start in starts) - {""}
    return names and names - external_children(spec)
