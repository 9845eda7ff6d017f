"""Workflows whose forms declare what they show, and whose signatures must outlive their steps."""

import asyncio
from dataclasses import dataclass
from datetime import date, timedelta
from decimal import Decimal

from pydantic import BaseModel, SecretStr

from littlehorse.durable import File, ask, ask_signed, receive, task, workflow

PDF = b"%PDF-1.4\n%\xe2\xe3\xcf\xd3\n\x00\xff"
DAY = timedelta(days=1)


class Invoice(BaseModel):
    pdf: File
    amount: Decimal
    iban: str
    due: date


@dataclass
class SignOff:
    approved: bool
    remark: str = ""

    def __post_init__(self) -> None:
        if self.remark == "refuse":
            raise ValueError("no such remark")


@dataclass
class Order:
    euros: int
    address: str


@dataclass
class Login:
    user: str
    password: SecretStr


class Connection:
    """Has no fields that a signer could read."""


@workflow(searchable=["status"])
async def uploaded() -> str:
    status = "new"
    invoice: Invoice = await ask(Invoice, group="clerks")
    await ask_signed(
        SignOff,
        group="finance",
        shows=["invoice.pdf", "invoice.amount", "invoice.iban", "invoice.due"],
        timeout=999 * DAY,
    )
    status = "signed"
    await receive("delivered", None)
    return f"{status} {invoice.pdf.name} {invoice.pdf.content == PDF}"


@workflow
async def shipped(order: Order, carrier: str, supplier: str) -> str:
    signed = await ask_signed(SignOff, group="finance", shows=["order.euros", "supplier"])
    approved = signed.answer.approved
    await receive("delivered", None)
    return f"{order.euros} to {order.address} by {carrier}" if approved else "rejected"


@workflow
async def shipped_by_child(order: Order) -> str:
    return await shipped.with_options(key="part")(order, "post", "Acme")


@workflow
async def raised(euros: int) -> int:
    await ask_signed(SignOff, group="finance", shows="euros")
    euros += 1
    return euros


@task
async def book() -> None:
    pass


@workflow
async def itemised(adds_item: bool) -> None:
    items = list(range(1500))
    await book()
    items.append(1500)
    await asyncio.gather(ask_signed(SignOff, group="finance", shows="items"), book())
    if adds_item:
        items.append(1501)


@workflow(masked=["card"])
async def hidden(card: bytes, login: Login) -> None:
    copy = card[:]  # noqa: F841  # the form shows it
    await ask_signed(SignOff, group="finance", shows=["copy", "login"])


@workflow
async def unrecordable(kind: str) -> None:
    values: dict[str, object] = {"object": Connection(), "text": "x" * (200 << 10), "file": bytes(3 << 20)}
    if kind in values:
        value = {"part": values[kind]}
    elif kind == "field":
        value = {}  # noqa: F841  # the form shows it
    await ask_signed(SignOff, group="finance", shows="value.part")


@workflow(searchable=["connection.host"])
async def undeclared() -> None:
    connection = Connection  # noqa: F841  # its variable only says "<type>"
    await ask_signed(SignOff, group="finance")


@workflow(retention=DAY)
async def sign_off(customer: str, euros: int) -> bool:
    prefill = {"remark": "as ordered"}
    return (await ask_signed(SignOff, group="finance", shows=["customer", "euros"], prefill=prefill)).answer.approved


@workflow(retention=100 * DAY)
async def purchase(buyer: str, euros: int) -> int:
    await sign_off.with_options(key="sign-off")(f"customer of {buyer}", euros)
    await receive("delivered", None)
    return euros


@workflow(retention=10 * DAY)
async def subscription(euros: int, rounds: int) -> None:
    await ask_signed(SignOff, group="finance", shows="euros")
    await receive("renew", None)
    if rounds > 1:
        await subscription.continue_as_new(euros + 1, rounds - 1)
