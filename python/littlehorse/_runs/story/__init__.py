"""Describes a WfRun as data: what happened in which order, and why the run waits or failed.

`run_data` fetches the data from the server, `build` creates the run description (`model`) from it, and `wait_reasons`
finds out what the run waits for. `lh runs describe`, the dashboard and the client display the result.
"""

from littlehorse._runs.story.build import describe_run
from littlehorse._runs.story.model import Story
from littlehorse._runs.story.run_data import (
    ARCHIVED_THREADS,
    RunData,
    fetch_current_steps,
    fetch_newest_steps,
    fetch_permit_waits,
    fetch_run_data,
)
from littlehorse._runs.story.wait_reasons import WaitReason, wait_reasons

__all__ = [
    "ARCHIVED_THREADS",
    "RunData",
    "Story",
    "WaitReason",
    "describe_run",
    "fetch_current_steps",
    "fetch_newest_steps",
    "fetch_permit_waits",
    "fetch_run_data",
    "wait_reasons",
]
