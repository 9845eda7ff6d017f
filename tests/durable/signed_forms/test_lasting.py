"""A signature outlives its step, its child and its generation, and ends with its retention or by an override."""

import json
from collections.abc import Iterator
from typing import Any

import httpx
import pytest

from littlehorse._cli.main import main
from littlehorse.client import Client, Run
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.durable.signed_forms.forms import exported, open_form, without_calls
from tests.durable.signed_forms.purchases import DAY, SignOff, purchase, sign_off, subscription
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.web.api.conftest import ok, problem, serving


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, purchase, sign_off, subscription) as client:
        yield client


@pytest.fixture
def server(client: Client, lh_server_of_session: Server) -> Server:
    lh_server_of_session.skip(DAY)
    return lh_server_of_session


@pytest.fixture
def api(server: Server) -> Iterator[httpx.Client]:
    with serving(server.address) as api:
        yield api


def signed_purchase(client: Client, buyer: str) -> Run[int]:
    """Returns a purchase whose child has had one answer refused, and one accepted."""
    run = client.start(purchase, buyer, 900, key=buyer)
    for remark in ("refuse", "fine"):
        forms = eventually(lambda: [it for it in client.user_tasks(group="finance") if it.is_open], "it opens")
        forms[0].complete("ann", {"approved": True, "remark": remark})
    eventually(lambda: run.waits_for("delivered"), "the child has ended")
    return run


def exists(run: str) -> bool:
    return main(["runs", "get", run]) == 0


def test_a_signature_is_the_same_after_its_child_and_its_root(client: Client, server: Server) -> None:
    """06/E-6520, E-6521, E-8126. The child is kept for a day, and the root for 100 days after its end."""
    began = server.now().isoformat()
    run = signed_purchase(client, "kim")
    run.set_variable("euros", 950, override_signatures=True)
    refused, accepted = signatures = exported(run.id)
    assert (refused["is_refused"], accepted["is_refused"]) == (True, False)
    assert (accepted["replaced_prefill"], accepted["is_changed_after_signature"]) == ({"remark": "as ordered"}, True)

    server.skip(3 * DAY)
    assert not exists(accepted["run"])
    assert exported(run.id) == exported(accepted["run"]) == exported("--earliest", began)
    assert without_calls(exported(run.id)) == without_calls(signatures)
    run.delete()
    server.skip(99 * DAY)
    assert (kept := exported(run.id)) == exported("--earliest", began)
    assert without_calls(kept) == without_calls(signatures)
    assert kept[1]["later_calls_verdict"] == "inconclusive"
    assert kept[1]["later_calls_summary"].endswith("has been deleted.")
    server.skip(2 * DAY)
    assert exported("--earliest", began) == []


def test_the_last_run_of_a_tree_takes_the_signatures_along(client: Client, server: Server) -> None:
    """06/E-6521."""
    began = server.now().isoformat()
    run = signed_purchase(client, "lee")
    server.skip(400 * DAY)
    run.send_event("delivered")
    run.result(timeout=DEADLINE_SECONDS)
    server.skip(99 * DAY)
    assert len(exported("--earliest", began)) == 2
    server.skip(2 * DAY)
    assert exported("--earliest", began) == []


def test_each_generation_keeps_its_values_and_its_changes(client: Client, server: Server) -> None:
    """06/E-6520, E-5771."""
    run = client.start(subscription, 10, 3)
    for signer in ("ann", "bob", "cleo"):
        open_form(run, "finance").complete(signer, SignOff(True))
        if signer == "bob":
            eventually(lambda: run.waits_for("renew"), "it has taken the answer")  # or else it would ask again
            run.set_variable("euros", 50, override_signatures=True)
        run.send_event("renew")
        server.skip(DAY)
    found = [(it["signer"], it["values"]["euros"], it["is_changed_after_signature"]) for it in exported(run.id)]
    assert found == [("ann", 10, True), ("bob", 11, True), ("cleo", 51, False)]


def test_a_run_with_the_same_id_changes_no_earlier_signature(client: Client, server: Server) -> None:
    """06/E-5771, E-8120: nothing watches the values of a refused answer."""
    signed_purchase(client, "max").delete()
    client.run_by_id(exported("max")[0]["run"]).delete()
    server.skip(DAY)
    signed_purchase(client, "max").set_variable("euros", 1, override_signatures=True)
    assert [it["is_changed_after_signature"] for it in exported("max")] == [None, False, True, True]


def erased(capsys: pytest.CaptureFixture[str], condition: str) -> Any:
    capsys.readouterr()
    assert main(["erase", "--where", condition, "--override-signatures", "--output", "json"]) == 0
    return json.loads(capsys.readouterr().out)


def test_erasing_a_person_erases_a_signature_without_a_run(
    client: Client, server: Server, capsys: pytest.CaptureFixture[str]
) -> None:
    """06/E-6522. Only the signatures still have the customer."""
    kept, gone = signed_purchase(client, "noor"), signed_purchase(client, "omar")
    server.skip(3 * DAY)
    gone.delete()
    erased(capsys, "customer=customer of omar")
    assert "omar" not in json.dumps(exported())
    assert len(exported(kept.id)) == 2
    erased(capsys, "buyer=noor")
    assert "noor" not in json.dumps(exported())


def test_a_period_can_be_given_in_days(client: Client, server: Server, api: httpx.Client) -> None:
    """06/E-6524."""
    signatures = exported(signed_purchase(client, "pia").id)
    first, last = (it["time"][:10] for it in signatures)
    assert ok(api.get("/signatures", params={"earliest": first, "latest": last})) == {"signatures": signatures}
    download = api.get(api.base_url.join("/api/download/signatures.json"), params={"from": first, "to": last})
    assert download.json() == {"signatures": signatures}
    assert ok(api.get("/signatures", params={"earliest": str((server.now() + 2 * DAY).date())})) == {"signatures": []}
    assert "earliest" in problem(api.get("/signatures", params={"earliest": "2027-02-30"}), 400)
