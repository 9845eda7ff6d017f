"""Turns the interrupts of a graph into forms, and their answers into the values with which it resumes (11/E-5613)."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping
from typing import NotRequired, TypedDict

from langgraph.types import Interrupt
from pydantic import BaseModel, ValidationError
from pydantic_core import to_json

from littlehorse.agents.approvals import Decision, InvalidAnswer, changed_names, refuse_invalid_edit, require_same_types
from littlehorse.langgraph.recorded_calls import DecidedCall, GraphLoop, current_interrupt

_DEFAULT_DESCRIPTION = "Tool execution requires approval"
"""The beginning of a description that only repeats the call."""


class Action(TypedDict):
    """A tool call in an interrupt of `HumanInTheLoopMiddleware`."""

    name: str
    args: dict[str, object]
    description: NotRequired[str]


async def answer(loop: GraphLoop, interrupt: Interrupt, problem: str) -> object:
    """Returns the value for an interrupt. If the graph has had a `problem` with that value, asks again."""
    current_interrupt.set(interrupt.id)
    value = interrupt.value
    match value:
        case {"action_requests": actions, "review_configs": configs}:
            reviews = [
                _review(loop, action, str(number), configs[number]["allowed_decisions"], problem)
                for number, action in enumerate(actions)
            ]
            return {"decisions": await asyncio.gather(*reviews)}
        case {"type": "tool_approval", "name": _, "args": _}:  # its schema checks the kind of the decision
            return await _review(loop, interrupt.value, "", ("approve", "edit", "reject"), problem)

    def accept(given: object) -> object:
        if problem:
            raise InvalidAnswer(problem)
        return given

    question = value if isinstance(value, str) else to_json(value, indent=2, fallback=repr).decode()
    schema = interrupt.response_schema if isinstance(interrupt.response_schema, dict) else {}
    return await loop._ask(question, schema, interrupt.id, accept)


async def _review(loop: GraphLoop, action: Action, id: str, allowed: Collection[str], problem: str) -> object:
    def convert(decision: Decision) -> object:
        refusal = "respond" if "respond" in allowed and "reject" not in allowed else "reject"
        kind = "edit" if decision.is_edited else "approve" if decision.approved else refusal
        if problem or kind not in allowed:
            raise InvalidAnswer(problem or f"this tool allows only these decisions: {', '.join(allowed)}")
        loop.decided_calls.append(DecidedCall(action["name"], action["args"], is_approved=kind == "approve"))
        if kind == "edit":
            return {"type": kind, "edited_action": {"name": action["name"], "args": decision.arguments}}
        return {"type": kind} if decision.approved else {"type": kind, "message": decision.reason}

    def check(decision: Decision, original: Mapping[str, object]) -> None:
        schema = getattr(loop.tools.get(action["name"]), "tool_call_schema", None)
        if not (isinstance(schema, type) and issubclass(schema, BaseModel)):
            require_same_types(decision, original)
            return
        try:
            schema.model_validate(decision.arguments)
        except ValidationError as error:
            refuse_invalid_edit(error, changed_names(decision, original))

    description = action.get("description", "")
    remark = "" if description.startswith(_DEFAULT_DESCRIPTION) else description
    parameters = getattr(loop.tools.get(action["name"]), "args", ())
    return await loop._approve(action["name"], action["args"], id, remark, convert, check, parameters)
