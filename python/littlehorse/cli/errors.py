"""Describes errors of the command line in one sentence, with advice."""

from __future__ import annotations

import re
from collections.abc import Sequence

import grpc

from littlehorse.cli.input.acls import missing_right
from littlehorse.connection.trouble import explained, is_connection_failure
from littlehorse.runs.display.spelling import is_current, status_word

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
_NOT_FOUND = re.compile(r"Couldn't find (?:specified |provided )?(?P<kind>\w+) (?P<id>.+)\.")
_STATUS = re.compile(r"(?<=\bis )(?:STARTING|RUNNING|COMPLETED|HALTING|HALTED|ERROR)\b")


class CliError(Exception):
    """A command failed. `exit_code` is 1, or 2 for a wrong command line. `details` are further lines."""

    def __init__(self, message: str, exit_code: int = 1, details: Sequence[str] = ()) -> None:
        super().__init__(message)
        self.exit_code = exit_code
        self.details = details


def explain(error: grpc.RpcError, address: str) -> str:
    """Describes an error status of the server or of the connection in one sentence."""
    code, details = error.code(), (error.details() or "").strip()
    if code is grpc.StatusCode.UNAVAILABLE and (sentence := explained(details, address)):
        return f"{sentence}."
    if code is grpc.StatusCode.UNAVAILABLE and is_connection_failure(details):
        return (
            f"No server answers at {address}: start one with `lh server start`, or set LHC_API_HOST and LHC_API_PORT "
            "to the address of yours."
        )
    if code is grpc.StatusCode.DEADLINE_EXCEEDED:
        return f"The server at {address} did not answer in time: try again."
    if code is grpc.StatusCode.UNIMPLEMENTED:
        return f"{details or 'The server does not support this call'}: the server may be older than this command line."
    if is_current():
        if (found := _NOT_FOUND.fullmatch(details)) and found["kind"] in _KINDS:
            name, noun = _KINDS[found["kind"]]
            return f"There is no {name} {found['id']}. To see what exists: lh {noun} list"
        if code is grpc.StatusCode.FAILED_PRECONDITION:
            details = re.sub(r"^WfRun ", "Run ", details.replace("a thread in ERROR", "a failed thread"))
            details = _STATUS.sub(lambda status: status_word(status[0]), details)
    return f"{details or 'The server gave no reason'} ({code.name}){_advice(code, details)}"


def _advice(code: grpc.StatusCode, details: str) -> str:
    """Returns advice on a rejection, or an empty text."""
    if code is grpc.StatusCode.UNAUTHENTICATED and "Token" in details:
        advice = ": log in with `lh login`, or set LHC_OAUTH_CLIENT_SECRET and the settings that belong to it"
        return f"{advice}; lh sends tokens only over TLS" if "Token is empty" in details else advice
    if code is grpc.StatusCode.PERMISSION_DENIED:
        if details == "Tenant not allowed":
            return ": the server has no tenant with the name in LHC_TENANT_ID"
        if right := missing_right(details):
            return f": an admin can give you {right} with `lh principals put`"
    return ""
