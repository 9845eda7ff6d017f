"""A change of a row is saved once, however many tasks add that row to their sessions (03/E-2215)."""

import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from sqlmodel import SQLModel

from littlehorse.client import AsyncClient
from littlehorse.durable import deploy
from littlehorse.worker import Workers
from tests.durable.values.library_types.saving_programs import session_at
from tests.durable.values.modules import SECONDS, main_with, module_of, result_of

HEADER = """
from tests.durable.values.library_types.saving_programs import *
from tests.durable.values.tables import Club, Player, Skill
"""
NEW_CLUB = "ada = Player(name='ada', skills=[Skill(name='run')])\nclub = Club(name='red', players=[ada])\n"
RENAME = "\nclub.name = 'blue'\nawait save(url, club)\nreturn [club.id, ada.club_id, ada.name]"
FAILING = "try:\n    await save_and_fail(url, club)\nexcept ConnectionError:\n    pass"


@pytest.fixture
def url(tmp_path: Path) -> str:
    url = f"sqlite:///{tmp_path}/clubs.db"
    SQLModel.metadata.create_all(session_at(url).get_bind())
    return url


def names(url: str) -> list[str]:
    with closing(sqlite3.connect(url.removeprefix("sqlite:///"))) as database:
        tables = ("club", "player", "skill")
        return [name for table in tables for (name,) in database.execute(f"select name from {table}")]


def program(body: str, folder: Path, tasks: str = "") -> Any:
    return module_of(HEADER + tasks + main_with(NEW_CLUB + body, "url: str"), folder).main


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize("is_direct", [False, True])
@pytest.mark.parametrize(
    "first",
    [
        "await save(url, club)",
        "await save_async(url, club)",
        "await save_both(url, club, ada)",
        "await roll_back(url, club)\nassert club.id is None",
        "await save(url, club)\nawait asyncio.gather(save(url, club), save(url, club))",
        FAILING,
    ],
)
async def test_a_new_row_is_inserted_once(first: str, is_direct: bool, url: str, tmp_path: Path) -> None:
    main = program(first + RENAME, tmp_path)
    assert await (main(url) if is_direct else result_of(main, url)) == [1, 1, "ada"]
    assert names(url) == ["blue", "ada", "run"]


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize(
    ("annotation", "result"),
    [
        ("", "None"),
        ("", "Decimal(1)"),
        ("-> int", "0"),
        ("-> set[Decimal]", "{Decimal(1)}"),
        ("-> Club", "Club(name='other')"),
        *((f"-> {kind} | None", "None") for kind in ("int", "str", "Club", "list[int]", "dict[str, int]", "datetime")),
    ],
)
async def test_the_result_is_unchanged(annotation: str, result: str, url: str, tmp_path: Path) -> None:
    tasks = f"@task\ndef store(url, rows){annotation}:\n    commit(url, rows['first'])\n    return {result}\n"
    body = f"assert await store(url, {{'first': club}}) == {result}"
    assert await result_of(program(body + RENAME, tmp_path, tasks), url) == [1, 1, "ada"]


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
async def test_no_shortcut_skips_the_outcome(url: str, tmp_path: Path) -> None:
    tasks = "@task\nasync def step() -> None: pass\n"
    await result_of(program("await save(url, club)\nawait step()" + RENAME, tmp_path, tasks), url)
    assert names(url) == ["blue", "ada", "run"]


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
async def test_a_saved_change_does_not_undo_a_later_one(url: str, tmp_path: Path) -> None:
    tasks = "@task\ndef rename(url: str, club: Club) -> None:\n    club.name = 'final'\n    commit(url, club)\n"
    body = "await save(url, club)\nclub.name = 'draft'\nawait rename(url, club)\nawait save(url, club)"
    await result_of(program(body, tmp_path, tasks), url)
    assert names(url) == ["final", "ada", "run"]


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
async def test_a_change_during_the_task_stays_unsaved(url: str, tmp_path: Path) -> None:
    body = """
saving = asyncio.create_task(save(url, club))
await asyncio.sleep(0)
ada.name = 'eve'
ada.skills.append(Skill(name='hop'))
await saving
await save(url, club)
"""
    await result_of(program(body, tmp_path), url)
    assert names(url) == ["red", "eve", "run", "hop"]


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
async def test_concurrent_inserts_are_reported(url: str, tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    await result_of(program("await asyncio.gather(save(url, club), save(url, club))", tmp_path), url)
    assert "have each inserted the same Club" in caplog.text


@pytest.mark.parametrize("first", ["await save(url, club)", FAILING])
@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
async def test_a_task_in_another_process(first: str, url: str, tmp_path: Path) -> None:
    main = program(first + RENAME, tmp_path)
    in_processes = ["save-and-fail" if first == FAILING else "save"]
    deploy(main)
    async with Workers([main], in_processes=in_processes), AsyncClient() as client:
        run = await client.start(main, url)
        assert await run.result(timeout=SECONDS) == [1, 1, "ada"]
    assert names(url) == ["blue", "ada", "run"]


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize(
    ("statements", "name"),
    [
        ("session.rollback()", "red"),
        ("session.rollback(); raise ConnectionError", "red"),
        ("club.name = Club.name + '!'; session.commit()", "red!"),
    ],
)
async def test_a_model_is_passed_again_after_a_required_column_has_expired(
    statements: str, name: str, url: str, tmp_path: Path
) -> None:
    tasks = f"""
@task
def change(url: str, club: Club) -> None:
    with session_at(url) as session:
        session.add(club)
        {statements}
"""
    body = """
await save(url, club)
club.name = 'draft'
try:
    await change(url, club)
except ConnectionError:
    pass
await save(url, club)
"""
    await result_of(program(body, tmp_path, tasks), url)
    assert names(url) == [name, "ada", "run"]
