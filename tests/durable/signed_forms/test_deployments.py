"""Code that a deployment brings into a signed tree is never refused, but is listed with the signatures."""

import csv
import io
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import Any

import pytest

from littlehorse._cli.main import main
from littlehorse.client import Client, Run
from littlehorse.durable import deploy
from littlehorse.model import RunWfRequest
from littlehorse.testing import Server
from littlehorse.workflow import Workflow
from tests.durable.background_workers import served
from tests.durable.signed_forms.forms import exported, open_form, without_calls
from tests.durable.versions.releases import Shop
from tests.server.security.callers import Callers
from tests.support.driver import DEADLINE_SECONDS, eventually
from tests.web.api.conftest import ok, serving
from tests.web.dashboard.chromium import chromium

PROGRAM = """
from dataclasses import dataclass
from datetime import timedelta
from littlehorse.durable import ask_signed, receive, task, workflow

@dataclass
class SignOff:
    approved: bool

@task
async def note_N() -> None:
    pass

@workflow(retention=timedelta(days=1))
async def pay_N(euros: int) -> int:
    return euros * 1

@workflow
async def agency_N(euros: int) -> int:
    await receive("released", None)
    return await pay_N(euros)

@workflow
async def deal_N(euros: int) -> int:
    paid = 0
    while True:
        action = await receive("next", str)
        if action == "sign":
            await ask_signed(SignOff, group="finance", shows=["euros"])
        elif action == "child":
            paid = await pay_N(euros)
        elif action == "grandchild":
            paid = await agency_N(euros)
        elif action == "independent":
            await pay_N.start(euros)
        elif action == "renew":
            await deal_N.continue_as_new(euros)
        else:
            await note_N()
            if action == "end with a child":
                paid = await pay_N(euros)
            return paid + 0
"""
DEARER_CHILD = {"euros * 1": "euros * 100"}
DEARER_DEAL = {"paid + 0": "paid + 5"}


@dataclass
class Deal:
    """A run of 900 euros that does what its events say."""

    server: Server
    client: Client
    shop: Shop
    run: Run[Any]

    @property
    def payer(self) -> str:
        return f"pay-{self.shop.number}"

    def await_pause(self) -> None:
        self.server.skip(timedelta(seconds=1))
        eventually(lambda: self.run.waits_for("next"), "the run waits for its event")

    def do(self, *actions: str) -> None:
        for action in actions:
            self.run.send_event("next", action)
            self.await_pause()

    def sign(self) -> None:
        self.run.send_event("next", "sign")
        open_form(self.run, "finance").complete("ann", {"approved": True})
        self.await_pause()

    def release(self, edits: dict[str, str]) -> None:
        deploy(*self.shop.load(edits, PROGRAM))
        self.server.skip(timedelta(seconds=1))

    def end(self, action: str = "end") -> object:
        self.run.send_event("next", action)
        return self.run.result(timeout=DEADLINE_SECONDS)

    def later_changes(self) -> list[list[tuple[object, ...]]]:
        """Returns the workflow and the versions of each change, for each signature that it has followed."""
        found = []
        for signature in exported(self.run.id):
            later = [change for change in signature["changes"] if change["is_after_signature"]]
            assert signature["is_changed_after_signature"] == bool(later)
            assert all((change["kind"], change["by"]) == ("deployment", None) for change in later)
            found.append([(change["name"], change["before"], change["value"]) for change in later])
        return found


@pytest.fixture
def deal(lh_server_of_session: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Deal]:
    shop = Shop(tmp_path, monkeypatch)
    with served(lh_server_of_session, *shop.load(text=PROGRAM)) as client:
        yield Deal(lh_server_of_session, client, shop, client.start(f"deal-{shop.number}", inputs={"euros": 900}))


def test_a_newer_child_is_listed_everywhere_also_after_its_retention(
    deal: Deal, capsys: pytest.CaptureFixture[str]
) -> None:
    """06/E-6514, E-6515."""
    deal.sign()
    deal.release(DEARER_CHILD)
    assert deal.later_changes() == [[]]
    assert deal.end("end with a child") == 90_000
    assert deal.later_changes() == [[(deal.payer, None, "0.1")]]

    [signature] = exported(deal.run.id)
    child = signature["changes"][0]["run"]
    assert main(["runs", "get", child]) == 0
    deal.server.skip(timedelta(days=2))
    assert main(["runs", "get", child]) != 0
    assert main(["runs", "describe", deal.run.id]) == 0
    described = " ".join(capsys.readouterr().out.split())
    assert "Newly deployed code has run after a signature:" in described
    assert f"version 0.1 of {deal.payer} was deployed, and {child} later started on it" in described

    deal.run.delete()
    with serving(deal.server.address) as api:
        assert without_calls(ok(api.get(f"/runs/{deal.run.id}/signatures"))["signatures"]) == without_calls([signature])
        [row] = csv.DictReader(io.StringIO(api.get("/signatures.csv").text))
        [shown] = api.get(api.base_url.join("/api/view/signature-export"), params={"id": deal.run.id}).json()["rows"]
    unchecked = "the code of tasks and agents, values that the form did not show, and calls before the form opened"
    assert (row["is_changed_after_signature"], row["unchecked"]) == ("yes", unchecked)
    assert '"deployment"' in row["changes"]
    assert (shown["isChanged"], shown["deployedAfter"]) == (True, [deal.payer])


@pytest.mark.slow
def test_the_auditor_and_the_next_signer_see_the_deployment(deal: Deal) -> None:
    """06/E-6514, E-6515."""
    deal.sign()
    deal.release(DEARER_CHILD)
    deal.do("child")
    deal.run.send_event("next", "sign")
    task = open_form(deal.run, "finance").id.partition("/")[2]
    with serving(deal.server.address) as api, chromium() as browser:
        page, url = browser.new_page(), api.base_url.join("/")
        page.goto(f"{url}#/signatures?from=2000-01-01")
        page.get_by_text(f"Newly deployed code of {deal.payer} has run after this signature.").wait_for()
        page.get_by_text("It does not check the code of tasks and agents.").wait_for()
        page.goto(f"{url}#/run?id={deal.run.id}")
        page.get_by_text(f"version 0.1 of {deal.payer} was deployed").wait_for()
        page.goto(f"{url}#/inbox?run={deal.run.id}&task={task}")
        page.get_by_label("Your name").fill("bob")
        page.get_by_role("button", name="Show my tasks").click()
        page.get_by_text("A deployment changed the version of").wait_for()


def test_a_version_concerns_only_the_signatures_before_its_deployment(deal: Deal) -> None:
    """06/E-6514."""
    deal.release({"euros * 1": "euros * 2"})
    deal.do("child")
    deal.sign()
    deal.do("child", "renew")
    assert exported(deal.run.id)[0]["changes"] == []
    deal.release(DEARER_CHILD)
    deal.sign()
    deal.do("child")
    assert deal.later_changes() == [[(deal.payer, None, "0.2")], []]


def test_a_version_is_listed_once_for_all_children_and_generations(deal: Deal) -> None:
    """06/E-6514."""
    deal.sign()
    deal.release(DEARER_CHILD)
    deal.do("child", "child", "renew", "child", "renew", "child")
    assert deal.later_changes() == [[(deal.payer, None, "0.1")]]


def test_a_generation_on_another_version_is_listed(deal: Deal) -> None:
    """06/E-6514. The version is older than the signature, but the signed generation did not have it."""
    deal.release(DEARER_DEAL)
    deal.sign()
    deal.do("renew", "renew")
    assert deal.end() == 5
    assert deal.later_changes() == [[(f"deal-{deal.shop.number}", "0.0", "0.1")]]


def test_a_grandchild_is_listed(deal: Deal) -> None:
    """06/E-6514."""
    deal.sign()
    deal.run.send_event("next", "grandchild")
    deal.server.skip(timedelta(seconds=1))
    [agency] = eventually(lambda: list(deal.client.runs(f"agency-{deal.shop.number}")), "the child has started")
    deal.release(DEARER_CHILD)
    agency.send_event("released")
    assert deal.end() == 90_000
    assert deal.later_changes() == [[(deal.payer, None, "0.1")]]


def test_an_independent_run_is_listed(deal: Deal) -> None:
    """06/E-6514."""
    deal.sign()
    deal.release(DEARER_CHILD)
    deal.do("independent")
    assert deal.later_changes() == [[(deal.payer, None, "0.1")]]


def test_a_child_that_a_client_starts_is_listed(deal: Deal) -> None:
    """06/E-6514."""
    deal.sign()
    refund = Workflow("refund", lambda thread: thread.sleep(1), parent_wf=f"deal-{deal.shop.number}")
    with Callers(deal.server.address) as callers:
        callers.call("anonymous", "PutWfSpec", refund.compile())
        callers.call("anonymous", "RunWf", RunWfRequest(wf_spec_name="refund", parent_wf_run_id=deal.run.wf_run_id))
    assert deal.later_changes() == [[("refund", None, "0.0")]]


def test_a_newer_child_of_a_rerun_is_listed_with_the_origin(deal: Deal) -> None:
    """06/E-6514."""
    deal.sign()
    assert deal.end("end with a child") == 900
    deal.release(DEARER_CHILD)
    rerun = deal.run.rerun(f"note-{deal.shop.number}", override_signatures=True)
    assert rerun.result(timeout=DEADLINE_SECONDS) == 90_000
    [signature] = exported(deal.run.id)
    assert [(it["kind"], it["name"], it["value"]) for it in signature["changes"]] == [
        ("deployment", deal.payer, "0.1"),
        ("repetition", f"note-{deal.shop.number}, {deal.payer}", None),
    ]
    rerun.delete()
    assert without_calls(exported(deal.run.id)) == without_calls([signature])


def test_a_run_without_a_signature_records_nothing(deal: Deal) -> None:
    """06/E-6514."""
    deal.release(DEARER_CHILD | DEARER_DEAL)
    deal.do("child", "renew", "independent")
    deal.sign()
    assert exported(deal.run.id)[0]["changes"] == []


def test_a_test_server_forgets_kept_signatures(deal: Deal) -> None:
    """The next test would export them."""
    deal.sign()
    deal.do("renew")
    deal.sign()
    deal.server.forget_everything()
    assert exported() == []
