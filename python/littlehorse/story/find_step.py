"""Finds the step of a run that a user names."""

from __future__ import annotations

import re

from littlehorse.model import NodeRunId, WfRunId
from littlehorse.story.error_causes import node_title
from littlehorse.story.run_data import Call, list_node_runs

_PLACE = re.compile(r"(\d{1,9}):(\d{1,9})")
_NAMES_MAX = 20


def find_step(call: Call, wf_run_id: WfRunId, step: str) -> NodeRunId:
    """Returns the id of a step. `step` is `THREAD:POSITION`, or a name, which means the latest step with it.

    Raises ValueError that lists the steps of the run.
    """
    if place := _PLACE.fullmatch(step):
        return NodeRunId(wf_run_id=wf_run_id, thread_run_number=int(place[1]), position=int(place[2]))
    nodes = list_node_runs(call, wf_run_id)
    named = [node for node in nodes if step in (node.node_name, node_title(node.node_name))]
    if named:
        found: NodeRunId = max(named, key=lambda node: (node.arrival_time.ToNanoseconds(), node.id.position)).id
        return found
    names = list(dict.fromkeys(node_title(node.node_name) for node in nodes if node.id.position))
    if not names:
        raise ValueError(f"There is no step {step[:100]!r}: the run has not begun any. Start a new run instead.")
    known = ", ".join(names[:_NAMES_MAX]) + (" ..." if len(names) > _NAMES_MAX else "")
    raise ValueError(f"There is no step {step[:100]!r}. The run has: {known}.")
