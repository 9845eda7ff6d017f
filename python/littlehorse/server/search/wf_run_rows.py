"""Converts a page of WfRuns to the rows that lists show."""

from __future__ import annotations

from littlehorse.connection.admin.admin_pb2 import ListWfRunsResponse, WfRunRow
from littlehorse.server.data_services import DataServices
from littlehorse.server.search.wf_run_search import WfRunPage
from littlehorse.shard.scan import decode_position


def rows_of(services: DataServices, found: WfRunPage) -> ListWfRunsResponse:
    """Returns the rows of the WfRuns that still exist."""
    response = ListWfRunsResponse(looked_at=found.examined, bookmark=found.bookmark)
    for record in found.records:
        row = None if record is None else services.keys.run_row(record)
        if row is not None:
            _add_row(response.rows.add(), *row)
    if found.bookmark is not None:
        next_position = decode_position(found.bookmark)
        response.until_ms = 0 if next_position is None else next_position.time_ms
    return response


def _add_row(
    row: WfRunRow, wf_run: bytes, variables: list[bytes], node_runs: list[bytes], task_runs: list[bytes]
) -> None:
    """Fills a row with serialized messages."""
    row.wf_run.MergeFromString(wf_run)
    for target, messages in ((row.variables, variables), (row.node_runs, node_runs), (row.task_runs, task_runs)):
        for message in messages:
            target.add().MergeFromString(message)
