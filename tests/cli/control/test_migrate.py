"""`lh runs migrate`: moves running WfRuns to another version, with a real server."""

from __future__ import annotations

import re
import sys
from collections.abc import Callable
from pathlib import Path
from textwrap import dedent

import pytest

from littlehorse import create_workflow_spec
from littlehorse.client import Client, Limit
from littlehorse.config import LHConfig
from littlehorse.workflow import Workflow, WorkflowThread
from tests.cli.conftest import Result
from tests.cli.control.test_many_runs import repair_id
from tests.support.driver import eventually

pytest.importorskip("littlehorse._core", reason="the extension is not built")

Lh = Callable[[str], Result]

VERSION = """
    from littlehorse.workflow import Workflow


    def wait(thread):
        {steps}


    parcel = Workflow("parcel", wait)
"""


def deploy(lh: Lh, folder: Path, name: str, *steps: str) -> None:
    """Deploys a version with these steps."""
    program = folder / f"parcel_{name}.py"
    program.write_text(dedent(VERSION).format(steps="\n    ".join(steps)))
    result = lh(f"deploy {program}")
    assert result.exit_code == 0, result.err


def test_one_run_moves_first_then_the_others(real_lh: Lh, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """02/M-16: the plan is created from the two versions; steps without a counterpart are reported."""
    monkeypatch.setattr(sys, "path", list(sys.path))
    deploy(real_lh, tmp_path, "one", "thread.sleep(1000)", "thread.sleep(2000)")
    for run in ("a", "b", "c"):
        assert real_lh(f"run parcel --id parcel-{run}").exit_code == 0
    assert "is both the source and the target" in real_lh("runs migrate parcel --from 0.0").err
    deploy(real_lh, tmp_path, "two", "thread.sleep(1000)", "thread.sleep(1500)", "thread.sleep(2000)")
    planned = real_lh("runs migrate parcel --from 0.0 --plan-only")
    assert "2-sleep-SLEEP  3-sleep-SLEEP" in planned.out
    assert "2-sleep-SLEEP (runs that are past it do not execute it)" in planned.out
    left_out = real_lh("runs migrate parcel --from 0.0 --plan-only --step 1-sleep-SLEEP=")
    assert "1-sleep-SLEEP  (runs move when they reach the next step)" in left_out.out
    assert "No thread has these steps in both versions: x=y" in real_lh("runs migrate parcel --from 0.0 --step x=y").err
    tried = real_lh(
        "runs migrate parcel --from 0.0 --step 1-sleep-SLEEP=1-sleep-SLEEP --step 2-sleep-SLEEP=3-sleep-SLEEP"
    )
    assert "waiting for you" in tried.out, tried
    assert versions(real_lh) == ["0.0", "0.0", "0.1"]
    repair = next(line.split()[1] for line in tried.out.splitlines() if line.startswith("Repair"))
    assert real_lh(f"repairs continue {repair} --rate 100").exit_code == 0
    eventually(lambda: "done" in real_lh(f"repairs show {repair}").out, "the repair is done")
    assert versions(real_lh) == ["0.1", "0.1", "0.1"]


def test_the_plan_lists_each_thread_in_order(real_lh: Lh) -> None:
    """The steps of two threads can have the same name, and 10 follows 9."""
    for children in (["kept", "removed"], ["kept"]):

        def steps(thread: WorkflowThread, children: list[str] = children) -> None:
            for seconds in range(1, 11):
                thread.sleep(seconds)
            for name in children:
                thread.spawn_thread(lambda child: child.sleep(1), name)

        with LHConfig() as config:
            create_workflow_spec(Workflow("long", steps), config)
    rows = [line.split(None, 2) for line in real_lh("runs migrate long --from 0.0 --plan-only").out.splitlines()[1:15]]
    assert rows[:10] == [["entrypoint", f"{number}-sleep-SLEEP", f"{number}-sleep-SLEEP"] for number in range(1, 11)]
    assert rows[12:] == [
        ["kept", "1-sleep-SLEEP", "1-sleep-SLEEP"],
        ["removed", "1-sleep-SLEEP", "(the thread stays on the old version)"],
    ]


def deploy_waits(name: str, *events: str) -> None:
    """Deploys a version that waits for these events. A run whose variable `fails` is true fails at once."""

    def steps(thread: WorkflowThread) -> None:
        fails = thread.declare_bool("fails", False)
        thread.do_if(fails.is_equal_to(True), lambda body: body.sleep(body.declare_int("unset")))
        for event in events:
            thread.wait_for_event(f"{name}-{event}", auto_register=True)

    with LHConfig() as config:
        create_workflow_spec(Workflow(name, steps), config)


def test_every_run_that_stays_is_named(real_lh: Lh) -> None:
    """07/E-1462, 02/M-17, M-23: with its reason. Refused runs neither end the trial nor stop the repair."""
    deploy_waits("claim", "a", "b", "c", "d", "gone")
    with Client() as client:
        client.put_limit(Limit("claims", workflow="claim", running=4))
        assert client.start("claim", key="failed", inputs={"fails": True}).wait(30) == "ERROR"
        runs = {}
        for key, events in (("skips", "a"), ("ends", "abcd"), ("moves", "abc"), ("stopped", "abc"), ("waits", "")):
            runs[key] = client.start("claim", key=key)
            for event in events:
                runs[key].send_event(f"claim-{event}")
        runs["stopped"].stop()
        deploy_waits("claim", "new", "a", "c", "b", "d")
        tried = real_lh("runs migrate claim --from 0.0 --rate 100")
        assert (tried.exit_code, "waiting for you" in tried.out) == (1, True), tried
        result = real_lh(f"repairs continue {repair_id(tried.out)} --wait")
        assert (result.exit_code, "incomplete" in result.out, "done" in result.out) == (1, True, False)
        for line in (
            r"skips +refused +.* it would skip \d-claim-c-EXTERNAL_EVENT",
            r"ends +refused +no step of the plan follows \d-claim-gone-EXTERNAL_EVENT",
            r"moves +migrated +on version 0.1; does not execute the new \d-claim-new-EXTERNAL_EVENT",
            r"stopped +moves later +on version 0.0; it is stopped, and moves when it is resumed",
            r"waits +migrated +on version 0.1$",
            r"failed +refused +it has failed: rescue it, then migrate it",
        ):
            assert re.search(line, result.out, re.MULTILINE), result.out
        assert (runs["stopped"].status(), runs["waits"].status()) == ("HALTED", "STARTING")


def test_runs_that_wait_for_a_limit_are_stopped_too(real_lh: Lh) -> None:
    """A repair that is ended before its last run does not say DONE."""
    deploy_waits("queue", "a")
    with Client() as client:
        client.put_limit(Limit("queues", workflow="queue", running=1))
        runs = [client.start("queue") for _ in range(3)]
        assert "incomplete" in real_lh(f"repairs end {repair_id(real_lh('repairs stop queue').out)}").out
        assert "done" in real_lh(f"repairs continue {repair_id(real_lh('repairs stop queue').out)} --wait").out
        assert [run.status() for run in runs] == 3 * ["HALTED"]


def versions(lh: Lh) -> list[str]:
    """Returns the versions of the three runs."""
    rows = lh("search wf-run parcel").out.splitlines()[1:4]
    return [next(word for word in row.split() if word in ("0.0", "0.1")) for row in rows]
