"""Words the titles of steps in the diagram."""

from __future__ import annotations

from littlehorse._runs.fallback.messages import titled
from littlehorse._runs.fallback.names import has_timeout
from littlehorse._runs.fallback.tracebacks import reason_of
from littlehorse._runs.story.program import thread_title
from littlehorse._web.dashboard.diagram.flow import Item
from littlehorse._web.dashboard.diagram.scene import Plan
from littlehorse._web.dashboard.expressions import text_of
from littlehorse.model import Node, NodeRun

_TITLE_LENGTH_MAX = 200
# The title of a step that waits for threads, by its WaitForThreadsStrategy.
_STRATEGIES = ("wait for all", "wait for the first", "wait for any")


def step_words(plan: Plan, item: Item) -> dict[str, object]:
    """Returns the title and the kind of a step, what it waits for, and whether a timeout can end it."""
    node = plan.spec.nodes[item.nodes[0]]
    kind = node.WhichOneof("node") or "nop"
    title = item.title
    if kind in ("start_thread", "start_multiple_threads"):
        title = thread_title(plan.program, getattr(node, kind).thread_spec_name)
    if kind == "wait_for_threads" and not plan.is_python:
        title = _STRATEGIES[node.wait_for_threads.strategy]
    about = _wait_phrase(plan, item, node)[:_TITLE_LENGTH_MAX]
    if about and has_timeout(node):
        about += ", with timeout"
    return {"title": title[:_TITLE_LENGTH_MAX], "kind": kind, "about": about, "hasTimeout": has_timeout(node)}


def _wait_phrase(plan: Plan, item: Item, node: Node) -> str:
    if plan.outline is not None:
        return plan.outline.wait_phrases.get(item.nodes[0], "")
    form = node.user_task
    if not form.HasField("user_group") and not form.HasField("user_id"):
        return ""
    assignee = form.user_group if form.HasField("user_group") else form.user_id
    if assignee.literal_value.str:
        return f"waits for {assignee.literal_value.str}"
    # The variables of a compiled Python workflow have generated names.
    return "" if plan.is_python else f"waits for {text_of(assignee)}"


def failure_words(step: NodeRun) -> str:
    """Returns the reason why a step has failed."""
    if not step.failures:
        return "failed earlier"
    last = step.failures[-1]
    return (reason_of(titled(last.failure_name, last.message)) or last.failure_name)[:_TITLE_LENGTH_MAX]
