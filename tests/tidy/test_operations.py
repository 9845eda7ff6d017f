"""Interfaces only parse and print: the RPCs that change runs, schedules and queues are called by `_operations/`."""

import ast

import pytest

from littlehorse._web.dashboard.writes import FORWARDED_RPCS
from tests.tidy.source import relative, text, tracked

INTERFACES = tuple(f"python/littlehorse/{name}/" for name in ("_cli", "client", "django", "_mcp", "_web"))
WRITING_RPCS = frozenset([
    "ApplyWorkflowMigrationPlan", "AssignUserTaskRun", "CancelUserTaskRun", "CancelWfRun", "ChangeInboxTask",
    "ChangeRepair", "ChangeSchedule", "CompleteUserTaskRun", "CreateRepair", "DeleteCorrelatedEvent",
    "DeleteScheduledWfRun", "DeleteWfRun", "PauseTask", "PurgeTask", "PutCorrelatedEvent", "PutExternalEvent",
    "PutUserTaskRunComment", "PutWorkflowMigrationPlan", "RerunWfRun", "RescueThreadRun", "ResumeTask", "ResumeWfRun",
    "RetryTaskNow", "RetryWfRunNow", "SaveUserTaskRunProgress", "ScheduleWf", "SetVariable", "StopWfRun",
    "LiftLegalHold", "PlaceLegalHold",
])  # fmt: skip
"""Starts are missing: they keep their direct path (decision 136)."""

UNCHANGED_REQUESTS = {
    "CompleteUserTaskRun", "PutCorrelatedEvent", "PutExternalEvent", "PutUserTaskRunComment", "SaveUserTaskRunProgress",
}  # fmt: skip
"""The dashboard passes these requests of the contract on as they are, and decides nothing about them."""


def called_rpcs(source: str) -> set[str]:
    """Returns the writing RPCs that are the argument of a call, or the attribute of a stub."""
    names: set[object] = set()
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Attribute):
            names.add(node.attr)
        elif isinstance(node, ast.Call):
            names.update(argument.value for argument in node.args if isinstance(argument, ast.Constant))
    return {rpc for rpc in WRITING_RPCS if rpc in names}


def test_no_interface_calls_a_writing_rpc() -> None:
    sources = {relative(path): text(path) for path in tracked(".py") if relative(path).startswith(INTERFACES)}
    assert len(sources) > 100
    suspects = {path: source for path, source in sources.items() if any(rpc in source for rpc in WRITING_RPCS)}
    assert {path: rpcs for path, source in suspects.items() if (rpcs := called_rpcs(source))} == {}
    assert WRITING_RPCS.intersection(FORWARDED_RPCS) == UNCHANGED_REQUESTS


@pytest.mark.parametrize("source", ['call("StopWfRun", request)', "connection.call(rpcs.StopWfRun, request)"])
def test_a_call_is_found(source: str) -> None:
    assert called_rpcs(source) == {"StopWfRun"}
