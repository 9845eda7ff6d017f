"""Converts tool calls and their results to JSON, which the workflow carries from task to task."""

from __future__ import annotations

from typing import Any, TypedDict

from pydantic import TypeAdapter
from pydantic_ai import (
    DeferredToolRequests,
    DeferredToolResults,
    ModelRequest,
    ModelRetry,
    ToolCallPart,
    ToolDenied,
    ToolFailed,
    ToolReturn,
    ToolReturnPart,
    UnexpectedModelBehavior,
)
from pydantic_ai.tools import DeferredToolCallResult

from littlehorse.pydantic_ai.approvals import call_text, denial

_CALL: TypeAdapter[ToolCallPart] = TypeAdapter(ToolCallPart)
_RESULT: TypeAdapter[Any] = TypeAdapter(DeferredToolCallResult)


class ToolCall(TypedDict, total=False):
    """A tool call of the model. The workflow adds `decision` and `outcome`."""

    tool: str
    text: str
    """The call as text, for approvers."""

    part: dict[str, Any]
    """The call as a message part of Pydantic AI."""

    metadata: dict[str, Any]
    needs_approval: bool
    is_allowed: bool
    """Whether the tool may run: false after an approver has refused it."""

    is_declared: bool
    """Whether the tool was declared with `requires_approval`. Other tools can request approval as they run."""

    retries: int
    """Number of directly preceding calls of this tool that asked the model to try again."""

    decision: dict[str, Any]
    """Answers of the user task: `approved`, and maybe `reason`."""

    outcome: ToolOutcome


class ToolOutcome(TypedDict, total=False):
    """What a tool call returned: a result, or the request for an approval."""

    result: dict[str, Any]
    needs_approval: bool
    metadata: dict[str, Any]


def tool_calls(requests: DeferredToolRequests, previous: list[ToolCall]) -> list[ToolCall]:
    """Returns the calls that the workflow must execute. `previous` are those of the previous request to the model."""
    retries = {call["tool"]: call.get("retries", 0) + 1 for call in previous if _is_retry(call)}
    approvals = {part.tool_call_id for part in requests.approvals}
    return [
        ToolCall(
            tool=part.tool_name,
            text=call_text(part),
            part=_CALL.dump_python(part, mode="json"),
            metadata=requests.metadata.get(part.tool_call_id, {}),
            needs_approval=part.tool_call_id in approvals,
            is_allowed=True,
            is_declared=part.tool_call_id in approvals,
            retries=retries.get(part.tool_name, 0),
        )
        for part in [*requests.calls, *requests.approvals]
    ]


def part_of(call: ToolCall) -> ToolCallPart:
    """Returns the call as a message part."""
    return _CALL.validate_python(call["part"])


def approval_metadata(call: ToolCall) -> dict[str, Any]:
    """Returns what the tool has attached to its latest request for an approval."""
    return call.get("outcome", {}).get("metadata", call["metadata"])


def to_result(value: Any) -> dict[str, Any]:
    """Converts the return value of a tool, or an exception that is an answer to the model, to JSON."""
    result = value if isinstance(value, (ToolReturn, ModelRetry, ToolFailed)) else ToolReturn(value)
    converted: dict[str, Any] = _RESULT.dump_python(result, mode="json")
    return converted


def rejected_call(answer: ModelRequest, call: ToolCall) -> ToolOutcome:
    """Returns the outcome of a call to which the agent has answered without a result of the tool.

    Raises UnexpectedModelBehavior if the model has already tried again as often as the tool allows.
    """
    returned = next(part for part in answer.parts if isinstance(part, ToolReturnPart))
    text = str(returned.content)
    if returned.outcome != "retried":
        return ToolOutcome(needs_approval=False, result=to_result(ToolFailed(text)))
    limit = returned.retry.max_retries if returned.retry else None
    if limit is not None and call["retries"] >= limit:
        raise UnexpectedModelBehavior(f"Tool {call['tool']!r} exceeded max retries count of {limit}: {text}")
    return ToolOutcome(needs_approval=False, result=to_result(ModelRetry(text)))


def to_deferred_results(calls: list[ToolCall]) -> DeferredToolResults:
    """Returns the results with which the agent continues."""
    results = DeferredToolResults()
    for call in calls:
        id = part_of(call).tool_call_id
        if call["is_declared"]:
            results.approvals[id] = ToolDenied(_reason(call)) if not call["is_allowed"] else True
        else:
            results.calls[id] = ToolReturn(_reason(call)) if not call["is_allowed"] else _result_of(call)
    return results


def approved_results(calls: list[ToolCall]) -> dict[str, Any]:
    """Returns the results of the approved calls by their ids: Pydantic AI executes these calls when it continues."""
    return {
        part_of(call).tool_call_id: _result_of(call) for call in calls if call["is_declared"] and call["is_allowed"]
    }


def _result_of(call: ToolCall) -> Any:
    return _RESULT.validate_python(call["outcome"]["result"])


def _reason(call: ToolCall) -> str:
    return denial(call["decision"]).message


def _is_retry(call: ToolCall) -> bool:
    return call["is_allowed"] and isinstance(_result_of(call), ModelRetry)
