"""The specification's table of commands is correct: each has the stated effect on a run in each status."""

from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest

from littlehorse import create_workflow_spec
from littlehorse.client import Client, Conflict, InvalidRequest, Limit, NotFound, Run, RunFailed
from littlehorse.config import LHConfig
from littlehorse.testing import Server, until
from littlehorse.workflow import Workflow, WorkflowThread

COMMANDS: dict[str, Callable[[Run], object]] = {
    "stop": Run.stop,
    "resume": Run.resume,
    "cancel": Run.cancel,
    "delete": Run.delete,
    "set variable": lambda run: run.set_variable("amount", 50),
    "rescue": Run.rescue,
    "rerun": lambda run: run.rerun("decided"),
    "[migrate](../versions/migration.md)": Run.migrate,
}
COLUMNS = ["`STARTING`", "`RUNNING`", "`HALTED`", "`ERROR`", "`EXCEPTION`", "`COMPLETED`", "cancelled"]


def refund(thread: WorkflowThread) -> None:
    thread.declare_int("amount")
    is_approved = thread.declare_bool("approved")
    is_approved.assign(thread.wait_for_event("decided", timeout=60, auto_register=True, return_type=bool))
    thread.do_if(is_approved.is_equal_to(False), lambda then: then.fail("declined", "No refund."))


def longer_refund(thread: WorkflowThread) -> None:
    refund(thread)
    thread.sleep(1)


def documented(repository: Path) -> dict[str, dict[str, str]]:
    """Returns the cells of the table by column and command."""
    chapter = (repository / "docs/spec/03-operations.md").read_text(encoding="utf-8")
    _introduction, table, *_ = chapter.split("### What each command does in each status\n\n")[1].split("\n\n")
    head, _, *rows = ([cell.strip() for cell in line[1:-1].split("|")] for line in table.split("\n"))
    assert head[1:] == COLUMNS
    return {column: {row[0]: row[at] for row in rows} for at, column in enumerate(COLUMNS, 1)}


def state(run: Run) -> str:
    """Returns the column of a run."""
    try:
        status = run.status()
    except NotFound:
        return "deleted"
    if status == "EXCEPTION":
        with pytest.raises(RunFailed) as failure:
            run.result()
        if failure.value.name in ("cancelled", "replaced"):
            return "cancelled"
    return f"`{status}`"


def runs_in(column: str, client: Client, server: Server) -> list[Run]:
    """Returns a run in this state for each command."""
    if column in ("`STARTING`", "replaced"):
        when_full = "wait" if column == "`STARTING`" else "replace"
        client.put_limit(Limit("one", workflow="refund", running=1, when_full=when_full))
    runs: list[Run] = []
    for _ in range(len(COMMANDS) + 1):
        runs.append(run := client.start("refund", inputs={"amount": 5000}))
        if column != "`STARTING`" or len(runs) == 1:
            until(partial(run.waits_for, "decided"))
        if column == "`HALTED`":
            run.stop()
        elif column == "cancelled":
            run.cancel()
        elif column in ("`EXCEPTION`", "`COMPLETED`"):
            run.send_event("decided", column == "`COMPLETED`")
    server.skip(seconds=61 if column == "`ERROR`" else 1)
    # Under a limit, one run has the permit.
    return runs[:-1] if column == "replaced" else runs[1:]


def effect(command: str, run: Run) -> str:
    """Applies a command, and returns its cell."""
    before = state(run)
    try:
        result = COMMANDS[command](run)
    except (Conflict, InvalidRequest):
        assert (state(run), run.variable("amount")) == (before, 5000), "a refused command has changed the run"
        return "refused"
    if (after := state(run)) != before:
        return after
    if isinstance(result, Run):
        return "new run" if result.id != run.id and result.status() in ("STARTING", "RUNNING") else "wrong run"
    if isinstance(result, bool):
        return "moves" if result else "moves later"
    return "corrected" if run.variable("amount") == 50 else "no effect"


@pytest.mark.parametrize("column", [*COLUMNS, "replaced"])
def test_each_command_has_the_documented_effect(column: str, repository: Path, lh_server: Server) -> None:
    """03/E-701, E-702, E-710, E-711, E-730, E-750, E-755, E-941, 02/M-16."""
    documented_column = "cancelled" if column == "replaced" else column
    create_workflow_spec(Workflow("refund", refund), LHConfig())
    with Client() as client:
        runs = runs_in(column, client, lh_server)
        assert {state(run) for run in runs} == {documented_column}
        create_workflow_spec(Workflow("refund", longer_refund), LHConfig())
        effects = {command: effect(command, run) for command, run in zip(COMMANDS, runs, strict=True)}
    assert effects == documented(repository)[documented_column]
