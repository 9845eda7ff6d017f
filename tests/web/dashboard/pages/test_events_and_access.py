"""The data of the pages Events and Access, from a real server."""

from __future__ import annotations

from littlehorse.model import (
    ACL_TASK,
    ACL_WORKFLOW,
    ALL_ACTIONS,
    READ,
    RUN,
    DeletePrincipalRequest,
    PrincipalId,
    PutPrincipalRequest,
    ServerACL,
    ServerACLs,
)
from tests.support.driver import Client
from tests.web.dashboard.conftest import Browser


def test_events_list_their_waiting_runs(browser: Browser) -> None:
    """With the correlation key of each run."""
    waiting = {row["run"]: row for row in browser.view("events")["waiting"]}
    assert (waiting["prepaid-4731"]["event"], waiting["prepaid-4731"]["key"]) == ("bank-transfer", "order-4731")
    assert (waiting["back-4714"]["event"], waiting["back-4714"]["key"]) == ("parcel-arrived", "")
    assert {row["run"] for row in browser.view("events", name="bank-transfer")["waiting"]} == {"prepaid-4731"}


def test_an_unclaimed_event_is_posted_again(browser: Browser, shop: Client) -> None:
    """Its key was misspelt: it is deleted, and an event with the right key resumes the run."""
    run = shop.start("prepaid", **{"order-id": "order-4732"})
    wrong = {"key": "order-4723", "externalEventDefId": {"name": "bank-transfer"}}
    assert browser.change("PutCorrelatedEvent", wrong | {"content": {"str": "4.50"}}).status == 200

    def keys() -> dict[str, str]:
        return {row["key"]: row["content"]["text"] for row in browser.view("events")["loose"]}

    assert keys()["order-4723"] == "4.50"
    assert browser.change("DeleteCorrelatedEvent", {"id": wrong}).status == 200
    assert "order-4723" not in keys()
    assert browser.change("PutCorrelatedEvent", wrong | {"key": "order-4732"}).status == 200
    shop.wait(run)


def test_permissions_are_readable(browser: Browser, shop: Client) -> None:
    """Global permissions, and those in a tenant, which replace them there (08/A-1)."""
    everywhere = ServerACLs(acls=[ServerACL(resources=[ACL_WORKFLOW, ACL_TASK], allowed_actions=[READ, RUN])])
    in_tenant = ServerACLs(acls=[ServerACL(resources=[ACL_TASK], allowed_actions=[ALL_ACTIONS])])
    shop.stub.PutPrincipal(
        PutPrincipalRequest(id="eve", global_acls=everywhere, per_tenant_acls={"default": in_tenant})
    )
    access = browser.view("access")
    principals = {principal["name"]: principal["rights"] for principal in access["principals"]}
    assert access["me"] == "anonymous"
    assert principals["anonymous"] == [{"tenant": "", "may": ["everything"]}]
    assert principals["eve"] == [
        {"tenant": "", "may": ["read and run workflows, tasks"]},
        {"tenant": "default", "may": ["do all with tasks"]},
    ]
    assert "default" in {tenant["name"] for tenant in access["tenants"]}
    shop.stub.DeletePrincipal(DeletePrincipalRequest(id=PrincipalId(id="eve")))
