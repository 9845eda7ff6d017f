"""Formats user tasks for people."""

from __future__ import annotations

from collections.abc import Iterable

from littlehorse._cli.display.output import Block, FieldList, Sentences, Table
from littlehorse._cli.input.values import time_text, value_text
from littlehorse._connection.admin.admin_pb2 import TitleValue
from littlehorse._runs.display.terminal import one_line
from littlehorse._runs.display.user_task_log import entry_text
from littlehorse._runs.story.step_details import log_entry
from littlehorse._text.run_ids import run_name
from littlehorse.model import UserTaskRun, UserTaskRunStatus


def user_task_runs(runs: Iterable[UserTaskRun], *, with_runs: bool = False) -> Table:
    """UserTaskRuns, one per row. `with_runs` gives each its complete id, as commands take it."""
    table = Table(["USER TASK RUN", "FORM", "STATUS", "USER", "GROUP", "SCHEDULED"])
    for run in runs:
        form, status = run.user_task_def_id.name, UserTaskRunStatus.Name(run.status)
        id = f"{run_name(run.id.wf_run_id)}/{run.id.user_task_guid}" if with_runs else run.id.user_task_guid
        table.rows.append([id, form, status, run.user_id, run.user_group, time_text(run.scheduled_time)])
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


def signed_form(run: UserTaskRun, values: Iterable[TitleValue], warnings: list[str]) -> list[Block]:
    """A signed form with the values that it covers. The warnings come last, where a terminal leaves them in sight."""
    facts, results, log = user_task_run(run)
    headings = ["THE SIGNATURE COVERS", "VALUE"]
    covered = Table(headings, [[shown.name, value_text(shown.value)] for shown in values], complete=headings)
    blocks: list[Block] = [facts, covered, results, log]
    return [*blocks, Sentences([f"Warning: {one_line(warning)}" for warning in warnings])] if warnings else blocks
