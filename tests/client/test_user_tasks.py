"""User tasks: people find them, complete their forms, and get an error if they are too late."""

from __future__ import annotations

import pytest

from littlehorse.client import AsyncClient, Conflict, Field, InvalidRequest, NotFound
from tests.client.loop import with_client

pytestmark = pytest.mark.usefixtures("workflows")


@with_client
async def test_a_form_is_filled_in(client: AsyncClient) -> None:
    """It lists the fields, and the run continues with the results."""
    run = await client.start("holiday", key="summer")
    (task,) = [task async for task in client.user_tasks(group="office")]
    assert (task.id, task.form, task.notes, task.status, task.user) == (
        "summer/0-1", "approval", "two weeks", "UNASSIGNED", "",
    )  # fmt: skip
    assert task.fields == (
        Field("approved", "Approved?", bool, True, ""),
        Field("days", "days", float, False, "as half days"),
    )
    await task.claim("ada")
    await task.save("ada", {"days": 10})
    again = await client.user_task(task.id)
    assert (again.user, again.group, again.answers) == ("ada", "office", {"days": 10.0})
    assert [found.id async for found in client.user_tasks(user="ada")] == [task.id]
    await again.comment("ada", "enjoy it")
    await again.complete(
        "ada",
        {
            "approved": True,
            "days": 10,
        },
    )
    assert not again.is_open
    assert await run.result() == {"approved": True, "days": 10.0}
    assert [found.id async for found in client.user_tasks(group="office")] == []
    assert [found.id async for found in client.user_tasks(form="approval", status="DONE")] == [task.id]


@with_client
async def test_a_task_of_a_deleted_run_does_not_answer_a_new_one(client: AsyncClient) -> None:
    """06/E-1801"""
    run = await client.start("holiday", key="again")
    (stale,) = [task async for task in run.user_tasks()]
    await run.delete()
    run = await client.start("holiday", key="again")
    with pytest.raises(NotFound, match="A new run with the same id"):
        await stale.complete("ada", {"approved": True})
    assert [task.status async for task in run.user_tasks()] == ["UNASSIGNED"]
    await run.delete()


@with_client
async def test_wrong_answers_are_refused(client: AsyncClient) -> None:
    """Missing, unknown and mistyped fields; the task stays open (06/U-31, U-32)."""
    run = await client.start("holiday")
    (task,) = [task async for task in run.user_tasks()]
    with pytest.raises(InvalidRequest, match="no field colour; it has approved, days"):
        await task.complete("ada", {"colour": "green"})
    with pytest.raises(InvalidRequest, match="approved"):
        await task.complete("ada", {"days": 1})
    with pytest.raises(InvalidRequest, match="approved"):
        await task.complete("ada", {"approved": "yes"})
    await task.refresh()
    assert task.is_open


@with_client
async def test_late_users_get_an_error(client: AsyncClient) -> None:
    """The client checks this, because the server does not report it (06/U-29)."""
    run = await client.start("holiday")
    (task,) = [task async for task in run.user_tasks()]
    late = await client.user_task(task.id)
    await task.claim("ada")
    with pytest.raises(Conflict):
        await late.claim("bob")
    await late.assign("bob", "office")
    await task.complete("ada", {"approved": True})
    await task.complete("ada", {"approved": True})  # as after a lost response
    with pytest.raises(Conflict, match="already been completed by ada"):
        await late.complete("bob", {"approved": False})


@with_client
async def test_a_cancelled_task_takes_no_answers(client: AsyncClient) -> None:
    """The call fails although the user still has the form open."""
    run = await client.start("holiday")
    (task,) = [task async for task in run.user_tasks()]
    await task.cancel()
    assert task.status == "CANCELLED"
    with pytest.raises(Conflict, match="was cancelled"):
        await task.complete("ada", {"approved": True})
    with pytest.raises(NotFound):
        await client.user_task("nobody/0-1")
