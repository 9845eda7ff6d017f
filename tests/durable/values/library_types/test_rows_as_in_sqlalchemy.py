"""With a second writer on the database, rows give what plain SQLAlchemy gives, or a clear error (03/E-3120)."""

import asyncio
import random
from collections.abc import Iterator
from pathlib import Path

import pytest
from sqlalchemy import NullPool, create_engine
from sqlalchemy.ext.asyncio import create_async_engine

from tests.durable.simulated.runs import simulate
from tests.durable.simulated.workers import Mode
from tests.durable.values.library_types import account_programs as programs
from tests.durable.values.library_types.account_programs import BY_OTHER_WRITER, IN_TASK, IN_WORKFLOW, Database
from tests.support.variants import variants

SAVE, FEE, SET_STATUS = IN_TASK[:3]
DEPOSIT, BLOCK, ADD_KEYS, ADD_TAG = BY_OTHER_WRITER
SEEDS = 25


@pytest.fixture(autouse=True)
def database(tmp_path: Path) -> Iterator[None]:
    Database.engine = create_engine(f"sqlite:///{tmp_path}/accounts.db")
    Database.async_engine = None
    Database.expires = True
    programs.AccountTable.metadata.create_all(Database.engine)
    yield
    Database.engine.dispose()


async def in_plain_python(steps: list[str]) -> list[object]:
    programs.reset()
    execute = programs.execute.function
    seen = await programs.take_steps(steps, await programs.load.function(), execute, execute, programs.write.function)
    programs.reset()
    return seen


def steps_of(seed: int, has_children: bool = False) -> list[str]:
    chance = random.Random(seed)
    Database.expires = seed % 3 > 0
    kinds = [IN_TASK, IN_TASK, BY_OTHER_WRITER, IN_WORKFLOW]
    steps = [chance.choice(chance.choice(kinds)) for _ in range(6)]
    if has_children and Database.expires:  # only then does the plain row forget what a child's copy has seen
        steps.insert(chance.randrange(6), f"child: {chance.choice(IN_TASK[:4])}")
    return [*steps, SAVE]


def is_refused(steps: list[str], expected: list[object], seen: list[object]) -> bool:
    """Compares the steps up to the first error of plain Python, which may not read what a commit has expired."""
    for index, plain in enumerate(expected):
        if isinstance(plain, str):
            break
        if "pass its id" in str(seen[index]):
            return True
        assert seen[index] == plain, (Database.expires, steps[: index + 1])
    return False


@pytest.mark.anyio
@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize(
    "first", [0, *(pytest.param(first, marks=pytest.mark.slow) for first in range(SEEDS, 1000, SEEDS))]
)
async def test_generated_operations(first: int, is_async: bool) -> None:
    engine = create_async_engine(Database.engine.url.set(drivername="sqlite+aiosqlite"))
    Database.async_engine = engine if is_async else None
    refusals = 0
    try:
        for seed in range(first, first + SEEDS):
            steps = steps_of(seed)
            refusals += is_refused(steps, await in_plain_python(steps), await programs.operate(steps))
    finally:
        await engine.dispose()
    assert refusals <= SEEDS // 5


@pytest.mark.parametrize("mode", variants(list(Mode), quick=[Mode.ALTERNATING]))
def test_generated_operations_on_a_retained_row(mode: Mode) -> None:
    for seed in range(SEEDS):
        steps = steps_of(seed, has_children=seed % 2 == 0)
        is_refused(steps, asyncio.run(in_plain_python(steps)), simulate(programs.operate, steps, mode=mode))


@pytest.mark.parametrize("rollback", programs.ROLLBACKS)
@pytest.mark.parametrize("expires", [False, True])
def test_a_rollback_discards_the_changes_of_the_caller(rollback: str, expires: bool) -> None:
    Database.expires = expires
    steps = ["count", "note", "tag", rollback, SAVE, DEPOSIT, SET_STATUS, DEPOSIT, FEE]
    expected = asyncio.run(in_plain_python(steps))
    assert simulate(programs.operate, steps, mode=Mode.RELOADED) == expected


@pytest.mark.anyio
@pytest.mark.parametrize("rollback", programs.ROLLBACKS)
async def test_an_async_session_reloads_what_a_rollback_has_expired(rollback: str) -> None:
    Database.expires = False
    url = Database.engine.url.set(drivername="sqlite+aiosqlite")
    Database.async_engine = create_async_engine(url, poolclass=NullPool)
    steps = [rollback, SAVE, DEPOSIT, ADD_TAG, SET_STATUS, "read", FEE]
    expected = await in_plain_python(steps)
    assert await programs.operate(steps) == expected


@pytest.mark.parametrize(
    "steps",
    [
        [FEE, DEPOSIT, "count", SAVE],
        [FEE, DEPOSIT, f"row.balance -= 1; {SAVE}"],
        [FEE, ADD_KEYS, "note", SAVE],
        [ADD_KEYS, f"row.untracked['task'] = 1; {SAVE}"],
        ["closed", f"child: {IN_TASK[2]}", SAVE],
        ["tag", f"child: {SAVE}", SAVE],
    ],
)
def test_a_lost_update_is_refused(steps: list[str]) -> None:
    programs.reset()
    assert "pass its id" in simulate(programs.operate, steps, mode=Mode.RELOADED)[len(steps) - 1]


def test_a_workflow_may_use_what_it_last_saw() -> None:
    programs.reset()
    steps = [FEE, BLOCK, "count", SAVE, ADD_KEYS, "session.add(row); row.untracked['task'] = 2; session.commit()"]
    assert simulate(programs.operate, steps)[-1][:4] == [97, "blocked", {"other": 97}, {"other": 1, "task": 2}]
