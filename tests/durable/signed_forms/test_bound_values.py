"""A run makes no call with a value that an event has changed since its signature."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from littlehorse.client import Conflict, RunFailed
from littlehorse.durable import ask, ask_signed, on, receive, task, workflow
from littlehorse.testing import World
from tests.durable.signed_forms.programs import Consent

YES = Consent(True)
REFUSAL = "iban was changed by new-iban after ann had signed it, so transfer was not called with it"


@dataclass
class Account:
    iban: str
    phone: str = ""


@task
async def transfer(iban: str) -> str:
    return iban


@task
async def look_up(iban: str) -> str:
    return f"bank of {iban}"


async def approve(iban: str) -> None:
    await ask_signed(Consent, group="a", shows="iban")


@workflow
async def approval(iban: str) -> None:
    await approve(iban)


@workflow
async def payer(iban: str) -> str:
    @on("new-iban")
    def change(value: str) -> None:
        nonlocal iban
        iban = value

    await receive("go", None)
    return await transfer(iban)


@workflow
async def loan(iban: str, place: str = "inline", use: str = "plain") -> str:
    @on("new-iban")
    def change(value: str) -> None:
        nonlocal iban
        iban = value

    if place == "inline":
        await ask_signed(Consent, group="a", shows="iban")
    else:
        await (approve(iban) if place == "helper" else approval(iban))
    await receive("go", None)
    if use == "signed again":
        await approve(iban)
    if use == "derived":
        return await transfer(iban.lower())
    return await transfer("fixed") if use == "other" else await transfer(iban)


@pytest.fixture
def world() -> Iterator[World]:
    with World() as world:
        world.allow(transfer, look_up)
        yield world


def changed_after_signature(world: World, *arguments: str, ibans: tuple[str, ...] = ("XX99",)) -> Any:
    world.answer(YES, user="ann")
    run = world.start(loan, "DE01", *arguments)
    for iban in ibans:
        run.send_event("new-iban", iban)
    run.send_event("go")
    return run


@pytest.mark.parametrize("use", ["plain", "derived"])
@pytest.mark.parametrize("place", ["inline", "helper", "child"])
def test_no_call_gets_a_value_that_an_event_has_changed(world: World, place: str, use: str) -> None:
    """06/E-8112, E-8113, E-8114."""
    run = changed_after_signature(world, place, use)
    with pytest.raises(RunFailed, match=REFUSAL):
        run.result()
    with pytest.raises(Conflict, match="signed"):
        run.rescue()


def test_other_calls_continue(world: World) -> None:
    """06/E-8112."""
    assert changed_after_signature(world, "inline", "other").result() == "fixed"
    assert changed_after_signature(world, ibans=("XX99", "DE01")).result() == "DE01"


@pytest.mark.parametrize("place", ["inline", "helper", "child"])
def test_a_new_signature_takes_the_place_of_a_void_one(world: World, place: str) -> None:
    """06/E-8115."""
    run = changed_after_signature(world, place, "signed again")
    run.answer(YES, user="bob")
    assert run.result() == "XX99"


@workflow
async def four_eyes(iban: str) -> str:
    await ask_signed(Consent, group="a", shows="iban", distinct="pair")
    iban = await receive("new-iban", str)
    await ask_signed(Consent, group="a", shows="iban", distinct="pair")
    return await transfer(iban)


def test_the_second_of_two_signatures_does_not_replace_the_first(world: World) -> None:
    """06/E-8111, E-8115."""
    run = world.start(four_eyes, "DE01")
    run.answer(YES, user="ann")
    run.send_event("new-iban", "XX99")
    run.answer(YES, user="bob")
    with pytest.raises(RunFailed, match=REFUSAL):
        run.result()


@pytest.mark.parametrize(("place", "paid"), [("inline", "XX99"), ("helper", None), ("child", None)])
def test_a_change_while_the_form_is_open(world: World, place: str, paid: str | None) -> None:
    """06/E-8110, E-8114: the form of a helper or a child shows a copy, which does not change."""
    run = world.start(loan, "DE01", place)
    run.send_event("new-iban", "XX99")
    world.answer(YES, user="ann")
    run.send_event("go")
    if paid:
        assert run.result() == paid
    else:
        with pytest.raises(RunFailed, match=REFUSAL):
            run.result()


@workflow
async def corrected_by_clerk(account: Account) -> str:
    signed = await ask_signed(Consent, group="a", shows="account.iban")
    edited = await ask(Account, group="clerks")
    account.iban, account.phone = edited.iban, edited.phone
    await transfer(signed.values["account.iban"])
    await transfer(account.phone)
    return await look_up(account.iban)


def test_the_result_has_the_signed_values_and_an_answer_counts_as_an_event(world: World) -> None:
    """06/E-8101, E-8111, E-8112."""
    run = world.start(corrected_by_clerk, Account("DE01"))
    run.answer(YES, user="ann")
    run.answer(Account("XX99", "555"))
    with pytest.raises(RunFailed, match=r"account\.iban was changed by account after ann .* so look_up was not called"):
        run.result()


@workflow
async def normalised(iban: str) -> str:
    await ask_signed(Consent, group="a", shows="iban")
    await receive("go", None)
    iban = await look_up(iban.replace(" ", ""))
    return await transfer(iban)


def test_the_workflow_may_compute_with_a_signed_value(world: World) -> None:
    """06/E-8111."""
    run = world.start(normalised, "DE 01")
    run.answer(YES, user="ann")
    run.send_event("go")
    assert run.result() == "bank of DE01"


@workflow
async def desk() -> list[str]:
    paid = []
    while iban := await receive("new-iban", str):
        await ask_signed(Consent, group="a", shows="iban")
        paid.append(await transfer(iban))
    return paid


def test_the_next_round_of_a_loop_is_no_change(world: World) -> None:
    """06/E-8121."""
    run = world.start(desk)
    for iban in ("DE01", "DE02"):
        run.send_event("new-iban", iban)
        run.answer(YES, user="ann")
    run.send_event("new-iban", "")
    assert run.result() == ["DE01", "DE02"]


@workflow
async def renewed(iban: str, is_signed: bool = False) -> str:
    if not is_signed:
        await ask_signed(Consent, group="a", shows="iban")
        await renewed.continue_as_new(await receive("new-iban", str), True)
    return await transfer(iban)


def test_a_signature_binds_the_next_generation(world: World) -> None:
    """06/E-8114."""
    same, other = world.start(renewed, "DE01"), world.start(renewed, "DE01")
    for run, iban in ((same, "DE01"), (other, "XX99")):
        run.answer(YES, user="ann")
        run.send_event("new-iban", iban)
    assert same.result() == "DE01"
    with pytest.raises(RunFailed, match=REFUSAL):
        other.result()


@workflow
async def paid_by_child(iban: str) -> str:
    await ask_signed(Consent, group="a", shows="iban")
    return await payer(iban)


def test_a_signature_binds_the_input_of_a_child(world: World) -> None:
    """06/E-8114."""
    world.answer(YES, user="ann")
    world.send_event("new-iban", "XX99")
    world.send_event("go")
    with pytest.raises(RunFailed, match=REFUSAL):
        world.run(paid_by_child, "DE01").result()


@task
async def transfer_all(accounts: list[Account]) -> str:
    return accounts[0].iban


async def pay_out(account: Account) -> str:
    return await transfer(f"IBAN {account.iban}")


@workflow
async def in_a_record(iban: str) -> str:
    await approve(iban)
    iban = await receive("new-iban", str)
    return await transfer_all([Account(iban)])


@workflow
async def in_a_helper(iban: str) -> str:
    account = Account(iban)
    await ask_signed(Consent, group="a", shows="account")
    account.iban = await receive("new-iban", str)
    return await pay_out(account)


@workflow
async def through_an_alias(iban: str) -> str:
    accounts = [Account(iban)]
    first = accounts[0]
    await ask_signed(Consent, group="a", shows="accounts")
    first.iban = await receive("new-iban", str)
    return await transfer_all(accounts)


@workflow
async def in_the_same_round(iban: str) -> str:
    for account in [iban]:
        await approve(account)
        account = await receive("new-iban", str)
        paid = await transfer(account)
    return paid


@workflow
async def after_the_last_round(iban: str) -> str:
    while not (await ask_signed(Consent, group="a", shows="iban")).answer.given:
        iban = await receive("other-iban", str)
    iban = await receive("new-iban", str)
    return await transfer(iban)


@workflow
async def through_a_task(iban: str) -> str:
    await approve(iban)
    iban = await look_up(await receive("new-iban", str))
    return await transfer(iban)


@workflow
async def caught(iban: str) -> str:
    await approve(iban)
    iban = await receive("new-iban", str)
    try:
        return await transfer(iban)
    except BaseException:
        return await look_up(iban)


@pytest.mark.parametrize(
    "definition",
    [in_a_record, in_a_helper, through_an_alias, in_the_same_round, after_the_last_round, through_a_task, caught],
)
def test_a_changed_value_reaches_no_call_by_a_detour(world: World, definition: Any) -> None:
    """06/E-8111, E-8112, E-8121."""
    run = world.start(definition, "DE01")
    run.answer(YES, user="ann")
    run.send_event("new-iban", "XX99")
    with pytest.raises(RunFailed, match="was changed by new-iban after ann had signed it"):
        run.result()
