"""Saves the open runs of `scenes.py`."""

import json
from functools import partial

from littlehorse.client import Client, Run
from littlehorse.durable import deploy
from tests.released.configured import program, scenes
from tests.released.noted.scenes import serving
from tests.released.saving import saved_server
from tests.support.driver import eventually


def start_all(client: Client, moment: str) -> list[Run[str]]:
    """Starts a run of each workflow that books its key."""
    keys = {workflow: scenes.key_of(moment, workflow) for workflow in scenes.RESULTS}
    return [client.workflow(workflow, key=key)(key) for workflow, key in keys.items()]


def leave_runs(client: Client) -> None:
    """Takes each run to the place at which it is saved."""
    functions = scenes.functions_of(*scenes.WORKFLOWS)
    with serving(functions):
        for run in start_all(client, "waiting"):
            eventually(partial(run.waits_for, "go"), f"{run.id} waits")
        asking = client.start(program.with_secret_answer, key="answer")
        eventually(lambda: list(asking.user_tasks()), "the form")
        assert client.start(program.with_tape, key="tape").wait(60) == "ERROR"
    del functions["book"], functions["label"]
    with serving(functions):
        for run in start_all(client, "queued"):
            eventually(lambda run=run: run.waits_for("book") or run.waits_for("label"), f"the task of {run.id}")
    start_all(client, "new")


def save(commit: str) -> None:
    """Writes an archive without a key after a clean stop, and an archive with a key after `kill -9`."""
    for has_key in (False, True):
        program.BOOKINGS.clear()
        with saved_server(scenes.archive_of(commit, has_key), has_key=has_key) as server:
            deploy(*scenes.WORKFLOWS)
            with Client() as client:
                leave_runs(client)
            server.data_dir.with_name("bookings.json").write_text(json.dumps(program.BOOKINGS))
            if not has_key:
                assert server.terminate() == 0, server.log()
