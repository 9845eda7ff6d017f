"""A run has one log, with the lines of its workflow and those of its tasks (03/E-2605)."""

from __future__ import annotations

import json
import threading

from littlehorse.client import Client
from tests.runs.calls import shapes
from tests.runs.calls.conftest import Lh, ended, waiting
from tests.web.dashboard.conftest import Browser

CARD = "visa-4111"
BEFORE_THE_EVENT = [
    ("", "INFO", "reviewing *****"),
    ("score", "WARNING", "scoring"),
    ("", "WARNING", "risk of 0 lines"),
]
AFTER_THE_EVENT = [("", "INFO", "done with ***** at ***** %"), ("", "INFO", "*****")]


def entries(lines: list[dict[str, str]]) -> list[tuple[str, str, str]]:
    return [(entry["task"], entry["level"], entry["text"]) for entry in lines]


def test_the_page_the_terminal_and_the_api_have_the_same_entries(client: Client, browser: Browser, lh: Lh) -> None:
    """In the order of time, masked and without colour codes. They are deleted with the run."""
    run = waiting(client.start(shapes.review, CARD))
    assert entries(browser.view("log", id=run.id)["entries"]) == BEFORE_THE_EVENT
    assert entries(browser.request("GET", f"/v1/runs/{run.id}/log").json["entries"]) == BEFORE_THE_EVENT
    assert entries(json.loads(lh(f"runs logs {run.id} --output json").out)["entries"]) == BEFORE_THE_EVENT
    assert lh(f"runs logs {run.id} --tail 1").out.split()[3:] == ["review", "WARNING", "risk", "of", "0", "lines"]
    run.delete()
    assert lh(f"runs logs {run.id}").exit_code == 1


def test_following_prints_each_entry_once_until_the_run_ends(client: Client, lh: Lh) -> None:
    """A value that derives from a masked one is masked too."""
    run = waiting(client.start(shapes.review, CARD))
    sender = threading.Timer(0.3, run.send_event, ("go", 1))
    sender.start()
    followed = lh(f"runs logs {run.id} --follow --output json")
    sender.join()
    assert followed.exit_code == 0
    assert entries(list(map(json.loads, followed.out.splitlines()))) == BEFORE_THE_EVENT + AFTER_THE_EVENT


def test_a_workflow_that_fails_keeps_the_beginning_and_the_end_of_a_long_log(client: Client, lh: Lh) -> None:
    """It has logged 250 KB between two awaits."""
    text = lh(f"runs logs {ended(client.start(shapes.review, CARD, 2000, True)).id}").out
    assert ("line 0 " in text, "line 1000 " in text, "line 1999 " in text) == (True, False, True)
    assert len(text) < 100_000
