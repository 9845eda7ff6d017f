"""Signed forms in a World and in direct calls. `test_generated.py` compares a World with a server."""

from collections.abc import Iterator
from typing import Any

import pytest

from littlehorse.client import NotAllowed, RunFailed
from littlehorse.durable import DirectRun, ask_signed, started_by
from littlehorse.testing import World
from tests.durable.signed_forms.programs import (
    DAY,
    Consent,
    Vote,
    board,
    chain,
    deputized,
    escalated,
    own_board,
    reminded,
    starter_name,
    starter_names,
)


@pytest.fixture
def world() -> Iterator[World]:
    with World() as world:
        yield world


def test_planned_answers_wait_for_a_form_that_accepts_them(world: World) -> None:
    began = world.now()
    for user in ("rita", "ann", "ann", "bob", "cem"):
        world.answer(Vote(1), user=user, after=DAY)
    votes = world.run(board, "rita").result()
    assert [(vote.user, vote.time) for vote in votes] == [(user, began + DAY) for user in ("ann", "bob", "cem")]


def test_an_answer_needs_a_person_and_its_actor_is_excluded_too(world: World) -> None:
    run = world.start(chain)
    with pytest.raises(NotAllowed, match="known person"):
        run.answer(Consent(True))
    run.answer(Consent(True), user="ann", actor="bob")
    with pytest.raises(NotAllowed, match="bob is excluded"):
        run.answer(Consent(True), user="bob")


def test_forms_pass_to_deputies_and_groups(world: World) -> None:
    """06/E-4702."""
    runs = {
        "bob": world.start(deputized, "ann", None, "bob"),
        "cem": world.start(deputized, "ann", "a", "rita"),
        "ann": world.start(escalated),
    }
    world.skip(DAY)
    for user, run in runs.items():
        run.answer(Consent(True), user=user)
        assert run.result() == user
    with pytest.raises(RunFailed, match="no group"):
        world.run(deputized, "rita", None, "bob").result()


def test_a_world_knows_the_starter_of_a_run(world: World) -> None:
    """06/E-5721."""
    with world.signed_in("rita"):
        assert world.run(starter_names).result()[:2] == ["rita", "rita"]
    assert world.run(starter_name).result() == "anonymous"
    assert [run.result() for run in world.runs(starter_name)] == ["rita", "rita", "anonymous"]


@pytest.mark.anyio
async def test_a_direct_run_knows_its_starter() -> None:
    """06/E-5721."""
    run = DirectRun(starter_names(), started_by="rita")
    assert [*(await run.result())[:2], await run.started[0].result()] == ["rita"] * 3
    assert await starter_name() == "anonymous"
    refusing = DirectRun(own_board(), started_by="rita")
    refusing.answer(Vote(1), user="Rita")
    with pytest.raises(PermissionError, match="Rita is excluded"):
        await refusing.result()
    with pytest.raises(RuntimeError, match="only in a workflow"):
        started_by()


@pytest.mark.anyio
async def test_direct_calls_follow_the_rules() -> None:
    fair = DirectRun(board("rita"))
    unfair = DirectRun(board("rita"))
    for user in ("ann", "bob", "cem"):
        fair.answer(Vote(1), user=user)
        unfair.answer(Vote(1), user=user, actor="ann")
    assert [vote.user for vote in await fair.result()] == ["ann", "bob", "cem"]
    with pytest.raises(PermissionError, match="ann has answered"):
        await unfair.result()
    with_timedeltas = DirectRun(reminded())
    with_timedeltas.answer(Consent(True))
    await with_timedeltas.result()


@pytest.mark.anyio
@pytest.mark.parametrize(
    "exclude", [None, "", ["ann", " "], [7], b"ann", "a" * 321, list(map(str, range(1001)))], ids=type
)
async def test_a_missing_or_invalid_name_is_an_error(exclude: Any) -> None:
    with pytest.raises((TypeError, ValueError), match="exclude"):
        await ask_signed(Consent, group="a", exclude=exclude)
