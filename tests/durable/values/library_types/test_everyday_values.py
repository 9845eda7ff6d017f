"""Values that ordinary tasks return pass a real server, and a run can hold them (03/E-2201, E-2213, E-2216)."""

import asyncio
import io
from datetime import date
from pathlib import Path
from typing import Any

import httpx
import pytest
from sqlalchemy import select

from littlehorse._values.compiled import converter_for
from littlehorse._values.notes.annotations import declared_type
from littlehorse._values.notes.format import Kind, encode_notes, with_notes
from littlehorse.exceptions import SerdeException
from littlehorse.model import VariableValue
from tests.durable.simulated.runs import simulate
from tests.durable.simulated.workers import Mode
from tests.durable.values.boundaries import as_result
from tests.durable.values.library_types.everyday_values import Author, Book, Declined, Table, status_error
from tests.durable.values.library_types.saving_programs import session_at
from tests.durable.values.modules import main_with, module_of, result_of
from tests.support.variants import variants

HEADER = """
import argparse, io, os, sqlite3, subprocess, time
import httpx, pandas, sqlalchemy
from google.protobuf.timestamp_pb2 import Timestamp
from google.rpc.status_pb2 import Status
from tests.durable.values.library_types.everyday_values import *
from tests.durable.values.library_types.saving_programs import commit
from tests.durable.values.tables import Skill
"""

VALUES = [
    ("Author", "Author(born=date.max, books=[Book('one')])", "value.born, value.books[0].title"),
    ("Book", "Book('one')", "value.title, value.id"),
    ("list[sqlalchemy.Row]", "selected().all()", "value, value[0].name, value[0].count, value[0]._asdict()"),
    ("sqlalchemy.Row | None", "selected().first()", "value.name"),
    ("list[sqlalchemy.RowMapping]", "selected().mappings().all()", "value[0]['name']"),
    ("sqlite3.Row", "sqlite_row()", "value[0], dict(value)"),
    ("Status", "Status(code=3, message='no')", "value.code, value.message"),
    ("Timestamp", "Timestamp(seconds=4)", "value.seconds"),
    ("io.BytesIO", "io.BytesIO(b'\\xff')", "value.read()"),
    ("io.StringIO", "io.StringIO('a,b')", "value.read()"),
    ("memoryview", "memoryview(b'a')", "bytes(value)"),
    ("time.struct_time", "time.gmtime(0)", "value, value.tm_zone"),
    ("os.stat_result", "os.stat(os.__file__)", "value.st_size, value.st_mtime"),
    ("subprocess.CompletedProcess[bytes]", "subprocess.CompletedProcess(['ls'], 0, b'a')", "value"),
    ("argparse.Namespace", "argparse.Namespace(day=date.max)", "value"),
    ("pandas.Index", "pandas.DataFrame({'a': [1]}).columns", "value"),
    ("dict", "pandas.DataFrame({'a': [1], 'b': ['x']}).dtypes.to_dict()", "value"),
    ("BaseModel", "Skill(name='run')", "value.name"),
    ("dict[str, any]", "{'day': date.max}", "value"),
    ("Exception", "KeyError('tea')", "value, str(value)"),
    ("OSError", "FileNotFoundError(2, 'missing', 'a.txt')", "str(value), value.errno, value.filename"),
    ("Outcome", "Outcome(Declined(date.max))", "str(value.error), value.error.day, type(value.error).__name__"),
    ("list[Outcome | Exception]", "[Outcome(), ExceptionGroup('all', [ValueError(1)])]", "value"),
    ("httpx.HTTPError", "status_error()", "str(value), value.response.status_code"),
]


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize("is_annotated", variants([True, False], quick=[True]))
@pytest.mark.parametrize(("annotation", "value", "reading"), VALUES, ids=[case[0] for case in VALUES])
async def test_a_value_arrives(annotation: str, value: str, reading: str, is_annotated: bool, tmp_path: Path) -> None:
    result, parameter = (f"-> {annotation}", f": {annotation}") if is_annotated else ("", "")
    tasks = f"@task\ndef make(){result}: return {value}\n@task\ndef read(value{parameter}): return repr([{reading}])\n"
    body = f"value = await make()\nreturn [await read(value), repr([{reading}])]"
    module = module_of(HEADER + tasks + main_with(body), tmp_path)
    expected = [module.read.function(module.make.function())] * 2
    assert await result_of(module.main) == expected
    assert await asyncio.to_thread(simulate, module.main, mode=Mode.RELOADED) == expected


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
async def test_a_workflow_passes_on_the_exceptions_of_its_tasks(tmp_path: Path) -> None:
    tasks = """
@task
async def fail(kind: str) -> None:
    Skill.model_validate({} if kind == "invalid" else {"name": kind})
    raise Declined(date.max) if kind == "own" else status_error()
@task
async def report(errors: list) -> list:
    return [isinstance(errors[0], Declined), errors[0].day, str(errors[1]), "Field required" in str(errors[2])]
"""
    body = "return await report(await asyncio.gather(*map(fail, ['own', 'http', 'invalid']), return_exceptions=True))"
    main = module_of(HEADER + tasks + main_with(body), tmp_path).main
    assert await result_of(main) == [True, date.max, "refused", True]


def test_the_secrets_of_a_passed_exception_stay_behind() -> None:
    assert b"SECRET" not in as_result(Any, [Declined(date.max), status_error()]).SerializeToString()


def test_a_forged_exception_names_no_other_class() -> None:
    notes = encode_notes(Kind.REQUIRED, {"type": "exception", "with": [[["object"], {}]]})
    forged = with_notes(VariableValue(json_obj='{"type": "argparse.Namespace", "message": ""}'), notes)
    with pytest.raises(SerdeException, match="type notes"):
        converter_for(Exception).read(forged)


@pytest.mark.parametrize("member", [Exception, io.BytesIO, httpx.Response, Author])
def test_a_union_keeps_the_type_that_earlier_releases_have_stored(member: type) -> None:
    assert declared_type(int | member) == declared_type(int)


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
async def test_a_row_of_sqlalchemy_is_inserted_once(tmp_path: Path) -> None:
    """03/E-2215"""
    url = f"sqlite:///{tmp_path}/books.db"
    tasks = "@task\ndef save(url: str, author: Author) -> None: commit(url, author)\n"
    body = """
    author = Author(born=date.max, books=[Book("one")])
    await save(url, author)
    author.books.append(Book("two"))
    await save(url, author)
    return author.id
    """
    with session_at(url) as session:
        Table.metadata.create_all(session.get_bind())
        assert await result_of(module_of(HEADER + tasks + main_with(body, "url: str"), tmp_path).main, url) == 1
        assert [(book.author_id, book.title) for book in session.scalars(select(Book))] == [(1, "one"), (1, "two")]
