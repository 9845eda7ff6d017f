"""Describes what a WfRun waits for, or why it failed."""

from __future__ import annotations

import argparse

from littlehorse.cli.access.connection import Connection
from littlehorse.cli.input.values import time_text
from littlehorse.cli.lookup import if_permitted
from littlehorse.model import COMPLETED, RUNNING, WfRun
from littlehorse.runs.story import Story, describe_run, wait_reasons
from littlehorse.runs.story.run_data import fetch_failed_steps

# Maximum number of reasons that are shown. A run may wait in thousands of threads.
REASONS_MAX = 5


def reasons(story: Story) -> str:
    """Returns a line for each reason why the run waits or failed; empty if it has completed or is about to continue."""
    waits = wait_reasons(story)
    lines = [wait.sentence(time_text) for wait in waits[:REASONS_MAX]]
    return "\n".join([*lines, f"and {len(waits) - REASONS_MAX} more"] if len(waits) > REASONS_MAX else lines)


def current_reasons(connection: Connection, run: WfRun) -> str:
    """Like `reasons`, for a WfRun whose steps have not been fetched yet."""
    return reasons(describe_run(fetch_failed_steps(connection.call, run)))


def obstacle(connection: Connection, run: WfRun, arguments: argparse.Namespace) -> str:
    """Returns why a run does not continue after a command that should let it; empty if it does, and for JSON."""
    if run.status in (RUNNING, COMPLETED) or arguments.output == "json":
        return ""
    return if_permitted(lambda: current_reasons(connection, run), otherwise="")
