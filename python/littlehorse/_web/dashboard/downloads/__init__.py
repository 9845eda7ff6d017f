"""Creates the files that pages offer: a run with all its data, not truncated, and the run counts as a table."""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from datetime import UTC, datetime

from google.protobuf import json_format
from google.protobuf.message import Message

from littlehorse._runs.story import fetch_run_data
from littlehorse._text.csv_table import BYTE_ORDER_MARK, Cell, csv_table
from littlehorse._text.run_ids import run_name
from littlehorse._web.dashboard.downloads.form_file import OfferedFile, download_form_file
from littlehorse._web.dashboard.downloads.run_file import download_run_file
from littlehorse._web.dashboard.downloads.run_table import create_run_table
from littlehorse._web.dashboard.downloads.signatures import selection_of, signature_pages
from littlehorse._web.dashboard.query import Query
from littlehorse._web.dashboard.response import Response
from littlehorse._web.dashboard.run_pages import run_counts
from littlehorse._web.dashboard.server_client import ServerClient
from littlehorse.client.case_export.archive import CaseArchive, export_case
from littlehorse.client.catalog.signature_export import csv_parts, json_parts
from littlehorse.model import WfRunId

type Offer = Response | OfferedFile | CaseArchive
"""A complete response, or something whose content is streamed."""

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
    return _file(f"run-{_safe_name(data.run.id)}.json", json.dumps(content, ensure_ascii=False, indent=2))


def download_case(client: ServerClient, query: Query) -> CaseArchive:
    """Returns the archive of the case to which the run `id` belongs."""
    return export_case(client.call, query.run_id(), client.blobs())


def download_numbers(client: ServerClient, _query: Query) -> Response:
    """Returns the number of runs by start day (UTC), workflow, version and current status, as CSV for spreadsheets.

    Deleted runs count by their last status, for a month.
    """
    head = ["day", "workflow", "version", "started", *(name.lower() for name in _COUNTED)]
    counts = run_counts(client, _DAYS, with_deleted=True)
    rows: list[list[Cell]] = [
        [
            datetime.fromtimestamp(row.day_ms / 1000, UTC).date(),
            row.workflow,
            # A version such as 0.10 is no number.
            "v{}.{}".format(*row.version),
            sum(row.runs.values()),
            *(row.runs.get(name, 0) for name in _COUNTED),
        ]
        for row in sorted(counts, key=lambda row: (row.day_ms, row.workflow, row.version))
    ]
    return _file("numbers.csv", csv_table(head, rows))


def download_runs(client: ServerClient, query: Query) -> Response:
    """Returns the list of runs with the filters of the page, as CSV for spreadsheets."""
    return _file("runs.csv", BYTE_ORDER_MARK + create_run_table(client, query))


def download_signatures_csv(client: ServerClient, query: Query) -> Response:
    """Returns the signatures of the run `id` and its descendants, or of a period, as CSV for spreadsheets."""
    table = "".join(csv_parts(signature_pages(client, selection_of(query))))
    return _file(f"{_signatures_name(query)}.csv", BYTE_ORDER_MARK + table)


def download_signatures_json(client: ServerClient, query: Query) -> Response:
    """Returns the same signatures as JSON."""
    return _file(f"{_signatures_name(query)}.json", "".join(json_parts(signature_pages(client, selection_of(query)))))


def _signatures_name(query: Query) -> str:
    parts = filter(None, ("signatures", query.text("id"), query.text("from"), query.text("to")))
    return _UNSAFE.sub("-", " ".join(parts))[:_NAME_LENGTH_MAX]


def _safe_name(id: WfRunId) -> str:
    return _UNSAFE.sub("-", run_name(id))[:_NAME_LENGTH_MAX]


def _file(name: str, text: str) -> Response:
    headers = {"Content-Disposition": f'attachment; filename="{name}"'}
    return Response(200, "text/plain; charset=utf-8", text.encode("utf-8", "replace"), headers)


DOWNLOADS: dict[str, Callable[[ServerClient, Query], Offer]] = {
    "case": download_case,
    "form-file": download_form_file,
    "run": download_run,
    "run-file": download_run_file,
    "runs": download_runs,
    "numbers": download_numbers,
    "signatures.csv": download_signatures_csv,
    "signatures.json": download_signatures_json,
}
