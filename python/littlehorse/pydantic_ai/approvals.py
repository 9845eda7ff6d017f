"""Describes tool calls to approvers, and gives their decisions to the agent."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping
from typing import Any

from pydantic import ValidationError
from pydantic_ai import RunContext, ToolApproved, ToolCallPart, ToolDenied

from littlehorse.agents.approvals import Review, approval_notes, latest_reviews, read_decision, refuse_invalid_edit


def approval_request(turn: int, call: ToolCallPart, remark: str) -> Review:
    """Returns what the workflow needs for the user task that approves a call.

    `turn` numbers the requests to the model. It is needed because some models reuse the ids of calls in each turn.
    """
    return {
        "turn": turn,
        "id": call.tool_call_id,
        "tool": call.tool_name,
        "text": approval_notes(call.tool_name, call.args_as_dict(), remark),
        "digest": _digest(call),
    }


class Decisions:
    """The completed user tasks of a run. Each is an `approval_request`, with the answers in `decision`."""

    def __init__(self, approvals: list[Review]) -> None:
        self.replace(approvals)

    def replace(self, approvals: list[Review]) -> None:
        """Takes the decisions of a later task."""
        self._approvals = latest_reviews(approvals)

    def tools_of(self, turn: int) -> set[str]:
        """Returns the names of the tools whose calls were decided in a turn."""
        return {approval["tool"] for (own_turn, _), approval in self._approvals.items() if own_turn == turn}

    def of(self, turn: int, call_id: str | None) -> ToolApproved | ToolDenied | None:
        """Returns the decision on a call, or None if there is none yet."""
        review = self._approvals.get((turn, call_id or ""))
        if review is None:
            return None
        answers = review["decision"]
        return ToolApproved() if answers.get("approved") is True else denial(answers)

    def on(self, turn: int, call: ToolCallPart) -> ToolApproved | ToolDenied | None:
        """Like `of`, but an approval counts only for the arguments in its user task, which a hook can change.

        Raises InvalidAnswer if the approver's changes cannot be applied.
        """
        decision = self.of(turn, call.tool_call_id)
        if not isinstance(decision, ToolApproved):
            return decision
        review = self._approvals[turn, call.tool_call_id]
        if review["digest"] != _digest(call):
            return None
        approved = read_decision(review["decision"], call.args_as_dict())
        return ToolApproved(override_args=dict(approved.arguments)) if approved.is_edited else decision

    def has_edit(self, turn: int, call_id: str | None) -> bool:
        """Returns whether an approver has given other arguments for a call."""
        review = self._approvals.get((turn, call_id or ""))
        return review is not None and bool(review["decision"].get("arguments"))


def check_edit(call: ToolCallPart, approval: ToolApproved, ctx: RunContext[Any]) -> None:
    """Raises InvalidAnswer if the tool's schema refuses an argument that an approver has changed."""
    tool = ((ctx.tool_manager and ctx.tool_manager.tools) or {}).get(call.tool_name)
    if tool is None or approval.override_args is None:
        return
    try:
        tool.args_validator.validate_python(approval.override_args, context=ctx.validation_context)
    except ValidationError as error:
        refuse_invalid_edit(error, approval.override_args)


def _digest(call: ToolCallPart) -> str:
    return hashlib.sha256(json.dumps([call.tool_name, call.args_as_dict()], sort_keys=True).encode()).hexdigest()


def denial(answers: Mapping[str, object]) -> ToolDenied:
    """Returns what the model reads if an approver has refused a call."""
    reason = answers.get("reason")
    return ToolDenied(f"The tool call was denied: {reason}") if reason else ToolDenied()


def call_text(part: ToolCallPart) -> str:
    """Formats a call as in Python."""
    return approval_notes(part.tool_name, part.args_as_dict())
