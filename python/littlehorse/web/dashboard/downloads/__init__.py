"""Creates the files that pages offer: a run with all its data, not truncated, and the run counts as a table."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from datetime import UTC, datetime

from google.protobuf import json_format
from google.protobuf.message import Message

from littlehorse.runs.story import fetch_run_data
from littlehorse.text.run_ids import run_name
from littlehorse.web.dashboard.downloads.csv_table import Cell, csv_table
from littlehorse.web.dashboard.downloads.run_table import create_run_table
from littlehorse.web.dashboard.query import Query
from littlehorse.web.dashboard.response import Response
from littlehorse.web.dashboard.run_pages import run_counts
from littlehorse.web.dashboard.server_client import ServerClient

# Other characters may have a meaning in a shell, a file system or a header.
_UNSAFE = re.compile(r"[^A-Za-z0-9_-]+")
_NAME_LENGTH_MAX = 100
# In days: more than two years.
_DAYS = 800
_COUNTED = ("STARTING", "RUNNING", "HALTING", "HALTED", "COMPLETED", "ERROR", "EXCEPTION")


def download_run(client: ServerClient, query: Query) -> Response:
    """Returns the messages of the contract as JSON, under the names of `lh runs describe --output json`."""
    data = fetch_run_data(client.call, query.run_id())
    messages: dict[str, Message | list[Message]] = {
        "wfRun": data.run,
        "wfSpec": client.wf_spec(data.run.wf_spec_id),
        "nodeRuns": list(data.nodes),
        "taskRuns": list(data.tasks),
        "userTaskRuns": list(data.user_tasks),
        "variables": list(data.variables),
        "externalEvents": list(data.events),
        "workflowEvents": list(data.thrown),
    }
    content = {
        name: [json_format.MessageToDict(message) for message in found]
        if isinstance(found, list)
        else json_format.MessageToDict(found)
        for name, found in messages.items()
    }
    name = _UNSAFE.sub("-", run_name(data.run.id))[:_NAME_LENGTH_MAX]
    return _file(f"run-{name}.json", json.dumps(content, ensure_ascii=False, indent=2))


def download_numbers(client: ServerClient, _query: Query) -> Response:
    """Returns the number of runs by start day (UTC), workflow, version and current status, as CSV for spreadsheets."""
    head = ["day", "workflow", "version", "started", *(name.lower() for name in _COUNTED)]
    rows: list[list[Cell]] = [
        [
            datetime.fromtimestamp(row.day_ms / 1000, UTC).date(),
            row.workflow,
            # A version such as 0.10 is no number.
            "v{}.{}".format(*row.version),
            sum(row.runs.values()),
            *(row.runs.get(name, 0) for name in _COUNTED),
        ]
        for row in sorted(run_counts(client, _DAYS), key=lambda row: (row.day_ms, row.workflow, row.version))
    ]
    return _file("numbers.csv", csv_table(head, rows))


def download_runs(client: ServerClient, query: Query) -> Response:
    """Returns the list of runs with the filters of the page, as CSV for spreadsheets."""
    # Some spreadsheets read UTF-8 only after this mark.
    return _file("runs.csv", "\ufeff" + create_run_table(client, query))


def _file(name: str, text: str) -> Response:
    headers = {"Content-Disposition": f'attachment; filename="{name}"'}
    return Response(200, "text/plain; charset=utf-8", text.encode("utf-8", "replace"), headers)


DOWNLOADS: dict[str, Callable[[ServerClient, Query], Response]] = {
    "run": download_run,
    "runs": download_runs,
    "numbers": download_numbers,
}
