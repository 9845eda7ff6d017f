"""Describes what a WfRun waits for, or why it failed."""

from __future__ import annotations

import argparse

from littlehorse._cli.access.connection import Connection
from littlehorse._cli.input.values import time_text
from littlehorse._connection.reads import if_permitted
from littlehorse._runs.story import Story, describe_run, wait_reasons
from littlehorse._runs.story.run_data import fetch_failed_steps
from littlehorse.model import COMPLETED, RUNNING, WfRun

# Maximum number of reasons that are shown. A run may wait in thousands of threads.
REASONS_MAX = 5


def reasons(story: Story) -> str:
    """Returns a line for each reason why the run waits or failed; empty if it has completed or is about to continue."""
    sentences = (wait.sentence(time_text) for wait in wait_reasons(story))
    return _first_lines(list(dict.fromkeys(sentences)))  # the branches of a fan-out often have the same reason


def _first_lines(sentences: list[str]) -> str:
    """Returns the first sentences, each on a line of its own, and the number of the others."""
    lines = sentences[:REASONS_MAX]
    if len(sentences) > REASONS_MAX:
        lines.append(f"and {len(sentences) - REASONS_MAX} more")
    return "\n".join(lines)


def new_reasons(connection: Connection, run: WfRun, known: set[str]) -> str:
    """Returns the reasons that are not `known` yet, and adds them. All running calls of a task count as one reason."""
    sentences = []
    for wait in wait_reasons(describe_run(fetch_failed_steps(connection.call, run))):
        sentence = wait.sentence(time_text)
        key = wait.words if wait.kind == "worker" else sentence
        if key not in known:
            known.add(key)
            sentences.append(sentence)
    return _first_lines(sentences)


def current_reasons(connection: Connection, run: WfRun) -> str:
    """Like `reasons`, for a WfRun whose steps have not been fetched yet."""
    return reasons(describe_run(fetch_failed_steps(connection.call, run)))


def obstacle(connection: Connection, run: WfRun, arguments: argparse.Namespace) -> str:
    """Returns why a run does not continue after a command that should let it; empty if it does, and for JSON."""
    if run.status in (RUNNING, COMPLETED) or arguments.output == "json":
        return ""
    return if_permitted(lambda: current_reasons(connection, run), otherwise="")
