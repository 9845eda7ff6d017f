"""Finds the forms of a run on a server."""

from typing import Any

from littlehorse.client import Run, UserTask
from tests.support.driver import eventually


def open_form(run: Run[Any], group: str) -> UserTask:
    """Waits until the run has an open form for this group."""
    return eventually(lambda: [form for form in run.user_tasks() if form.is_open and form.group == group], "it opens")[
        0
    ]
