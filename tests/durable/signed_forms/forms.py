"""Finds the forms and the signatures of a run on a server."""

import io
import json
from contextlib import redirect_stdout
from typing import Any

import pytest

from littlehorse._cli.main import main
from littlehorse.client import Run, UserTask
from tests.support.driver import eventually


def open_form(run: Run[Any], group: str) -> UserTask:
    """Waits until the run has an open form for this group."""
    return eventually(lambda: [form for form in run.user_tasks() if form.is_open and form.group == group], "it opens")[
        0
    ]


def asked_again(run: Run[Any], form: UserTask) -> UserTask:
    """Waits until another form of the same group has taken the place of one whose values have changed."""
    eventually(lambda: not any(it.is_open for it in run.user_tasks() if it.id == form.id), "it is withdrawn")
    return open_form(run, form.group or "")


def exported(*words: str) -> list[Any]:
    """Returns the signatures that `lh signatures export` prints with these arguments, in this process."""
    with io.TextIOWrapper(io.BytesIO(), encoding="utf-8") as output, redirect_stdout(output):
        with pytest.raises(SystemExit, match="0"):
            main(["signatures", "export", *words, "--output", "json"])
        output.seek(0)
        return list(json.load(output)["signatures"])


def without_calls(signatures: list[Any]) -> list[Any]:
    """Leaves out what the export reads from the steps of runs, and so loses with them."""
    return [{name: value for name, value in it.items() if "later_calls" not in name} for it in signatures]
