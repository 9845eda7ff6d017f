"""The searchable fields of a record do not depend on the file beside them."""

from collections.abc import Iterator
from decimal import Decimal

import pytest
from pydantic import BaseModel, ConfigDict, Field, RootModel

from littlehorse.client import Client
from littlehorse.durable import task, workflow
from littlehorse.testing import Server
from tests.durable.background_workers import served

PDF = b"%PDF-1.7\n\xe2\xe3\xcf\xd3"


class Scan(BaseModel):
    pages: int
    content: bytes


class Invoice(BaseModel):
    model_config = ConfigDict(serialize_by_alias=True, populate_by_name=True)

    iban: str
    amount: Decimal
    original_file: bytes = Field(alias="originalFile")
    scans: RootModel[list[Scan]]
    note: str = ""
    password: str = Field(default="", exclude=True)


@task
async def fetch_file() -> bytes:
    return PDF


@workflow(searchable=["invoice.iban", "invoice.amount"])
async def book(iban: str, copies: int, has_surrogate: bool) -> None:
    file = await fetch_file()
    invoice: Invoice = Invoice(
        iban=iban,
        amount=Decimal("9.90"),
        originalFile=file * copies,
        scans=RootModel[list[Scan]]([Scan(pages=2, content=file)]),
        note=chr(0xD800) if has_surrogate else "",
        password="hidden",
    )
    assert invoice.iban


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, book) as client:
        yield client


@pytest.mark.parametrize(("copies", "has_surrogate"), [(1, False), (1, True), (300_000, False)])
def test_a_run_is_found_by_the_fields_beside_a_file(client: Client, copies: int, has_surrogate: bool) -> None:
    """07/E-6300."""
    iban = f"XX-{copies}-{has_surrogate}"
    run = client.start(book, iban, copies, has_surrogate)
    run.result()

    [row] = client.list_runs(book, variables={"invoice.iban": iban}).rows
    assert (row.id, row.variables["invoice.amount"]) == (run.id, Decimal("9.90"))
    shown = run.variable("invoice")
    assert shown["scans"] == [{"pages": 2, "content": "JVBERi0xLjcK4uPP0w=="}]
    assert shown["originalFile"] == ("JVBERi0xLjcK4uPP0w==" if copies == 1 else "<too large to show>")
    assert "password" not in shown
