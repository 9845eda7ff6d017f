"""The signatures that a release has stored stay in the export, and keep protecting their runs."""

import json
from pathlib import Path

import pytest

from littlehorse._cli.main import main
from littlehorse.client import Client, Conflict
from littlehorse.client.catalog.signature_export import UNCHECKED
from littlehorse.model import RunWfRequest
from littlehorse.workflow import Workflow
from tests.durable.signed_forms.forms import exported, open_form, without_calls
from tests.released import copies
from tests.released.configured.scenes import functions_of
from tests.released.noted.scenes import serving
from tests.released.saving import running_server
from tests.released.signatures import make, program, unindexed
from tests.released.test_data import doctor
from tests.server.security.callers import Callers
from tests.support.driver import DEADLINE_SECONDS, eventually

pytestmark = pytest.mark.locked


@pytest.mark.parametrize("name", make.ARCHIVES.names())
def test_kept_signatures_and_declared_values_last(name: str, tmp_path: Path) -> None:
    """06/E-6501, E-6510, E-6520. The runs move to more shards meanwhile. A later export may have more fields."""
    folder = copies.unpack(make.ARCHIVES.provide(name, tmp_path), tmp_path / "copy")
    # `unchecked` describes the export, and is not stored.
    released = [it | {"unchecked": UNCHECKED} for it in json.loads((folder / make.EXPORT).read_text())]
    found = [(it["signer"], it["values"]["euros"], it["is_changed_after_signature"]) for it in released]
    assert found == [("ann", 900, True), ("bob", 10, False), ("cem", 70, False)]
    with running_server(folder, "--shards", "5") as server, Client() as client, make.workers():
        assert [{field: it[field] for field in released[0]} for it in exported()] == released
        shipment = client.run("shipment")
        with pytest.raises(Conflict, match="A signed form covers"):
            shipment.set_variable("euros", 7000)
        shipment.set_variable("carrier", "train")
        shipment.send_event("shipped")
        assert shipment.result(timeout=DEADLINE_SECONDS) == "70 by train"

        open_form(client.run("subscription"), "finance").complete("dora", program.Consent(True))
        client.run("purchase").delete()
        assert [it["signer"] for it in exported()] == ["ann", "bob", "cem", "dora"]
        assert main(["runs", "delete", "purchase", "--override-signatures"]) == 0
        assert [it["signer"] for it in exported()] == ["bob", "cem", "dora"]
        assert server.terminate() == 0, server.log()
    doctor(folder / "server")


def test_signatures_from_before_the_index_are_in_the_same_export(tmp_path: Path) -> None:
    """06/E-6523, E-5776. Each is listed once, also after it has moved to a record of its own."""
    folder = copies.unpack(unindexed.ARCHIVE, tmp_path)
    with running_server(folder), Client() as client, serving(functions_of(*unindexed.WORKFLOWS)):
        bob, ann = exported()
        assert (ann["signer"], ann["values"], ann["remark"]) == ("ann", {"euros": 900}, None)
        assert (bob["signer"], bob["values"], "has continued as new" in bob["remark"]) == ("bob", None, True)
        assert exported("--latest", ann["time"]) == exported("purchase") == [ann]
        assert exported("--earliest", bob["time"]) == exported("subscription") == [bob]

        subscription = client.run("subscription")
        form = open_form(subscription, "finance")
        form.complete("cem", unindexed.Consent(True))
        eventually(lambda: subscription.variable("euros") == 12, "it continues as new")
        client.run_by_id(ann["run"]).delete()
        signatures = sorted(exported(), key=lambda it: it["time"])
        assert [(it["signer"], it["values"]) for it in signatures] == [
            ("ann", {"euros": 900}),
            ("bob", None),
            ("cem", {"euros": 11}),
        ]
        assert without_calls(signatures[:1]) == without_calls([ann])


def test_a_deployment_is_listed_with_a_signature_from_before_the_index(tmp_path: Path) -> None:
    """06/E-6514. Release 0.4.0 has not told the parent when its child was signed."""
    folder = copies.unpack(unindexed.ARCHIVE, tmp_path)
    refund = Workflow("refund", lambda thread: thread.sleep(1), parent_wf="purchase")
    with running_server(folder) as server, Client() as client, Callers(server.address) as callers:
        callers.call("anonymous", "PutWfSpec", refund.compile())
        parent = client.run("purchase").wf_run_id
        callers.call("anonymous", "RunWf", RunWfRequest(wf_spec_name="refund", parent_wf_run_id=parent))
        [ann] = exported("purchase")
        assert [(it["kind"], it["name"]) for it in ann["changes"]] == [("deployment", "refund")]
        assert ann["is_changed_after_signature"]
