"""Waits for the replay with which a rescue or a rerun moves a run to the latest version.

A worker *replays* a run of a Python workflow: it executes the new code against the run's recorded steps (03/E-3000).
"""

from __future__ import annotations

import time
from collections.abc import Callable

from littlehorse._connection.admin.workflow_activation_pb2 import ReplayStatus
from littlehorse._connection.polling import delay_after
from littlehorse._connection.reads import ABSENT_CODES, UNIMPLEMENTED, Call, ignoring
from littlehorse._definitions.spec_extensions import MIGRATION_SECONDS
from littlehorse._operations.refusal import OperationRefused
from littlehorse._runs.replays import lines_of, refusal_of
from littlehorse._runs.story.run_data import fetch_history
from littlehorse.model import (
    WfRunId,
)

Listener = Callable[[ReplayStatus], None]
"""Gets the status of a replay that has been applied, or still waits for a worker."""


def require_applied(status: ReplayStatus, advice: list[str]) -> None:
    """Raises OperationRefused, with this advice, if a replay was refused."""
    if refusal := refusal_of(status):
        raise OperationRefused("\n".join([refusal, *lines_of(status), *advice]))


def latest_status(call: Call, id: WfRunId) -> ReplayStatus:
    """Returns an empty status if the run has had no replay, or cannot be read."""
    with ignoring(*ABSENT_CODES, UNIMPLEMENTED):
        return fetch_history(call, id).replay
    return ReplayStatus()


def await_end(call: Call, id: WfRunId) -> ReplayStatus:
    """Waits a moment for the end of the latest replay of a run."""
    began = time.monotonic()
    while (status := latest_status(call, id)).number and status.state == ReplayStatus.PENDING:
        if time.monotonic() > began + MIGRATION_SECONDS:
            break
        time.sleep(delay_after(time.monotonic() - began))
    return status
