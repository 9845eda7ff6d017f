"""`lh repairs --cause` takes an error in each form in which `lh` shows it."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.cli.conftest import Result
from tests.worker.operating.test_work_command import lh_work

Lh = Callable[[str], Result]

SOURCE = """
import asyncio

from littlehorse.durable import each, task, workflow
from littlehorse.workflow import SpawnedThreads, Workflow

@task(retries=0)
def transfer(code: int) -> int:
    raise ConnectionError(f'the bank "{code + 1}" does not answer (HTTP {code})')

@task
def note() -> None: ...

@workflow
async def direct(code: int) -> int:
    return await transfer(code)

@workflow
async def payout(code: int) -> int:
    return await transfer(code)

@workflow
async def parent(code: int) -> int:
    first, _ = await asyncio.gather(payout(code), note())
    return first

@workflow
async def cleaning(code: int) -> int:
    try:
        return await transfer(code)
    finally:
        await note()

@workflow
async def computing(code: int) -> int:
    return 1 // (code - 503) + [1][code]

@workflow
async def middle(code: int) -> list[int]:
    return await each((payout(it) for it in [code]), at_once=2)

@workflow
async def upper(code: int) -> list[list[int]]:
    return await each((middle(it) for it in [code]), at_once=2)

@workflow
async def nested(code: int) -> list[list[list[int]]]:
    return await each((upper(it) for it in [code]), at_once=2)

@task(retries=0, timeout=1)
async def hang() -> None:
    await asyncio.Event().wait()

@workflow
async def slow() -> None:
    await hang()

@workflow
async def outer() -> None:
    await slow()

def threads(thread):
    code = thread.declare_int("code")
    child = thread.spawn_thread(lambda inner: inner.execute("transfer", code), "child")
    thread.wait_for_threads(SpawnedThreads.from_list(child))

built = Workflow("built", threads)
"""


@pytest.fixture
def bank(real_lh: Lh, tmp_path: Path) -> Iterator[Lh]:
    """The command line, with the workflows and their workers."""
    (tmp_path / "bank.py").write_text(SOURCE)
    with lh_work(tmp_path, "bank.py", "--deploy"):
        yield real_lh


def shown_errors(lh: Lh, workflow: str, run: str) -> list[str]:
    """Returns the error of a run as commands show it."""
    [row] = [it for it in json.loads(lh(f"runs list {workflow} -o json").out)["runs"] if it["id"] == run]
    thread = json.loads(lh(f"runs get {run} -o json").out)["threadRuns"][0]
    [reason] = re.findall(r"^Reason +(.*)", lh(f"runs describe {run}").out, re.MULTILINE)
    return [reason, row["error"], thread["errorMessage"]]


def matched(lh: Lh, workflow: str, cause: str) -> list[str]:
    """Returns the runs that a repair with this cause has tried."""
    repair = json.loads(lh(f"repairs rescue {workflow} --cause {shlex.quote(cause)} -o json").out)
    return [it["run"] for it in repair["told"]]


@pytest.mark.parametrize(
    "workflow",
    ["parent", *(pytest.param(name, marks=pytest.mark.slow) for name in ("direct", "cleaning", "computing", "built"))],
)
def test_a_shown_error_selects_its_runs_only(bank: Lh, workflow: str) -> None:
    """The older run has another error, and would be tried first. If nothing matches, the ids of causes are listed.

    See 07/E-1460.
    """
    for code in (401, 503):
        assert bank(f"runs start {workflow} --id {workflow}-{code} --var code={code} --wait").exit_code == 1
    for error in shown_errors(bank, workflow, f"{workflow}-503"):
        assert matched(bank, workflow, error) == [f"{workflow}-503"], error
    output = bank(f"repairs rescue {workflow} --cause 'the bank'").out
    causes = re.findall(r"^ +\d runs? +(c-\w+)", output, re.MULTILINE)
    assert f"{workflow}-401" in [run for cause in causes for run in matched(bank, workflow, cause)], output


def test_nested_child_runs_do_not_hide_the_error(bank: Lh) -> None:
    """The words about the parents are longer than the cause by which failures are counted."""
    for code in (401, 503):
        assert bank(f"runs start nested --id nested-{code} --var code={code} --wait").exit_code == 1
    listed = re.findall(r"^ +\d runs? +c-\w+ +(.*503.*)", bank("repairs rescue nested --cause other").out, re.MULTILINE)
    assert len(listed) == 1
    for error in (*shown_errors(bank, "nested", "nested-503"), *listed):
        assert matched(bank, "nested", error) == ["nested-503"], error


@pytest.mark.parametrize("workflow", ["slow", pytest.param("outer", marks=pytest.mark.slow)])
def test_the_last_line_of_a_traceback_selects_its_runs(bank: Lh, workflow: str) -> None:
    """It begins with the name of the failure."""
    run = f"late-{workflow}"
    assert bank(f"runs start {workflow} --id {run} --wait").exit_code == 1
    [line] = re.findall(r"^TIMEOUT: .*", bank(f"runs describe {run}").out, re.MULTILINE)
    assert matched(bank, workflow, line) == [run]
