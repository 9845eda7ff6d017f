"""Converts the pending request of `ctx.request_compaction` to JSON and back. Older versions of Pydantic AI lack it.

A *compaction* shortens the conversation by summarising it. A tool may request it, so a replay of that tool must repeat
the request. A *capability* is a plug-in of a Pydantic AI agent.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Any

from littlehorse.agents.journal import Record


def pending_compaction(ctx: Any) -> Any:
    """Returns the request that all calls so far were merged into, or None. Each call creates a new object."""
    return getattr(getattr(ctx, "_compaction_requests", None), "requested", None)


def encode_compaction(ctx: Any) -> Record:
    """Returns the pending request. `scope` names the capabilities that may serve it, or is None for all."""
    request, scope = pending_compaction(ctx), None
    if request.capabilities is not None:
        chosen = {id(each) for each in _leaves(request.capabilities)}
        scope = [name for name, each in _capabilities(ctx).items() if id(each) in chosen]
    return {"reason": request.reason, "focus": request.focus, "scope": scope, "fallback": request.fallback}


def restore_compaction(ctx: Any, record: Record) -> None:
    """Replaces the pending request by a recorded one."""
    ctx._compaction_requests.requested = None
    scope = [each for name, each in _capabilities(ctx).items() if name in (record["scope"] or ())]
    arguments = {"reason": record["reason"], "focus": record["focus"]}
    for capability in scope:
        ctx.request_compaction(**arguments, capability=capability, fallback=record["fallback"])
    if not scope and (record["scope"] is None or record["fallback"]):
        ctx.request_compaction(**arguments)


def _capabilities(ctx: Any) -> dict[str, Any]:
    """Returns the capabilities of the agent and their copies for the run, by names that any process gives them."""
    named, counts = {}, Counter[str]()
    for each in _leaves([ctx.agent.root_capability, ctx.root_capability]):
        kind = type(each).__qualname__
        counts[kind] += 1
        named[f"{kind}/{counts[kind]}"] = each
    return named


def _leaves(capabilities: Iterable[Any]) -> list[Any]:
    leaves: list[Any] = []
    for capability in capabilities:
        capability.apply(leaves.append)
    return leaves
