"""Formats user tasks for people."""

from __future__ import annotations

from collections.abc import Iterable

from littlehorse.cli.display.output import FieldList, Table
from littlehorse.cli.input.values import time_text, value_text
from littlehorse.model import UserTaskRun, UserTaskRunStatus
from littlehorse.story.model import LogEntry, Owner
from littlehorse.story.step_details import log_entry
from littlehorse.text.run_ids import run_name


def user_task_runs(runs: Iterable[UserTaskRun]) -> Table:
    """UserTaskRuns, one per row."""
    table = Table(["USER TASK RUN", "FORM", "STATUS", "USER", "GROUP", "SCHEDULED"])
    for run in runs:
        form, status = run.user_task_def_id.name, UserTaskRunStatus.Name(run.status)
        table.rows.append(
            [run.id.user_task_guid, form, status, run.user_id, run.user_group, time_text(run.scheduled_time)]
        )
    return table


def user_task_run(run: UserTaskRun) -> list[Table | FieldList]:
    """One UserTaskRun with its results and its audit log."""
    facts = [
        ("UserTaskRun", f"{run_name(run.id.wf_run_id)}/{run.id.user_task_guid}"),
        ("Form", f"{run.user_task_def_id.name} {run.user_task_def_id.version}"),
        ("Status", UserTaskRunStatus.Name(run.status)),
        ("User", run.user_id),
        ("Group", run.user_group),
        ("Notes", run.notes),
        ("Scheduled", time_text(run.scheduled_time)),
    ]
    results = Table(["FIELD", "VALUE"], [[name, value_text(value)] for name, value in sorted(run.results.items())])
    log = Table(
        ["TIME", "WHAT HAPPENED"], [[time_text(event.time), entry_text(log_entry(event))] for event in run.events]
    )
    return [FieldList(facts), results, log]


def entry_text(entry: LogEntry) -> str:
    """Returns one entry of an audit log as text."""
    if entry.kind == "assigned" and entry.owner is not None and entry.before is not None:
        return f"assigned to {owner_text(entry.owner)} (was {owner_text(entry.before)})"
    if entry.kind == "saved":
        fields = ", ".join(f"{field.name} = {value_text(field.value)}" for field in entry.fields)
        return f"{entry.by} saved {fields or 'nothing'}"
    if entry.kind == "cancelled":
        return f"cancelled {entry.text}".rstrip()
    if entry.kind == "task_executed":
        return f"task {entry.text} started"
    if entry.kind == "comment_added":
        return f"{entry.by} commented ({entry.comment}): {entry.text}"
    if entry.kind == "comment_edited":
        return f"{entry.by} edited comment {entry.comment}: {entry.text}"
    if entry.kind == "comment_deleted":
        return f"{entry.by} deleted comment {entry.comment}"
    return entry.kind


def owner_text(owner: Owner) -> str:
    """Returns e.g. "user bob of group sales"."""
    parts = [f"user {owner.user}" if owner.user else "", f"group {owner.group}" if owner.group else ""]
    return " of ".join(part for part in parts if part) or "nobody"
