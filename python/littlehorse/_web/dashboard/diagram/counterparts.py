"""Finds the nodes of a thread's present version at which its steps before a migration are drawn."""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING

from littlehorse._definitions.spec_extensions import is_resumable
from littlehorse._runs.fallback.names import is_internal, node_title, visible_kind
from littlehorse._runs.step_order import nodes_in_order
from littlehorse._runs.story.program import thread_title
from littlehorse._web.dashboard.diagram.python_flow import report_name
from littlehorse._web.dashboard.json_view import version
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.model import NodeRun, StartMultipleThreadsRun, StartThreadRun, WfSpec

if TYPE_CHECKING:
    from littlehorse._web.dashboard.diagram.scene import Plan


class Counterparts:
    """Maps the nodes of other versions to the nodes of `plan`.

    Numbers of nodes change between versions, so nodes are matched by title and kind, in order. If the versions have
    different numbers of nodes with one title and kind, the match would be a guess, and these nodes get none.
    """

    def __init__(self, client: ServerClient, plan: Plan) -> None:
        self._client, self._plan = client, plan
        self._found: dict[tuple[str, str], dict[str, str]] = {}

    def node_of(self, step: NodeRun) -> str | None:
        """Returns the node for a step of any version; None if there is none, or the step's version was deleted."""
        if step.wf_spec_id == self._plan.wf_spec.id or self._plan.outline is not None:
            return step.node_name
        if step.HasField("entrypoint"):
            return self._plan.flow[0].nodes[0]
        key = version(step.wf_spec_id), step.thread_spec_name
        if key not in self._found:
            old = self._client.wf_spec(step.wf_spec_id)
            self._found[key] = counterparts_in(old, step.thread_spec_name, self._plan.wf_spec, self._plan.name)
        return self._found[key].get(step.node_name)


def counterparts_in(old: WfSpec, old_thread: str, new: WfSpec, new_thread: str) -> dict[str, str]:
    """Returns the node of the new ThreadSpec for each node of the old ThreadSpec that has a counterpart."""
    found = _alike(new, new_thread)
    return {
        name: found[alike][at]
        for alike, names in _alike(old, old_thread).items()
        for at, name in enumerate(names)
        if len(found[alike]) == len(names)
    }


def start_of(step: NodeRun) -> StartThreadRun | StartMultipleThreadsRun | None:
    """Returns the part of a step that names the threads that it starts; None for a step of another kind."""
    if step.HasField("start_thread"):
        return step.start_thread
    return step.start_multiple_threads if step.HasField("start_multiple_threads") else None


def is_drawn(step: NodeRun) -> bool:
    """Returns whether a step has a card or lanes of its own."""
    if (start := start_of(step)) is not None:
        return start.thread_spec_name != report_name(step.thread_spec_name)
    return visible_kind(step) not in ("entrypoint", "exit", "nop")


def _alike(spec: WfSpec, thread: str) -> dict[tuple[str, str], list[str]]:
    """Returns the nodes of a thread that may be steps, by title and kind, in order."""
    found: dict[tuple[str, str], list[str]] = defaultdict(list)
    for name in nodes_in_order(spec.thread_specs[thread]) if thread in spec.thread_specs else ():
        node = spec.thread_specs[thread].nodes[name]
        kind = node.WhichOneof("node") or "nop"
        if is_internal(name) and kind in ("start_thread", "start_multiple_threads"):
            # The name of such a node has only the function around it.
            found[thread_title(None, getattr(node, kind).thread_spec_name), kind].append(name)
        elif (kind == "run_child_wf" and is_resumable(spec)) or (not is_internal(name) and kind not in ("exit", "nop")):
            found[node_title(name), kind].append(name)
    return found
