"""`shows=` names what a form shows and what its signature covers."""

import asyncio
import base64
import hashlib
from collections.abc import Iterator
from typing import Any

import httpx
import pytest
from pydantic import SecretStr

from littlehorse.client import Client, Conflict, Run, RunFailed
from littlehorse.durable import CompileError, ask_signed, workflow
from littlehorse.testing import Server, World
from tests.durable.background_workers import served
from tests.durable.signed_forms import purchases
from tests.durable.signed_forms.forms import exported, open_form
from tests.durable.signed_forms.purchases import PDF, Login, Order, SignOff
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.web.api.conftest import serving

SHA_256 = hashlib.sha256(PDF).hexdigest()
UNRECORDABLE = {
    "object": "cannot record the Connection in value.part",
    "text": "more than 128 KiB",
    "file": "more than 2 MiB",
    "field": "this dict has no field part",
    "unassigned": "value, which has no value yet",
}


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    names = "uploaded", "shipped", "shipped_by_child", "raised", "hidden", "unrecordable", "undeclared", "itemised"
    with served(lh_server_of_session, *(getattr(purchases, name) for name in names)) as client:
        yield client


@pytest.fixture
def api(client: Client, lh_server_of_session: Server) -> Iterator[httpx.Client]:
    with serving(lh_server_of_session.address) as api:
        yield api


def download(api: httpx.Client, form: str, sha256: str) -> httpx.Response:
    run, _, task = form.partition("/")
    return api.get(api.base_url.join("/api/download/form-file"), params={"run": run, "task": task, "shown": sha256})


def signed_order(run: Run[Any]) -> Run[Any]:
    open_form(run, "finance").complete("ann", SignOff(False))
    eventually(lambda: run.waits_for("delivered"), "it reads the answer")
    return run


def test_a_form_shows_its_values_and_its_file(client: Client, api: httpx.Client) -> None:
    """06/E-6500, E-6501, E-6502, E-5741. The searchable status advances, which is no change."""
    run = client.start(purchases.uploaded)
    pdf = {"name": "Rechnung März.pdf", "content": base64.b64encode(PDF).decode()}
    open_form(run, "clerks").complete("rita", {"pdf": pdf, "amount": "900.00", "iban": "DE01", "due": "2027-03-31"})
    form = open_form(run, "finance")
    file = download(api, form.id, SHA_256)
    assert file.content == PDF
    assert file.headers["Content-Disposition"].endswith("filename*=UTF-8''Rechnung%20M%C3%A4rz.pdf")
    assert download(api, form.id, "0" * 64).status_code == 404

    form.complete("ann", SignOff(True))
    run.send_event("delivered")
    assert run.result(timeout=DEADLINE_SECONDS) == "signed Rechnung März.pdf True"
    [signature] = exported(run.id)
    assert signature["values"] == {
        "invoice.pdf": {"name": "Rechnung März.pdf", "content": {"size": len(PDF), "sha256": SHA_256}},
        "invoice.amount": "900.00",
        "invoice.iban": "DE01",
        "invoice.due": "2027-03-31",
    }
    assert (signature["changes"], signature["is_changed_after_signature"]) == ([], False)


def test_a_shown_value_that_the_workflow_changes_is_listed(client: Client) -> None:
    """06/E-8120."""
    run = client.start(purchases.raised, 900)
    open_form(run, "finance").complete("ann", SignOff(True))
    run.result(timeout=DEADLINE_SECONDS)
    [change] = exported(run.id)[0]["changes"]
    assert (change["kind"], change["before"], change["value"]) == ("statement", 900, 901)


@pytest.mark.parametrize("adds_item", [False, True])
def test_a_large_value_is_compared_although_a_task_was_open(client: Client, adds_item: bool) -> None:
    """06/E-6501. Without `shows=`, the server would have only a description of the list when the form opens."""
    run = client.start(purchases.itemised, adds_item)
    open_form(run, "finance").complete("ann", SignOff(True))
    run.result(timeout=DEADLINE_SECONDS)
    [signature] = exported(run.id)
    assert (signature["values"], signature["is_changed_after_signature"]) == ({"items": list(range(1501))}, adds_item)


def test_only_a_correction_of_covered_values_needs_an_override(client: Client) -> None:
    """06/E-6510. `approved` was assigned after the form had opened, so it may derive from the answer."""
    run = signed_order(client.start(purchases.shipped, Order(900, "Old Street"), "post", "Acme"))
    for name, value in (("order", Order(90_000, "Old Street")), ("supplier", "Bolt"), ("approved", True)):
        with pytest.raises(Conflict, match="A signed form covers"):
            run.set_variable(name, value)
    run.set_variable("order", Order(900, "New Street"))
    run.set_variable("carrier", "ship")
    [signature] = exported(run.id)
    assert [(change["kind"], change["name"]) for change in signature["changes"]] == [
        ("uncovered_correction", "order"),
        ("uncovered_correction", "carrier"),
    ]
    assert signature["is_changed_after_signature"] is False


def test_the_values_of_a_parent_stay_covered(client: Client) -> None:
    """06/E-6510."""
    parent = client.start(purchases.shipped_by_child, Order(900, "Old Street"))
    [form] = eventually(lambda: [it for it in client.user_tasks(group="finance") if parent.id in it.id], "it opens")
    signed_order(client.run_by_id(form.id.partition("/")[0])).set_variable("carrier", "ship")
    with pytest.raises(Conflict, match="A signed form covers"):
        parent.set_variable("order", Order(900, "New Street"))


def test_masks_apply_to_values_and_files(client: Client, api: httpx.Client) -> None:
    """06/E-6501, E-6502, E-8105: only a signer gets the masked file, and only while the form is open."""
    run = client.start(purchases.hidden, PDF, Login("ann", SecretStr("hunter2")))
    form = open_form(run, "finance")
    assert download(api, form.id, SHA_256).content == PDF
    form.complete("ann", SignOff(True))
    assert download(api, form.id, SHA_256).status_code == 404
    values = exported(run.id)[0]["values"]
    assert values["copy"] == "*****"
    assert "hunter2" not in str(values)


@pytest.mark.parametrize("kind", UNRECORDABLE)
def test_a_form_whose_values_cannot_be_recorded_does_not_open(client: Client, kind: str) -> None:
    """06/E-6500."""
    run = client.start(purchases.unrecordable, kind)
    with pytest.raises(RunFailed, match=UNRECORDABLE[kind]):
        run.result(timeout=DEADLINE_SECONDS)
    assert list(run.user_tasks()) == []


def test_a_form_whose_searchable_fields_cannot_be_recorded_does_not_open(client: Client) -> None:
    """06/E-6504."""
    run = client.start(purchases.undeclared)
    with pytest.raises(RunFailed, match="cannot record the searchable fields of connection"):
        run.result(timeout=DEADLINE_SECONDS)
    assert [form for form in run.user_tasks() if form.is_open] == []


@pytest.mark.parametrize("kind", UNRECORDABLE)
def test_a_world_refuses_the_same_values(kind: str) -> None:
    """06/E-6500."""
    with World() as world, pytest.raises(Exception, match=UNRECORDABLE[kind]):
        world.start(purchases.unrecordable, kind).result()


@workflow
async def misspelt(order: Order) -> None:
    await ask_signed(SignOff, group="a", shows=["order.euro"])


@workflow
async def unknown(order: Order) -> None:
    await ask_signed(SignOff, group="a", shows=["amount"])


async def ask_for_order() -> None:
    await ask_signed(SignOff, group="a", shows=["order.euros"])


@workflow
async def invisible(order: Order) -> None:
    await ask_for_order()


@workflow
async def computed(name: str) -> None:
    await ask_signed(SignOff, group="a", shows=[name])


@pytest.mark.parametrize(
    ("definition", "reason"),
    [
        (misspelt, "Order has no field euro; it has euros, address"),
        (unknown, "amount, which is no parameter and no variable"),
        (invisible, "order, which is no parameter and no variable at this line"),
        (computed, "constant names"),
    ],
)
def test_a_wrong_name_is_refused_before_any_run(definition: Any, reason: str) -> None:
    """06/E-6500."""
    with pytest.raises(CompileError, match=reason):
        definition.compile()


async def release(tranche: int, is_gathered: bool) -> int:
    form = ask_signed(SignOff, group="a", shows=["tranche"])
    signed = (await asyncio.gather(form))[0] if is_gathered else await form
    return int(signed.values["tranche"])


@workflow
async def in_tranches(tranches: list[int], is_gathered: bool) -> list[int]:
    releases = []
    async with asyncio.TaskGroup() as group:
        for tranche in tranches:
            releases.append(group.create_task(release(tranche, is_gathered)))  # the name must stay
    return [it.result() for it in releases]


@pytest.mark.parametrize("is_gathered", [False, True])
def test_a_helper_never_shows_another_value_than_it_names(is_gathered: bool) -> None:
    """06/E-8100, E-8101: the workflow function has a variable of the same name, with the last tranche."""
    with World() as world:
        world.answer(SignOff(True), user="ann")
        world.answer(SignOff(True), user="bob")
        assert world.run(in_tranches, [900_000, 100], is_gathered).result() == [900_000, 100]
