"""`lh` describes a Python run in the words of Python."""

from __future__ import annotations

import json
import re

from littlehorse.client import Client
from tests.runs.calls import shapes
from tests.runs.calls.conftest import Lh, ended
from tests.support.driver import eventually
from tests.web.dashboard.conftest import Browser

FOREIGN_WORDS = re.compile(r"python-step|<genexpr>|_comprehension|\bSTR\b|THREAD|[Tt]hread \d|entrypoint")


def test_no_command_shows_the_words_of_the_machine(client: Client, lh: Lh) -> None:
    """For a run that has failed in a generator expression, and for one with a Decimal."""
    failed = ended(client.start(shapes.fan, 3, 1)).id
    started = lh("""runs start export --id by-json --input '{"hours": 2, "price": "2.50"}' --wait""")
    assert "3 103 2.50" in started.out
    commands = [f"runs {verb} {run}" for verb in ("get", "wait", "describe") for run in (failed, "by-json")]
    commands += [f"runs describe {failed} --all", f"tasks list {failed}", "task-defs list", "runs list", "workers"]
    commands += ["variables get by-json price", "workflows get export"]
    found = {command: FOREIGN_WORDS.findall(lh(command).out) for command in commands}
    assert not FOREIGN_WORDS.findall(started.out)
    assert not {command: words for command, words in found.items() if words}
    assert "Decimal" in lh("variables get by-json price").out


def test_describing_shows_the_tree_and_keeps_its_json(client: Client, lh: Lh) -> None:
    """`--all` folds nothing."""
    run = ended(client.start(shapes.fan, 40)).id
    folded = lh(f"runs describe {run}").out
    assert "└─ gather  40 × work" in folded
    assert "… 35 × work" in folded
    assert lh(f"runs describe {run} --all").out.count("─ work(number=") == 40
    assert len(json.loads(lh(f"runs describe {run} --output json").out)["wfRun"]["threadRuns"]) > 0


def test_a_supplied_result_is_not_shown_as_the_work_of_a_task(client: Client, lh: Lh) -> None:
    """03/E-2231."""
    run = ended(client.start(shapes.fan, 2, 1))
    run.rescue(result=77)
    lines = lh(f"runs describe {ended(run).id}").out.splitlines()
    [marked] = [line for line in lines if "supplied by a rescue" in line]
    assert "work(number=-1) → 77" in marked


def test_open_user_tasks_are_listed_without_a_run_and_have_their_docstring(
    client: Client, browser: Browser, lh: Lh
) -> None:
    """06/E-2620."""
    run = client.start(shapes.offer, "Zeynep")
    eventually(lambda: run.id in lh("user-tasks list").out, "the task is listed")
    [task] = browser.view("inbox", list="free", user="ada", text="Zeynep")["free"]
    assert task["description"] == "Offer the upgrade only to customers who have paid."
