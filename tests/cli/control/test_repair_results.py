"""`lh repairs rescue` reports the result of the retried step of a Python workflow, and says how to continue."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.cli.conftest import Result
from tests.support.driver import eventually
from tests.worker.operating.test_work_command import lh_work

Lh = Callable[[str], Result]

SOURCE = """
import asyncio
from pathlib import Path

from littlehorse.durable import each, receive, task, workflow

HERE = Path(__file__).parent

@task(retries=0)
async def charge() -> None:
    while (HERE / "hold-charge").exists():
        await asyncio.sleep(0.05)
    if not (HERE / "fixed").exists():
        raise ConnectionError("the bank is down")

@task
async def note() -> None: ...

@workflow
async def pay(notes: int = 0) -> None:
    for _ in range(notes):
        await note()
    try:
        await charge()
    finally:
        notes = 0
    await receive("confirmed", bool)

@workflow
async def batch(notes: int = 0) -> None:
    await each((pay(it) for it in [notes]), at_once=2)

@workflow
async def single() -> None:
    await charge()

@workflow
async def pair() -> None:
    await each((single() for _ in range(2)), at_once=2)

@workflow
async def group() -> None:
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(charge())
        tasks.create_task(note())
"""


@pytest.fixture
def bank(real_lh: Lh, tmp_path: Path) -> Iterator[Lh]:
    """The command line, with the workflows and their workers."""
    (tmp_path / "bank.py").write_text(SOURCE)
    with lh_work(tmp_path, "bank.py", "--deploy"):
        yield real_lh


def state_of(lh: Lh, repair: str) -> str:
    """Returns the state of a repair."""
    return str(json.loads(lh(f"repairs show {repair} -o json").out)["state"])


def await_state(lh: Lh, repair: str, state: str) -> None:
    """Waits until a repair has this state."""
    eventually(lambda: state_of(lh, repair) == state, f"the state of the repair is {state}")


def await_checks(lh: Lh) -> None:
    """Waits until the server has checked the runs of all repairs, which it does whenever it advances one."""
    for _ in range(3):
        await_state(lh, json.loads(lh("repairs rescue nothing -o json").out)["id"], "done")


@pytest.mark.parametrize(
    ("workflow", "notes"),
    [("pay", 0), pytest.param("pay", 70, marks=pytest.mark.slow), pytest.param("batch", 0, marks=pytest.mark.slow)],
)
def test_the_result_is_that_of_the_step(
    bank: Lh, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, workflow: str, notes: int
) -> None:
    """07/E-1457. A run is not rescued while its step is open, but it is before it has ended."""
    monkeypatch.setattr("littlehorse._cli.commands.many_runs.repair.TRIAL_SECONDS", 0)
    run = f"{workflow}-{notes}"
    assert bank(f"runs start {workflow} --id {run} --var notes={notes} --wait").exit_code == 1
    hold = tmp_path / "hold-charge"
    hold.touch()
    repair = json.loads(bank(f"repairs rescue {workflow} -o json").out)["id"]
    eventually(lambda: json.loads(bank(f"runs get {run} -o json").out)["status"] == "RUNNING", "the run is rescued")
    await_checks(bank)
    assert state_of(bank, repair) == "tries"
    hold.unlink()
    await_state(bank, repair, "stopped")
    (tmp_path / "fixed").touch()
    bank(f"repairs try {repair}")
    eventually(lambda: re.search(f"{run} +rescued +running", bank(f"repairs show {repair}").out), "it has got past")


@pytest.mark.parametrize("workflow", ["pair", "group"])
def test_one_repair_retries_all_branches(bank: Lh, tmp_path: Path, workflow: str) -> None:
    """Two failed children, or the tasks of a group. A run that a rerun has taken over is left out (03/E-1201).

    See 07/E-1458.
    """
    for id in (workflow, f"old-{workflow}"):
        assert bank(f"runs start {workflow} --id {id} --wait").exit_code == 1
    (tmp_path / "fixed").touch()
    bank(f"runs rerun old-{workflow} --from {'each' if workflow == 'pair' else 'charge'}")
    assert "has taken over" in bank(f"runs rescue old-{workflow}").err
    repair = json.loads(bank(f"repairs rescue {workflow} -o json").out)["id"]
    await_state(bank, repair, "done")
    shown = bank(f"repairs show {repair}").out
    assert re.search(f"{workflow} +rescued", shown)
    assert "old-" not in shown


def test_waiting_for_a_repair_that_stops_is_a_failure(bank: Lh) -> None:
    """A script must not continue as if the runs were repaired."""
    for _ in range(2):
        assert bank("runs start single --wait").exit_code == 1
    repair = json.loads(bank("repairs rescue single -o json").out)["id"]
    await_state(bank, repair, "stopped")
    result = bank(f"repairs continue {repair} --wait")
    assert (result.exit_code, state_of(bank, repair)) == (1, "stopped")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("workflow", "command"),
    [("pair", "rescue single --parent {run}"), ("group", "rerun group --status failed --from charge")],
)
def test_the_advice_helps(bank: Lh, tmp_path: Path, workflow: str, command: str) -> None:
    """A repair of the child runs completes their parent, and a rerun executes the group again."""
    run = f"advised-{workflow}"
    assert bank(f"runs start {workflow} --id {run} --wait").exit_code == 1
    (tmp_path / "fixed").touch()
    repair = json.loads(bank(f"repairs {command.format(run=run)} -o json").out)["id"]
    bank(f"repairs continue {repair} --wait")
    eventually(lambda: json.loads(bank(f"runs list {workflow} --status completed -o json").out)["runs"], "it completes")
