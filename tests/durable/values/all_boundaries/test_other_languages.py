"""What a worker in another language gets and sends: aliases, times in Structs, and the content of exceptions."""

import json
from dataclasses import dataclass
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from zoneinfo import ZoneInfo

import pytest
from pydantic import BaseModel, Field, SecretStr

from littlehorse._values.compiled import converter_for
from littlehorse.durable.compiler import compile_workflow
from littlehorse.lh_struct import lh_struct_def
from littlehorse.model import VariableValue
from littlehorse.utils import to_variable_value
from tests.durable.values.boundaries import arrivals
from tests.durable.values.modules import main_with, module_of, result_of


class Refund(BaseModel):
    dry_run: bool = Field(alias="dryRun")


@dataclass
class Batch:
    refunds: list[Refund]


class Signed(BaseModel):
    refund: Refund
    api_key: SecretStr = Field(alias="apiKey")


@lh_struct_def("shipment")
@dataclass
class Shipment:
    sent_at: datetime


@pytest.mark.parametrize(
    ("value", "data"),
    [
        (Refund(dryRun=True), {"dryRun": True}),
        (Batch([Refund(dryRun=True)]), {"refunds": [{"dryRun": True}]}),
        (Signed(refund=Refund(dryRun=True), apiKey=SecretStr("k")), {"refund": {"dryRun": True}, "apiKey": "k"}),
    ],
)
def test_an_external_task_gets_aliases(value: object, data: object) -> None:
    """03/E-3130"""
    assert json.loads(VariableValue.FromString(converter_for(type(value)).plain_writer()(value)).json_obj) == data


def test_a_time_in_a_struct_has_its_zone() -> None:
    """03/E-3130. A function without `@task` reads it as the published client does."""
    sent = Shipment(datetime(2027, 7, 1, 9, tzinfo=ZoneInfo("Europe/Berlin")))
    assert {repr(arrived) for arrived in arrivals(Shipment, sent)} == {repr(sent)}
    assert converter_for(Shipment).read_in_workflow(to_variable_value(sent)).sent_at.tzinfo is UTC
    assert converter_for(Shipment).read_plain(to_variable_value(sent)).sent_at.tzinfo is None


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
async def test_the_content_of_a_business_exception_is_data(tmp_path: Path) -> None:
    """03/E-3131"""
    source = """
from littlehorse.exceptions import LHTaskException
@task
async def decline(content: Any) -> None: raise LHTaskException("declined", "no", content)
@workflow
async def child() -> None: raise LHTaskException("declined", "no", {"left": 1})
"""
    body = """
    caught = []
    for content in [{"left": 0}, "empty", Decimal("1.10"), None]:
        try:
            await (decline(content) if content else child())
        except LHTaskException as error:
            caught.append(error.content)
    return [*caught, caught[0]["left"], caught[1].str]
    """
    expected = [{"left": 0}, "empty", Decimal("1.10"), {"left": 1}, 0, "empty"]
    assert await result_of(module_of(source + main_with(body), tmp_path).main) == expected


class Letter(BaseModel):
    content: bytes


@pytest.mark.parametrize(("encodes_files", "content"), [(True, "aGVsbG8="), (False, "hello")])
def test_only_a_new_version_sends_files_as_base64(encodes_files: bool, content: str) -> None:
    """03/E-6303."""
    written = converter_for(Letter).plain_writer(None, encodes_files)(Letter(content=b"hello"))
    assert json.loads(VariableValue.FromString(written).json_obj) == {"content": content}


def test_a_version_records_that_it_sends_files_as_base64(tmp_path: Path) -> None:
    """03/E-6303."""
    source = """
from littlehorse.durable import external_task
class Scan(BaseModel):
    content: bytes
@external_task
async def archive(scan: Scan) -> str: ...
"""
    module = module_of(source + main_with("return await archive(Scan(content=b'hello'))"), tmp_path)
    code = compile_workflow(module.main).code
    assert code is not None
    assert "encodes_files" in code.bundle.code


FILES = r"""
from collections import OrderedDict, defaultdict, deque
@dataclass
class Page:
    scan: bytes
@dataclass
class Cover(Page):
    pass
class Folder(BaseModel):
    ordered: OrderedDict[str, Page]
    queued: deque[bytes]
    grouped: defaultdict[str, list[bytes]]
    nested: OrderedDict[str, deque[frozenset[bytes]]]
    derived: Page
def folder(scan):
    return Folder(
        ordered={"a": Page(scan)},
        queued=[scan, b"test"],
        grouped={"a": [scan]},
        nested={"a": [{scan}]},
        derived=Cover(scan),
    )
"""


@pytest.mark.anyio
@pytest.mark.usefixtures("lh_server")
@pytest.mark.parametrize("scan", [b"\xff", b"test"])
async def test_the_files_in_a_result_are_encoded_once(scan: bytes, tmp_path: Path) -> None:
    """03/E-6303"""
    module = module_of(FILES + main_with("return given", "given: Folder", "Folder"), tmp_path)
    assert await result_of(module.main, module.folder(scan)) == module.folder(scan)


def test_an_external_task_gets_the_files_in_a_deque_as_base64(tmp_path: Path) -> None:
    """03/E-6303"""
    module = module_of(FILES, tmp_path)
    written = converter_for(module.Folder).plain_writer(None, True)(module.folder(b"test"))
    assert json.loads(VariableValue.FromString(written).json_obj)["queued"] == ["dGVzdA==", "dGVzdA=="]


def test_the_keys_of_a_model_are_no_files() -> None:
    """03/E-6303: the receiver decodes only values."""

    class Message(BaseModel):
        headers: dict[bytes, bytes]

    written = converter_for(Message).plain_writer(None, True)(Message(headers={b"abcd": b"test"}))
    assert json.loads(VariableValue.FromString(written).json_obj) == {"headers": {"abcd": "dGVzdA=="}}
