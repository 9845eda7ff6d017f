"""Words the titles of steps in the diagram."""

from __future__ import annotations

from littlehorse.model import NodeRun
from littlehorse.runs.fallback.messages import titled
from littlehorse.runs.fallback.names import has_timeout
from littlehorse.runs.fallback.tracebacks import reason_of
from littlehorse.runs.story.program import thread_title
from littlehorse.web.dashboard.diagram.flow import Item
from littlehorse.web.dashboard.diagram.scene import Plan

_TITLE_LENGTH_MAX = 200
# The title of a step that waits for threads, by its WaitForThreadsStrategy.
_STRATEGIES = ("wait for all", "wait for the first", "wait for any")


def step_words(plan: Plan, item: Item) -> dict[str, object]:
    """Returns the title and the kind of a step, and whether a timeout of a Python workflow can end it."""
    node = plan.spec.nodes[item.nodes[0]]
    kind = node.WhichOneof("node") or "nop"
    title = item.title
    if kind in ("start_thread", "start_multiple_threads"):
        title = thread_title(plan.program, getattr(node, kind).thread_spec_name)
    if kind == "wait_for_threads" and not plan.is_python:
        title = _STRATEGIES[node.wait_for_threads.strategy]
    return {"title": title[:_TITLE_LENGTH_MAX], "kind": kind, "hasTimeout": has_timeout(node)}


def failure_words(step: NodeRun) -> str:
    """Returns the reason why a step has failed."""
    if not step.failures:
        return "failed earlier"
    last = step.failures[-1]
    return (reason_of(titled(last.failure_name, last.message)) or last.failure_name)[:_TITLE_LENGTH_MAX]
