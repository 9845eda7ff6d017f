"""An absence never gives one person the signatures of two."""

from __future__ import annotations

import random
from collections.abc import Iterator
from contextlib import ExitStack
from typing import Any, NamedTuple

import grpc
import pytest

from littlehorse._connection.admin.people_pb2 import Absence
from tests.server.people import batches
from tests.server.people.bank import Bank, Site
from tests.server.people.loans import in_turn, up_the_ladder
from tests.server.security.callers import ADMIN
from tests.server.security.sign_in.office import refusal
from tests.support.driver import DEADLINE_SECONDS, eventually


@pytest.fixture
def accounting(site: Site) -> Iterator[Bank]:
    """A new tenant with the workflows of batches."""
    with ExitStack() as stack:
        yield Bank(site, stack, batches.ALL)


class Form(NamedTuple):
    user: str
    invoice: int
    excluded: list[str]


def open_at_once(bank: Bank, forms: list[Form], shapes: tuple[str, ...] = ("fewer",)) -> list[str]:
    """Opens the forms in one tree, with each of the shapes in turn, and returns their ids."""
    of_forms = [shapes[position % len(shapes)] for position in range(len(forms))]
    run = bank.client.start(batches.at_once, of_forms, *map(list, zip(*forms, strict=True)))

    def found() -> list[str]:
        tasks = [it for it in bank.client.user_tasks() if it.is_open and it.id.startswith(run.id)]
        tasks.sort(key=lambda it: int(str(it.notes).split()[1]))
        return [it.id for it in tasks] if len(tasks) == len(forms) else []

    return eventually(found, "they open")


def next_form(bank: Bank, signed: list[str]) -> str:
    [form] = eventually(
        lambda: [it.id for it in bank.client.user_tasks() if it.is_open and it.id not in signed], "it opens"
    )
    return form


def try_to_sign(bank: Bank, signer: str, id: str) -> bool:
    """Returns whether the machine accepts a signature, and checks that the inbox agrees."""
    is_offered = id in bank.inbox(signer)
    try:
        bank.change(signer, id)
    except grpc.RpcError:
        assert not is_offered
        return False
    assert is_offered
    return True


def signs_the_last(bank: Bank, deputy: str, signers: list[str], workflow: Any, *inputs: Any) -> bool:
    """Lets people sign the forms of a new run in turn, and returns whether the deputy can sign one more."""
    seen = [it.id for it in bank.client.user_tasks()]
    bank.client.start(workflow, *inputs)
    for signer in signers:
        seen.append(next_form(bank, seen))
        bank.change(signer, seen[-1])
    return try_to_sign(bank, deputy, next_form(bank, seen))


@pytest.mark.parametrize("order", [(0, 1), (1, 0), (0, 2)])
@pytest.mark.parametrize("shape", ["child", "fewer"])
def test_forms_that_only_name_different_users(accounting: Bank, order: tuple[int, int], shape: str) -> None:
    """06/E-9123, E-9130."""
    bank = accounting
    ann, bob, cem = bank.sign_in("ann"), bank.sign_in("bob"), bank.sign_in("cem")
    bank.leave(ann, bob)
    bank.leave(cem, bob)
    ids = open_at_once(bank, [Form(user, 70, []) for user in (ann, bob, cem)], (shape,))
    assert bank.inbox(bob) == sorted(ids)
    first, second = (ids[it] for it in order)
    bank.change(bob, first)
    reason = f"{bob} has already signed {'in person' if order[0] else f'for {ann}'}, possibly on the same matter, so "
    reason += "this form needs another person. An operator can assign it. To tell matters apart, the workflow puts "
    reason += "the id of each in a variable named matter, and adds that to shows=."
    assert refusal(bank.change, bob, second) == f"PERMISSION_DENIED: {reason}"
    assert (bank.inbox(bob), bank.get(bob, second).refusal) == ([], reason)
    assert second in bank.reports()


@pytest.mark.parametrize("is_deputy_first", [False, True])
def test_an_exclusion_holds_in_either_order_and_for_open_forms(accounting: Bank, is_deputy_first: bool) -> None:
    """06/E-9123."""
    bank = accounting
    ann, bob = bank.sign_in("ann"), bank.sign_in("bob")
    bank.leave(ann, bob)
    for_ann, own = open_at_once(bank, [Form(ann, 10, []), Form(bob, 20, [ann])])
    first, second = (for_ann, own) if is_deputy_first else (own, for_ann)
    bank.change(bob, first)
    reason = "is excluded from this form" if is_deputy_first else f"has signed a form that excludes {ann}"
    assert reason in refusal(bank.change, bob, second)
    assert bank.inbox(bob) == []


def test_one_shared_value_makes_one_matter(bank: Bank) -> None:
    """06/E-9123: the level and the approver differ, but the invoice does not."""
    ann, bob = bank.sign_in("ann"), bank.sign_in("bob")
    bank.leave(ann, bob)
    bank.change(bob, first := bank.start(up_the_ladder, [ann, bob], 4711))
    [second] = bank.open_forms(first)
    assert f"has already signed for {ann}" in refusal(bank.change, bob, second)
    assert bank.inbox(bob) == []


def test_a_batch_and_a_return_stop_nothing(bank: Bank) -> None:
    """06/E-9123: other invoices are other matters, and Ann's own signature replaces the deputy's."""
    ann, bob = bank.sign_in("ann"), bank.sign_in("bob")
    bank.leave(ann, bob)
    run = bank.client.start(in_turn, [ann, bob, ann, ann, ann, bob], [10, 20, 30, 30, 10, 10])
    for signer in (bob, bob, bob, bob, ann, bob):
        [form] = eventually(lambda: bank.inbox(bob), "it opens")
        bank.change(signer, form)
    run.result(timeout=DEADLINE_SECONDS)


def test_a_loop_without_shows(accounting: Bank) -> None:
    """06/E-9125: its variable tells invoices apart, but neither an amount nor the variable of an earlier loop does."""
    ann, bob = accounting.sign_in("ann"), accounting.sign_in("bob")
    accounting.leave(ann, bob)
    assert signs_the_last(accounting, bob, [bob], batches.in_loop, [bob, ann], [1, 2], [900, 900], "")
    for shape in ("", "amount"):
        assert not signs_the_last(accounting, bob, [bob], batches.in_loop, [bob, ann], [1, 1], [900, 800], shape)
    assert not signs_the_last(accounting, bob, [bob, ann], batches.in_two_loops, [ann, bob], [1, 2])


ITEMS = [
    {"what": "Laptop", "betrag": 900, "supplier": "Acme"},
    {"what": "Desk", "betrag": 800, "supplier": "Acme"},
]


def test_the_items_of_a_list_are_different_matters(accounting: Bank) -> None:
    """06/E-9125."""
    ann, bob = accounting.sign_in("ann"), accounting.sign_in("bob")
    accounting.leave(ann, bob)
    for shape in ("record", "fields", "each"):
        assert signs_the_last(accounting, bob, [bob], batches.by_item, [bob, ann], ITEMS, shape), shape
    assert signs_the_last(accounting, bob, [bob], batches.by_name, [bob, ann], ["Cem", "Dan"], [])
    assert signs_the_last(accounting, bob, [bob], batches.by_name, [bob, ann], [], [4711, 4712])


def test_the_levels_in_a_list_are_one_matter(accounting: Bank) -> None:
    """06/E-9125: they show something in common, or differ only in their amounts and roles."""
    ann, bob = accounting.sign_in("ann"), accounting.sign_in("bob")
    accounting.leave(ann, bob)
    for shape in ("with total", "amount"):
        assert not signs_the_last(accounting, bob, [bob], batches.by_item, [bob, ann], ITEMS, shape), shape
    levels = [
        {"what": "Laptop", "betrag": 900, "role": "manager"},
        {"what": "Laptop", "betrag": 800, "role": "director"},
    ]
    assert not signs_the_last(accounting, bob, [bob], batches.by_item, [bob, ann], levels, "record")
    of_one_order = [it | {"order_id": 7} for it in ITEMS]
    assert not signs_the_last(accounting, bob, [bob], batches.by_item, [bob, ann], of_one_order, "record")
    for is_copied in (False, True):
        assert not signs_the_last(accounting, bob, [bob], batches.item_twice, [bob, ann], ITEMS, is_copied)


def test_forms_that_show_the_same_are_one_matter(accounting: Bank) -> None:
    """06/E-9125: neither a ticket for each level nor the type of `matter` separates them."""
    ann, bob = accounting.sign_in("ann"), accounting.sign_in("bob")
    accounting.leave(ann, bob)
    assert not signs_the_last(accounting, bob, [bob], batches.with_tickets, [bob, ann], 900)
    assert not signs_the_last(accounting, bob, [bob], batches.with_shown_tickets, [bob, ann], "Acme", [9.5, 9.5])
    assert signs_the_last(accounting, bob, [bob], batches.with_shown_tickets, [bob, ann], "Acme", [9.5, 8.5])
    assert not signs_the_last(accounting, bob, [bob], batches.with_matter_as_text, [bob, ann])


def test_a_masked_value_tells_nothing_apart(accounting: Bank) -> None:
    """06/E-9125: otherwise its digest would reveal it."""
    ann, bob = accounting.sign_in("ann"), accounting.sign_in("bob")
    accounting.leave(ann, bob)
    for shape in ("shows", "helper", "child"):
        assert not signs_the_last(accounting, bob, [bob], batches.in_secret, [bob, ann], [4711, 4712], shape), shape
    invoices = [batches.Invoice("R1", 1, 900), batches.Invoice("R2", 2, 900)]
    assert not signs_the_last(accounting, bob, [bob], batches.partly_secret, [bob, ann], invoices, True)
    assert signs_the_last(accounting, bob, [bob], batches.partly_secret, [bob, ann], invoices, False)


def test_a_signature_that_may_concern_another_matter_confirms_nothing(accounting: Bank) -> None:
    """06/E-9123: Ann signs the second invoice in person, so Bob's signature as deputy still stands on the first."""
    ann, bob = accounting.sign_in("ann"), accounting.sign_in("bob")
    accounting.leave(ann, bob)
    assert not signs_the_last(accounting, bob, [bob, ann], batches.in_secret, [ann, ann, bob], [10, 20, 10], "shows")


def is_allowed(signer: str, form: Form, given: list[tuple[str, Form]]) -> bool:
    """Says whether the signatures would have needed two people if nobody had been absent."""
    if {signer, form.user} & set(form.excluded):
        return False
    for position, (earlier_signer, earlier) in enumerate(given):
        if earlier_signer != signer or earlier.user == form.user:
            continue
        is_confirmed = any(
            it == other.user == earlier.user != signer
            for it, other in given[position:]
            if other.invoice == earlier.invoice
        )
        if earlier.invoice == form.invoice and not is_confirmed:
            return False
        if signer != earlier.user in form.excluded or signer != form.user in earlier.excluded:
            return False
    return True


SHAPES = [("child",), ("helper",), ("notes",), ("record",), ("matter",), ("more", "fewer", "child", "more")]


@pytest.mark.parametrize("shapes", SHAPES, ids="-".join)
@pytest.mark.parametrize("seed", [0, *(pytest.param(it, marks=pytest.mark.slow) for it in range(1, 4))])
def test_generated_absences_agree_with_a_ledger(accounting: Bank, shapes: tuple[str, ...], seed: int) -> None:
    """06/E-9123, E-9125: the machine and the inbox both decide as the ledger does."""
    bank = accounting
    chance = random.Random(seed)
    people = [bank.sign_in(word) for word in ("ann", "bob", "cem", "dan")]
    forms = [
        Form(user, invoice, [it for it in people if it != user and chance.random() < 0.15])
        for user in people
        for invoice in (1, 2, 30)
    ]
    waiting = list(zip(open_at_once(bank, forms, shapes), forms, strict=True))
    chance.shuffle(waiting)
    given: list[tuple[str, Form]] = []
    for id, form in waiting:
        signer = chance.choice([form.user, *people[:2]])
        if signer != form.user:
            bank.leave(form.user, signer)
        is_accepted = try_to_sign(bank, signer, id)
        assert is_accepted == is_allowed(signer, form, given), (signer, form, given)
        given += [(signer, form)] * is_accepted
        bank.put(ADMIN, name=form.user, absence=Absence())
    assert 0 < len(given) < len(forms)
