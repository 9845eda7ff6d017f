"""Rows of SQLModel keep their identities, relationships and changes, as after closing a session (03/E-2213)."""

import json
import subprocess
import sys
from collections.abc import Iterator
from decimal import Decimal
from inspect import Signature
from pathlib import Path
from typing import Any

import pytest
from sqlalchemy import Engine, StaticPool, text
from sqlalchemy.orm import load_only, selectinload
from sqlalchemy.orm.exc import DetachedInstanceError
from sqlmodel import Session, SQLModel, create_engine, select

from littlehorse._values.compiled import converter_for
from littlehorse._values.notes.format import Kind, decode_notes, encode_notes, notes_of, with_notes
from littlehorse.exceptions import SerdeException
from littlehorse.model import VariableValue
from tests.durable.simulated.runs import simulate
from tests.durable.simulated.workers import Mode
from tests.durable.values.boundaries import arrivals, as_argument, as_result
from tests.durable.values.modules import SECONDS, main_with, module_of, serving
from tests.durable.values.tables import Club, Player, Skill
from tests.support.variants import variants

PLAYERS: Any = Club.players
SKILLS: Any = Player.skills


def filled_database() -> Engine:
    engine = create_engine("sqlite://", poolclass=StaticPool, connect_args={"check_same_thread": False})
    SQLModel.metadata.create_all(engine)
    with Session(engine) as session:
        players = [Player(name="ada", pay=Decimal("1.50"), skills=[Skill(name="run")]), Player(name="bob")]
        session.add_all([Club(id=1, name="red", players=players), Club(id=2, name="blue")])
        session.commit()
    return engine


@pytest.fixture
def engine() -> Iterator[Engine]:
    engine = filled_database()
    yield engine
    engine.dispose()


def load(engine: Engine) -> list[Club]:
    """Returns a club with its players, and one whose players are not loaded."""
    with Session(engine) as session:
        red = session.exec(select(Club).where(Club.id == 1).options(selectinload(PLAYERS).selectinload(SKILLS))).one()
        assert all(player.club is red for player in red.players)
        return [red, session.get_one(Club, 2)]


def save(engine: Engine, rows: list[Any]) -> list[str]:
    """Returns the content of the database afterwards."""
    with Session(engine) as session:
        session.add_all(rows)
        session.commit()
        tables = ("club", "player", "skill", "playerskill")
        return [repr(session.connection().execute(text(f"select * from {table}")).all()) for table in tables]


@pytest.mark.parametrize("annotation", [list[Club], Any, Signature.empty])
def test_loaded_relationships_arrive_and_others_are_not_empty(engine: Engine, annotation: Any) -> None:
    for red, blue in arrivals(annotation, load(engine)):
        assert [(player.name, player.pay) for player in red.players] == [("ada", Decimal("1.50")), ("bob", 1)]
        assert red.players[0].club is red
        assert red.players[0].skills[0].name == "run"
        with pytest.raises(DetachedInstanceError):
            len(blue.players)


def test_other_programs_see_only_the_columns(engine: Engine) -> None:
    assert json.loads(as_result(Club, load(engine)[0]).json_obj) == {"id": 1, "name": "red"}


def test_a_row_that_occurs_twice_is_one_object(engine: Engine) -> None:
    pairs = [(player, player.club) for player in load(engine)[0].players]
    for (ada, first), (bob, second) in arrivals(list[tuple[Player, Club]], pairs):
        assert first is second is ada.club
        assert first.players[1] is bob


def test_a_related_row_may_lack_columns(engine: Engine) -> None:
    name: Any = Player.name
    with Session(engine) as session:
        club = session.get_one(Club, 1, options=[selectinload(PLAYERS).options(load_only(name))])
    for arrived in arrivals(Club, club):
        assert arrived.players[0].name == "ada"
        with pytest.raises(DetachedInstanceError):
            str(arrived.players[0].pay)


CHANGES = [
    "pass",
    "red.name = 'green'",
    "blue.id = 7",
    "ada.pay += 1",
    "red.players.append(Player(name='cy'))",
    "red.players.remove(ada)",
    "red.players = [ada, Player(name='cy')]",
    "ada.club = blue; clubs.append(ada)",
    "ada.club = None; clubs[:] = [ada]",
    "ada.skills.clear()",
    "red.players[1].skills.append(ada.skills[0])",
    "clubs.append(Club(name='new', players=[Player(name='cy'), Player(name='di', skills=[Skill(name='hop')])]))",
    "new = Club(name='new'); clubs[:] = [Player(name='cy', club=new), Player(name='di', club=new)]",
]

PROGRAM = """
from tests.durable.values.tables import Club, Player, Skill
from tests.durable.values import test_rows
@task
async def load() -> list[Club]: return test_rows.load(test_rows.engines[0])
@task
async def save(rows: list[Club | Player]) -> list[str]: return test_rows.save(test_rows.engines[0], rows)
@task
async def step() -> None: pass
"""
engines: list[Engine] = []


def assert_as_in_python(body: str, engine: Engine, mode: Mode, folder: Path) -> None:
    """Compares a run with plain Python, in which no value is copied."""
    plain = filled_database()
    names = {"load": lambda: load(plain), "save": lambda rows: save(plain, rows), "step": lambda: None}
    variables: dict[str, Any] = {"Club": Club, "Player": Player, "Skill": Skill, **names}
    exec("def main():\n    " + body.replace("await ", "").replace("\n", "\n    "), variables)
    expected = variables["main"]()
    plain.dispose()
    engines[:] = [engine]
    assert simulate(module_of(PROGRAM + main_with(body), folder).main, mode=mode) == expected


@pytest.mark.parametrize("mode", variants(list(Mode), quick=[Mode.ALTERNATING]))
@pytest.mark.parametrize("change", CHANGES)
def test_changes_are_saved_as_in_python(engine: Engine, change: str, mode: Mode, tmp_path: Path) -> None:
    lines = ["clubs = await load()", "red, blue = clubs", "ada = red.players[0]", "await step()", change]
    assert_as_in_python("\n".join([*lines, "await step()", "return await save(clubs)"]), engine, mode, tmp_path)


@pytest.mark.parametrize("mode", variants(list(Mode), quick=[Mode.ALTERNATING]))
@pytest.mark.parametrize("change", [change for change in CHANGES if "club = None" not in change])
def test_saving_again_repeats_no_change(engine: Engine, change: str, mode: Mode, tmp_path: Path) -> None:
    """03/E-2215. Plain Python cannot add an orphan again, because the first commit has deleted it."""
    lines = ["clubs = await load()", "red, blue = clubs", "ada = red.players[0]", change, "await save(clubs)"]
    assert_as_in_python("\n".join([*lines, "await step()", "return await save(clubs)"]), engine, mode, tmp_path)


@pytest.mark.parametrize("mode", list(Mode))
@pytest.mark.parametrize(
    "body",
    [
        "red, _ = await load()\nfor player in red.players:\n    await step()\n    player.pay += 1",
        "red, _ = await load()\nheld = red.players\nawait step()\nheld.append(Player(name='cy'))\nawait step()",
        "red = Club(name='new')\nheld = red.players\nawait step()\nheld.append(Player(name='cy'))\nawait step()",
    ],
)
def test_the_list_of_a_relationship_is_retained(engine: Engine, body: str, mode: Mode, tmp_path: Path) -> None:
    assert_as_in_python(body + "\nreturn await save([red])", engine, mode, tmp_path)


def passed(row: Any) -> Any:
    return converter_for(type(row)).read(as_argument(type(row), row))


def test_a_column_that_gets_its_first_value_again_is_written(engine: Engine) -> None:
    club = passed(load(engine)[1])
    for name in ("busy", "blue"):
        club.name = name
        assert name in save(engine, [passed(club)])[0]


def test_only_changed_columns_are_written(engine: Engine) -> None:
    first, second = (passed(load(engine)[0].players[0]) for _ in range(2))
    first.extras["shirt"] = 9
    second.name = "eve"
    save(engine, [passed(first)])
    assert """'eve', 1.5, '{"shirt": 9}'""" in save(engine, [passed(second)])[1]


@pytest.mark.parametrize(
    "entries",
    [
        [{"related": {"players": [1]}}, {"model": "subprocess.Popen", "columns": {}, "unset": []}],
        [{"related": {"players": [1]}}, {"model": "tests.durable.values.tables.Skill", "columns": {}, "unset": []}],
        [{"related": {"players": [0]}}],
        [{"related": {"players": None}}],
        [{"related": {"model_dump": [0]}}],
        [{"identity": [1, 2]}],
        [],
    ],
)
def test_a_forged_table_is_refused(engine: Engine, entries: list[Any]) -> None:
    sent = as_argument(Club, load(engine)[1])
    note: Any = decode_notes(notes_of(sent))[0]
    forged = with_notes(VariableValue(json_obj=sent.json_obj), encode_notes(Kind.REQUIRED, note | {"rows": [entries]}))
    with pytest.raises(SerdeException, match="type notes"):
        converter_for(Club).read(forged)


def test_a_row_is_loaded_by_a_worker_that_has_not_used_its_table() -> None:
    program = """
from littlehorse.durable.state.instances import MAPPED_MODEL
from tests.durable.values.tables import Skill
row = MAPPED_MODEL.make(Skill)
MAPPED_MODEL.fill(row, [Skill, ("name",), "id", 1, "name", "run"])
assert row.name == "run"
"""
    subprocess.run([sys.executable, "-c", program], check=True, cwd=Path(__file__).parents[3])


def test_a_retained_row_gets_no_default_for_a_column_that_was_not_loaded(engine: Engine, tmp_path: Path) -> None:
    source = """
from sqlalchemy.orm import selectinload
from sqlmodel import Session
@task
async def load_names() -> Club:
    with Session(test_rows.engines[0]) as session:
        return session.get_one(Club, 1, options=[selectinload(Club.players).load_only(Player.name)])
"""
    body = "club = await load_names()\nawait step()\nawait step()\nreturn 'pay' in vars(club.players[0])"
    engines[:] = [engine]
    assert simulate(module_of(PROGRAM + source + main_with(body), tmp_path).main, mode=Mode.RELOADED) is False


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
async def test_rows_pass_a_server_as_input_event_and_result(engine: Engine, tmp_path: Path) -> None:
    source = "from littlehorse.durable import receive\n"
    body = "player = await receive('joined', Player)\nclub.players.append(player)\nawait save([club])\nreturn club"
    main = module_of(PROGRAM + source + main_with(body, "club: Club", "Club"), tmp_path).main
    engines[:] = [engine]
    async with serving(main) as client:
        run = await client.start(main, load(engine)[0])
        await run.send_event("joined", Player(name="cy", skills=[Skill(name="hop")]))
        club = await run.result(timeout=SECONDS)
    assert [player.name for player in club.players] == ["ada", "bob", "cy"]
    assert [skill.name for skill in load(engine)[0].players[2].skills] == ["hop"]


@pytest.mark.parametrize("mode", variants(list(Mode), quick=[Mode.ALTERNATING]))
@pytest.mark.parametrize("change", [change for change in CHANGES if "clubs" not in change] + ["ada.club = blue"])
def test_the_changes_of_a_task_are_retained_as_saved(engine: Engine, change: str, mode: Mode, tmp_path: Path) -> None:
    """03/E-2215"""
    source = f"""
from sqlmodel import Session
def shown(red, blue):
    return [red.name, blue.id, [(it.id, it.pay, it.club.id, len(vars(it).get("skills", ()))) for it in red.players]]
@task
async def edit(red: Club, blue: Club) -> list:
    with Session(test_rows.engines[0], expire_on_commit=False) as session, session.begin():
        session.add_all([red, blue])
        ada = red.players[0]
        {change}
    return [shown(red, blue), test_rows.save(test_rows.engines[0], [])]
"""
    body = """
    clubs = await load()
    in_task = await edit(*clubs)
    await step()
    return [in_task, [shown(*clubs), await save(clubs)]]
    """
    engines[:] = [engine]
    in_task, afterwards = simulate(module_of(PROGRAM + source + main_with(body), tmp_path).main, mode=mode)
    assert afterwards == in_task
