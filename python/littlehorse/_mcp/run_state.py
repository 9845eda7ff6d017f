"""Waits for a run, and describes it for an assistant: its result, or what it waits for."""

from __future__ import annotations

import time
from functools import partial
from typing import Any

from littlehorse._runs.story import describe_run, wait_reasons
from littlehorse._runs.story.run_data import fetch_failed_steps
from littlehorse._text.digits import with_long_numbers_as_text
from littlehorse.client import AsyncRun, TimedOut, Unreachable
from littlehorse.client.catalog.descriptions import (
    describe_user_task,
    failure_content,
    fetch_user_task,
    outcome,
    summary,
    time_text,
)
from littlehorse.client.catalog.schemas import to_result_json
from littlehorse.client.connection import AsyncConnection
from littlehorse.client.failures import failure_of
from littlehorse.client.keys import user_task_id_of
from littlehorse.client.waiting import ENDS
from littlehorse.model import (
    COMPLETED,
)

WAIT_SECONDS = 30.0
"""How long a tool waits for the end of a run. Clients of the protocol often stop waiting after 60 seconds."""

FIRST_CHECK_SECONDS = 0.5
"""After this time, a tool first checks whether the run waits for a person. The interval doubles each time."""

REASONS_MAX = 10
"""Maximum number of reasons and of user tasks in a result. A run may wait in thousands of threads."""

WITHOUT_PROGRESS = ("person", "resume")
"""Kinds of reasons that only a person can end, possibly the one that talks to the assistant."""


async def wait_for_end(run: AsyncRun, seconds: float, is_new: bool = False) -> None:
    """Waits until the run has ended, but not longer than `seconds`.

    For a new run, also returns when only a person can continue it, so that the assistant can ask that person at once.
    Raises NotFound if the run does not exist, and Unreachable if the server does not respond at the end.
    """
    end, interval = time.monotonic() + seconds, FIRST_CHECK_SECONDS
    while True:
        try:
            await run.wait(min(interval, max(end - time.monotonic(), 0)))
            return
        except Unreachable:
            if time.monotonic() >= end:
                raise
        except TimedOut:
            if time.monotonic() >= end or (is_new and await _needs_person(run)):
                return
        interval *= 2


async def _needs_person(run: AsyncRun) -> bool:
    reasons = await run.waits_for()
    return bool(reasons) and all(reason.kind in WITHOUT_PROGRESS for reason in reasons)


async def describe(connection: AsyncConnection, run: AsyncRun) -> dict[str, Any]:
    """Returns the status of a run, with its result, its failure, or what it waits for."""
    current = await connection.call(connection.rpcs.GetWfRun, run.wf_run_id)
    state = summary(current)
    if current.status == COMPLETED:
        return {**state, **with_long_numbers_as_text(await outcome(connection, current, to_result_json))}
    story = describe_run(await connection.fetch_with(partial(fetch_failed_steps, run=current)))
    reasons = wait_reasons(story)
    state["reasons"] = [reason.sentence(time_text) for reason in reasons[:REASONS_MAX]]
    if len(reasons) > REASONS_MAX:
        state["reasons"].append(f"and {len(reasons) - REASONS_MAX} more")
    if current.status in ENDS:
        failure = failure_of(story)
        state["failure"] = {"name": failure.name, "content": failure_content(story)}
    elif any(reason.kind == "person" for reason in reasons):
        state["user_tasks"] = await _open_user_tasks(connection, run)
    return state


async def _open_user_tasks(connection: AsyncConnection, run: AsyncRun) -> list[dict[str, Any]]:
    found = []
    async for task in run.user_tasks():
        if task.is_open:
            found.append(describe_user_task(await fetch_user_task(connection, user_task_id_of(task.id))))
        if len(found) == REASONS_MAX:
            break
    return found
