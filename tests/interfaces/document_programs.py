"""Workflows and tasks whose models have files, amounts and aliases."""

import hashlib
import math
from dataclasses import dataclass, field
from datetime import UTC, datetime
from decimal import Decimal
from typing import Annotated, Any, Literal

from pydantic import BaseModel, BeforeValidator, ConfigDict, RootModel, field_validator, model_validator
from pydantic.alias_generators import to_camel

from littlehorse.durable import external_task, receive, task, workflow


class Camel(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel, populate_by_name=True, serialize_by_alias=True)


class Document(Camel):
    file_name: str
    file_content: bytes
    total_amount: Decimal = Decimal(0)


class Checked(BaseModel):
    """Its validators need the file itself."""

    content: bytes
    digest: str = ""

    @field_validator("content")
    @classmethod
    def _is_short(cls, content: bytes) -> bytes:
        assert len(content) <= 16
        return content

    @model_validator(mode="after")
    def _compute_digest(self) -> "Checked":
        self.digest = hashlib.sha256(self.content).hexdigest()
        return self


class Letter(BaseModel):
    kind: Literal["letter"]
    content: str


class Scan(BaseModel):
    kind: Literal["scan"]
    content: bytes


class Folder(BaseModel):
    documents: list[Document]
    pages: dict[str, bytes | None]
    scans: RootModel[list[Scan]]
    entries: list[Letter | Scan]
    checked: Checked


class Texts(BaseModel):
    model_config = ConfigDict(val_json_bytes="utf8")

    content: bytes


class Hexadecimal(BaseModel):
    content: Annotated[bytes, BeforeValidator(lambda text: bytes.fromhex(text) if isinstance(text, str) else text)]


def folder_of(file: bytes) -> Folder:
    scan = Scan(kind="scan", content=file)
    return Folder(
        documents=[Document(fileName="a", fileContent=file), Document(fileName="b", fileContent=b"test")],
        pages={"first": file, "second": None},
        scans=RootModel[list[Scan]]([scan]),
        entries=[Letter(kind="letter", content="test"), scan],
        checked=Checked(content=file),
    )


@workflow
async def make_folder(file: bytes) -> Folder:
    return folder_of(file)


@task
async def scan_folder(file: bytes) -> Folder:
    return folder_of(file)


@workflow
async def take_folder(folder: Folder) -> str:
    return repr(folder)


@task
async def file_folder(folder: Folder) -> str:
    return repr(folder)


@workflow
async def await_folder() -> str:
    return repr(await receive("folder", Folder))


@workflow
async def own_encodings(texts: Texts, hexadecimal: Hexadecimal) -> list[bytes]:
    return [texts.content, hexadecimal.content]


@dataclass
class Measure:
    low: float
    samples: list[float]
    limit: Decimal
    by_name: dict[str, float] = field(default_factory=dict)


class Reading(BaseModel):
    value: float


@workflow
async def measure(text: str) -> Measure:
    return Measure(float(text), [1.5, float(text)], Decimal(text), {"last": float(text)})


@workflow
async def take_measures(measure: Measure, single: float, several: list[float], reading: Reading) -> str:
    return repr((measure, single, several, reading.value))


@workflow
async def await_measure() -> str:
    return repr(await receive("measure", Measure))


@dataclass
class Sensor:
    value: float | None = field(default=None, metadata={"formerly": "reading"})
    extra: Any = None


class Gauge(BaseModel):
    value: float | None
    extra: Any = None


UNTYPED: dict[str, object] = {
    "bytes": b"\xff\x00",
    "NaN": math.nan,
    "decimal": Decimal("1.10"),
    "naive time": datetime(2027, 1, 1, 9),
    "time": datetime(2027, 1, 1, 9, tzinfo=UTC),
    "tuple": (1.0, math.inf),
    "long integer": 2**70,
}


@workflow
async def make_untyped(kind: str) -> dict:
    return {"plain": UNTYPED[kind]}


@workflow
async def make_gauge(kind: str) -> Gauge:
    return Gauge(value=math.nan, extra=UNTYPED[kind])


@workflow
async def echo_untyped(data: dict, anything: Any, gauge: Gauge) -> list[Any]:
    return [data, anything, gauge]


@workflow
async def take_sensor(sensor: Sensor) -> str:
    return repr(sensor)


@external_task
async def stamp(document: Document) -> Document:
    raise NotImplementedError


@workflow
async def notarize(document: Document) -> Document:
    return await stamp(document)


@workflow
async def await_document() -> Document:
    return await receive("document", Document)


SERVED = [make_folder, scan_folder, take_folder, file_folder, await_folder, own_encodings]
SERVED += [measure, take_measures, await_measure, make_untyped, make_gauge, echo_untyped, take_sensor]
