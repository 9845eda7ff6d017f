"""Ends the handlers that a bug has paused, as an operator would (03/E-3020)."""

from typing import Any

from littlehorse._operations.rescue.execution import dismiss_handlers
from littlehorse._runs.story.run_data import fetch_history
from littlehorse.client import Run
from tests.support.driver import eventually


def dismiss_when_failed(run: Run[Any]) -> None:
    """Waits until a handler of a run has failed, and gives it up."""
    fetch = run._connection.fetch_with
    eventually(lambda: list(fetch(lambda call: fetch_history(call, run.wf_run_id)).failed_handlers), "a handler fails")
    fetch(lambda call: dismiss_handlers(call, run.wf_run_id))
