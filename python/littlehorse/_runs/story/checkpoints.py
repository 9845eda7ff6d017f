"""Fetches the checkpoints of tasks. Their logs are the steps within a task, such as the tool calls of an agent."""

from __future__ import annotations

from littlehorse._connection.reads import PERMISSION_DENIED, Call, find
from littlehorse._connection.rpc_table import RPC
from littlehorse._runs.story.model import CheckpointLog
from littlehorse._runs.story.run_data import RunData
from littlehorse.model import CheckpointId

CHECKPOINTS_MAX = 300
"""Number of the newest checkpoints that are fetched. Each costs a call."""


def fetch_checkpoints(call: Call, data: RunData) -> None:
    """Adds the logs of the newest checkpoints to `data`, and a note to each task whose older ones are left out."""
    left = CHECKPOINTS_MAX
    for task in sorted(data.tasks, key=lambda task: -task.scheduled_at.ToNanoseconds()):
        first = max(0, task.total_checkpoints - left)
        left -= task.total_checkpoints - first
        logs = [CheckpointLog(0, None, f"{first} earlier checkpoints are not shown")] if first else []
        for number in range(first, task.total_checkpoints):
            id = CheckpointId(task_run=task.id, checkpoint_number=number)
            if (found := find(call, RPC.GetCheckpoint, id, PERMISSION_DENIED)) is None:
                logs.append(CheckpointLog(number, None, "the checkpoints were deleted, or you may not read them"))
                break
            if found.logs:
                logs.append(CheckpointLog(number, found.created_at, found.logs))
        data.checkpoints[task.id.task_guid] = tuple(logs)
