"""`lh` against a real server: deploys, runs, shows and searches."""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Callable
from pathlib import Path
from textwrap import dedent

import pytest

from tests.cli.conftest import Result

pytest.importorskip("littlehorse._core", reason="the extension is not built")

Lh = Callable[[str], Result]

PROGRAM = """
    from littlehorse.workflow import Workflow


    async def greet(name: str) -> str:
        return name


    def declare(thread):
        thread.declare_int("number").searchable()
        thread.declare_json_obj("data").searchable_on("$.user.id", 4)


    def greet_somebody(thread):
        thread.execute("greet", thread.declare_str("name").required())


    count = Workflow("count", declare)
    hello = Workflow("hello", greet_somebody)
"""


@pytest.fixture
def deployed(real_lh: Lh, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Lh:
    """The command line, connected to the server, with the program deployed."""
    monkeypatch.setattr(sys, "path", list(sys.path))
    program = tmp_path / "deployed_for_real.py"
    program.write_text(dedent(PROGRAM))
    result = real_lh(f"deploy {program}")
    assert result.exit_code == 0, result.err
    return real_lh


def column(result: Result, number: int = 0) -> list[str]:
    """Returns a column of the first table without its heading."""
    return [line.split()[number] for line in result.out.split("\n\n")[0].splitlines()[1:]]


def test_deploying_again_changes_nothing(deployed: Lh, tmp_path: Path) -> None:
    """02/TD-2, V-2: an unchanged program does not create a new version."""
    result = deployed(f"deploy {tmp_path / 'deployed_for_real.py'}")
    assert [line.split() for line in result.out.splitlines()[1:4]] == [
        ["workflow", "count", "0.0"],
        ["task", "greet"],
        ["workflow", "hello", "0.0"],
    ]
    assert column(deployed("search wf-spec")) == ["count", "hello"]
    assert column(deployed("search wf-spec --task-def greet")) == ["hello"]
    assert column(deployed("search task-def")) == ["greet"]


def test_runs_are_found_by_their_properties(deployed: Lh) -> None:
    """07/W-1, W-7, V-1, V-4, S-9: searches over all shards find a run as soon as its start was acknowledged."""
    wanted = [f"run-{number}" for number in range(20)]
    for number, name in enumerate(wanted):
        data = json.dumps({"user": {"id": f"user-{number % 2}"}})
        result = deployed(f"run count --id {name} --wait --var number={number % 5} --var 'data={data}'")
        assert result.exit_code == 0, result.err
    assert column(deployed("search wf-run count --status completed")) == wanted[::-1]
    assert column(deployed("search wf-run count --var number=3")) == wanted[3::5][::-1]
    assert column(deployed("search variable count number 3")) == wanted[3::5]
    assert column(deployed("search variable count 'data_$.user.id' user-1")) == wanted[1::2]
    assert deployed("search wf-run count --status running").out == "(none)\n"


def test_a_waiting_task_is_shown(deployed: Lh) -> None:
    """07/O-1, O-8: in the lists of nodes and of tasks."""
    assert deployed("run hello --id waits --var name=bob").exit_code == 0
    assert column(deployed("list node-runs waits"), 2) == ["greet", "entrypoint"]
    (guid,) = column(deployed("list task-runs waits"))
    assert column(deployed("search task-run greet --status scheduled"), 1) == [guid]
    task_run = json.loads(deployed(f"get task-run waits/{guid} --output json").out)
    assert task_run["inputVariables"][0]["value"] == {"str": "bob"}
    assert column(deployed("list variables waits"), 2) == ["bob"]
    assert deployed("list user-task-runs waits").out == "(none)\n"
    node_run = json.loads(deployed("get node-run waits/0/1 --output json").out)
    assert node_run["task"]["taskRunId"]["taskGuid"] == guid


def test_the_lifecycle_of_a_schedule(deployed: Lh) -> None:
    """07/SC-12: an invalid expression is reported in one sentence."""
    assert deployed("schedule count '0 0 1 1 *' --id yearly --var number=3").exit_code == 0
    assert column(deployed("search schedule count")) == ["yearly"]
    schedule = deployed("get schedule yearly").out
    assert "number" in schedule
    (next_start,) = re.findall(r"Next start +(\d+-01-01)", schedule)
    assert next_start in deployed("search schedule").out
    refused = deployed("schedule count '0 0 1 1 ?'")
    assert (refused.exit_code, "'?' is not a valid day of week" in refused.err) == (1, True)
    deleted = deployed("delete schedule yearly")
    assert (deleted.exit_code, "no " in deleted.out) == (0, False)
    again = deployed("delete schedule yearly")
    assert (again.exit_code, again.out) == (0, "There was no schedule yearly\n")
    assert "There is no schedule" in deployed("get schedule yearly").err


def test_mistakes_are_reported(deployed: Lh) -> None:
    """The error is the message of the server in one sentence, and the exit code is 1."""
    for command, message in [
        ("run hello", "name"),
        ("run nothing", "There is no workflow 'nothing'"),
        ("get wf-run nothing", "There is no run"),
        ("list node-runs nothing", "There is no run"),
        ("list task-runs nothing", "There is no run"),
        ("list user-task-runs nothing", "There is no run"),
        ("list variables nothing", "There is no run"),
        ("search wf-run nothing", "There is no workflow"),
        ("search wf-run hello --limit -1", "limit must not be negative"),
    ]:
        result = deployed(command)
        assert result.exit_code == 1
        assert message in result.err
        assert result.err.count("\n") == 1
