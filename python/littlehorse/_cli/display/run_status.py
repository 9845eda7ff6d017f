"""Shows the state of a run after a command."""

from __future__ import annotations

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.display import show
from littlehorse._cli.display.output import FieldList, Table
from littlehorse._runs.story.run_data import fetch_program
from littlehorse.model import WfRun


def run_status(connection: Connection, run: WfRun, form: str, reason: str = "") -> list[Table | FieldList]:
    """Returns a run, with its threads unless its source is Python. `reason` says why it waits or has failed."""
    return show.wf_run(run, reason, fetch_program(connection.call, run.wf_spec_id) if form != "json" else None)
