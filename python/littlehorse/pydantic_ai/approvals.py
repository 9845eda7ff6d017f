"""Describes tool calls to approvers, and gives their decisions to the agent."""

from __future__ import annotations

import hashlib
import json
from typing import Any

from pydantic_ai import ToolApproved, ToolCallPart, ToolDenied

from littlehorse.utils import sendable

NOTES_LENGTH_MAX = 2000
"""Maximum length of the text that approvers see. Longer arguments are truncated."""


def approval_request(turn: int, call: ToolCallPart) -> dict[str, Any]:
    """Returns what the workflow needs for a user task. Some models use the same ids of calls in each turn."""
    return {
        "turn": turn,
        "id": call.tool_call_id,
        "tool": call.tool_name,
        "text": call_text(call),
        "digest": _digest(call),
    }


class Decisions:
    """The completed user tasks of a run. Each is an `approval_request`, with the answers in `decision`."""

    def __init__(self, approvals: list[dict[str, Any]]) -> None:
        self._approvals = {(approval["turn"], approval["id"]): approval for approval in approvals}

    def tools_of(self, turn: int) -> set[str]:
        """Returns the names of the tools whose calls were decided in a turn."""
        return {approval["tool"] for approval in self._approvals.values() if approval["turn"] == turn}

    def of(self, turn: int, call_id: str | None) -> ToolApproved | ToolDenied | None:
        """Returns the decision on a call, or None if there is none yet."""
        answers = self._approvals.get((turn, call_id), {}).get("decision")
        if answers is None:
            return None
        return ToolApproved() if answers.get("approved") is True else denial(answers)

    def on(self, turn: int, call: ToolCallPart) -> ToolApproved | ToolDenied | None:
        """Like `of`, but an approval counts only for the arguments in its user task, which a hook can change."""
        decision = self.of(turn, call.tool_call_id)
        if isinstance(decision, ToolApproved) and self._approvals[turn, call.tool_call_id]["digest"] != _digest(call):
            return None
        return decision


def _digest(call: ToolCallPart) -> str:
    return hashlib.sha256(json.dumps([call.tool_name, call.args_as_dict()], sort_keys=True).encode()).hexdigest()


def denial(answers: dict[str, Any]) -> ToolDenied:
    """Returns what the model reads if an approver has refused a call."""
    reason = answers.get("reason")
    return ToolDenied(f"The tool call was denied: {reason}") if reason else ToolDenied()


def call_text(part: ToolCallPart) -> str:
    """Formats a call as in Python."""
    arguments = (f"{name}={json.dumps(value, ensure_ascii=False)}" for name, value in part.args_as_dict().items())
    text = sendable(f"{part.tool_name}({', '.join(arguments)})")
    return text if len(text) <= NOTES_LENGTH_MAX else f"{text[:NOTES_LENGTH_MAX]} …"
