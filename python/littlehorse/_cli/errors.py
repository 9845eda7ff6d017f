"""Describes errors of the command line in one sentence, with advice."""

from __future__ import annotations

from collections.abc import Sequence

import grpc

from littlehorse._connection.refusals import too_old
from littlehorse._connection.trouble import explained, has_no_leader, is_connection_failure
from littlehorse._definitions.rights import right_name
from littlehorse._runs.display.statuses import status_word
from littlehorse._runs.fallback.refusals import in_current_words, refusal_reason

# The server's messages have the wording of the contract. Kinds of objects -> their name, and the noun that lists them.
_KINDS = {
    "WfRun": ("run", "runs"),
    "WfSpec": ("workflow", "workflows"),
    "wfSpec": ("workflow", "workflows"),
    "TaskDef": ("task", "task-defs"),
    "UserTaskDef": ("form", "forms"),
    "StructDef": ("struct", "structs"),
    "ExternalEventDef": ("event type", "event-defs"),
    "WorkflowEventDef": ("event type", "workflow-event-defs"),
    "ScheduledWfRun": ("schedule", "schedules"),
    "BulkJob": ("bulk job", "bulk-jobs"),
}
_LOG_IN = ": log in with `lh login`, or set LHC_OAUTH_CLIENT_SECRET and the settings that belong to it"
_ADVICE = {
    "INVALID_TOKEN": _LOG_IN,
    "NO_TOKEN": f"{_LOG_IN}; lh sends tokens only over TLS",
    "UNKNOWN_TENANT": ": the server has no tenant with the name in LHC_TENANT_ID",
}


class CliError(Exception):
    """A command failed. `exit_code` is 1, or 2 for a wrong command line. `details` are further lines."""

    def __init__(self, message: str, exit_code: int = 1, details: Sequence[str] = ()) -> None:
        super().__init__(message)
        self.exit_code = exit_code
        self.details = details


def explain(error: grpc.RpcError, address: str) -> str:
    """Describes an error status of the server or of the connection in one sentence."""
    code, details = error.code(), (error.details() or "").strip()
    if (code is grpc.StatusCode.UNAVAILABLE or has_no_leader(details)) and (sentence := explained(details, address)):
        return f"{sentence}."
    if code is grpc.StatusCode.UNAVAILABLE and is_connection_failure(details):
        return (
            f"No server answers at {address}: start one with `lh server start`, or set LHC_API_HOST and LHC_API_PORT "
            "to the address of yours."
        )
    if code is grpc.StatusCode.DEADLINE_EXCEEDED:
        return f"The server at {address} did not answer in time: try again."
    if code is grpc.StatusCode.UNIMPLEMENTED:
        return too_old(details)
    reason = refusal_reason(error)
    if reason.code == "NOT_FOUND" and reason.parameters["kind"] in _KINDS and "id" in reason.parameters:
        name, noun = _KINDS[reason.parameters["kind"]]
        return f"There is no {name} {reason.parameters['id']}. To see what exists: lh {noun} list"
    if code is grpc.StatusCode.FAILED_PRECONDITION:
        details = in_current_words(details, status_word)
    advice = _ADVICE.get(reason.code, "")
    if reason.code == "MISSING_PERMISSION":
        right = right_name(reason.parameters["resource"], reason.parameters["action"])
        advice = f": an admin can give you {right} with `lh principals put`"
        if right.startswith("user-task:"):
            advice += ". That right covers the forms of all groups; staff use the inbox instead"
    return f"{details or 'The server gave no reason'} ({code.name}){advice}"
