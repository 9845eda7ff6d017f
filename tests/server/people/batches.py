"""Workflows that have many invoices approved, and name each invoice in one of several ways."""

import asyncio
from dataclasses import dataclass
from typing import Any

from littlehorse.durable import ask_signed, each, workflow

ACCOUNT = "DE02120300000000202051"


@dataclass
class Approval:
    approved: bool


@dataclass
class Invoice:
    number: str
    order_id: int
    euros: int


@dataclass
class Approver:
    id: int
    name: str


@workflow
async def in_child(user: str, invoice: int, euros: int, excluded: list[str], notes: str) -> None:
    await ask_signed(Approval, user=user, exclude=excluded, notes=notes)


async def in_helper(approver: Approver, number: str, euros: int, excluded: list[str], notes: str) -> None:
    await ask_signed(Approval, user=approver.name, exclude=excluded, notes=notes)


async def show(shape: str, user: str, invoice: int, excluded: list[str], level: int) -> None:
    """The amount, the role and the level differ between all forms, and the account between none."""
    account, euros, role, notes = ACCOUNT, 9000 - level, f"role {level}", f"Form {level}"  # noqa: F841 - shown
    if shape == "more":
        await ask_signed(
            Approval, user=user, exclude=excluded, notes=notes, shows=("account", "invoice", "euros", "role", "level")
        )
    elif shape == "fewer":
        await ask_signed(Approval, user=user, exclude=excluded, notes=notes, shows=("account", "invoice"))
    else:
        await in_child(user, invoice, euros, excluded, notes)


async def show_record(user: str, invoice: Invoice, excluded: list[str], notes: str) -> None:
    await ask_signed(Approval, user=user, exclude=excluded, notes=notes, shows="invoice")


async def show_matter(user: str, invoice: int, matter: str, excluded: list[str], notes: str) -> None:
    await ask_signed(Approval, user=user, exclude=excluded, notes=notes, shows=("invoice", "matter"))


@workflow
async def at_once(shapes: list[str], users: list[str], invoices: list[int], excluded: list[list[str]]) -> None:
    """Opens all forms. The notes of each begin with its position."""

    async def approve(position: int) -> None:
        shape, user, n, others = shapes[position], users[position], invoices[position], excluded[position]
        notes, euros = f"Form {position}", 9000 - position
        if shape == "helper":
            await in_helper(Approver(100 + position, user), f"R{n}", euros, others, notes)
        elif shape == "record":
            await show_record(user, Invoice(f"R{n}", 4711, euros), others, notes)
        elif shape == "notes":
            await ask_signed(Approval, user=user, exclude=others, notes=f"{notes} of {user}: invoice {n}, {euros} EUR")
        elif shape == "matter":
            await show_matter(user, 4711, f"line {n}", others, notes)
        else:
            await show(shape, user, n, others, position)

    await asyncio.gather(*map(approve, range(len(users))))


@workflow
async def in_loop(users: list[str], invoices: list[int], amounts: list[int], shape: str) -> None:
    for user, invoice, euros in zip(users, invoices, amounts, strict=True):  # noqa: B007 - they identify the form
        if shape == "amount":
            await ask_signed(Approval, user=user, shows="euros")
        else:
            await ask_signed(Approval, user=user)


@workflow
async def in_two_loops(users: list[str], invoices: list[int]) -> None:
    """The first user approves all invoices, and the second then the first invoice."""
    for invoice in invoices:  # noqa: B007 - it identifies the form
        await ask_signed(Approval, user=users[0])
    await ask_signed(Approval, user=users[1])


@workflow
async def with_tickets(users: list[str], euros: int) -> None:
    for level, user in enumerate(users):
        await ask_signed(Approval, user=user, notes=f"See JIRA-{level}", shows="euros")


@workflow
async def with_shown_tickets(users: list[str], supplier: str, amounts: list[float]) -> None:
    for ticket_id, (user, euros) in enumerate(zip(users, amounts, strict=True)):  # noqa: B007 - shown
        await ask_signed(Approval, user=user, shows=("supplier", "euros", "ticket_id"))


@workflow
async def with_matter_as_text(users: list[str]) -> None:
    for user, matter in zip(users, [7, "7"], strict=True):  # noqa: B007 - shown
        await ask_signed(Approval, user=user, shows="matter")


async def pass_on(user: str, invoice_id: int) -> None:
    await ask_signed(Approval, user=user)


@workflow(masked=["invoices"])
async def in_secret(users: list[str], invoices: list[int], shape: str) -> None:
    for position, user in enumerate(users):
        invoice = invoices[position]
        if shape == "shows":
            await ask_signed(Approval, user=user, shows="invoice")
        elif shape == "helper":
            await pass_on(user, invoice)
        else:
            await in_child(user, invoice, 900, [], "")


@workflow(masked=["invoice.euros"])
async def with_masked_amount(user: str, invoice: Invoice) -> None:
    await ask_signed(Approval, user=user, shows="invoice")


@workflow(masked=["invoice.number"])
async def with_masked_number(user: str, invoice: Invoice) -> None:
    await ask_signed(Approval, user=user, shows="invoice")


@workflow
async def partly_secret(users: list[str], invoices: list[Invoice], masks_number: bool) -> None:
    forms = zip(users, invoices, strict=True)
    if masks_number:
        await each((with_masked_number(user, invoice) for user, invoice in forms), at_once=1)
    else:
        await each((with_masked_amount(user, invoice) for user, invoice in forms), at_once=1)


async def show_item(user: str, item: dict[str, Any]) -> None:
    await ask_signed(Approval, user=user, shows="item")


@workflow
async def by_item(users: list[str], items: list[dict[str, Any]], shape: str, total: int = 900) -> None:
    """Has no name that identifies anything."""
    if shape == "each":
        await each((show_item(*it) for it in zip(users, items, strict=True)), at_once=1)
        return
    for user, item in zip(users, items, strict=True):
        what, betrag = item["what"], item["betrag"]  # noqa: F841 - shown
        if shape == "record":
            await ask_signed(Approval, user=user, shows=("item", "user"))
        elif shape == "fields":
            await ask_signed(Approval, user=user, shows=("what", "betrag"))
        elif shape == "amount":
            await ask_signed(Approval, user=user, shows="betrag")
        else:
            await ask_signed(Approval, user=user, shows=("item", "total"))


@workflow
async def by_name(users: list[str], names: list[str], user_ids: list[int]) -> None:
    for user, name in zip(users, names, strict=False):  # noqa: B007 - shown
        await ask_signed(Approval, user=user, shows="name")
    for user, user_id in zip(users, user_ids, strict=False):  # noqa: B007 - shown
        await ask_signed(Approval, user=user, shows="user_id")


@workflow
async def item_twice(users: list[str], items: list[dict[str, Any]], is_copied: bool) -> None:
    """Two levels see the first item, which changes in between."""
    item = items[0]
    for user in users:
        await ask_signed(Approval, user=user, shows="item")
        if is_copied:
            items.append(item := item | {"what": "approved"})
        else:
            item["what"] = "approved"


ALL = [in_child, at_once, in_loop, in_two_loops, in_secret, with_masked_amount, with_masked_number, partly_secret]
ALL += [with_tickets, with_shown_tickets, with_matter_as_text, by_item, by_name, item_twice]
