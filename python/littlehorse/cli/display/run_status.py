"""Shows the state of a run after a command."""

from __future__ import annotations

from littlehorse.cli.access.connection import Connection
from littlehorse.cli.display import show
from littlehorse.cli.display.output import FieldList, Table
from littlehorse.model import WfRun
from littlehorse.runs.display.spelling import is_current
from littlehorse.runs.story.run_data import fetch_program


def run_status(connection: Connection, run: WfRun, form: str, reason: str = "") -> list[Table | FieldList]:
    """Returns a run, with its threads unless its source is Python. `reason` says why it waits or has failed."""
    has_errors = any(thread.error_message for thread in run.thread_runs)
    needs_source = form != "json" and (is_current() or has_errors)
    return show.wf_run(run, reason, fetch_program(connection.call, run.wf_spec_id) if needs_source else None)
