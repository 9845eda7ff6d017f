"""Saves declared values, an uncovered correction, and the signatures of a deleted child and an earlier generation."""

import json
from contextlib import AbstractContextManager
from pathlib import Path

from littlehorse.client import Client
from littlehorse.durable import File, deploy
from tests.durable.signed_forms.forms import exported, open_form
from tests.released.configured.scenes import functions_of
from tests.released.noted.scenes import serving
from tests.released.saving import Archives, saved_server
from tests.released.signatures import program
from tests.support.driver import eventually

EXPORT = "signatures.json"
"""The file in an archive with the signatures of all runs, as that release has exported them."""


def workers() -> AbstractContextManager[None]:
    """Serves the program."""
    return serving(functions_of(*program.WORKFLOWS))


def leave_runs(client: Client) -> None:
    """Leaves three signatures, of which only the last is still in its form."""
    purchase = client.start(program.purchase, 900, key="purchase")
    [form] = eventually(lambda: list(client.user_tasks(group="finance")), "the child asks")
    form.complete("ann", program.Consent(True))
    child = client.run_by_id(form.id.partition("/")[0])
    child.send_event("shipped")
    eventually(lambda: purchase.waits_for("delivered"), "the child has ended")
    purchase.set_variable("euros", 950, override_signatures=True)
    child.delete()

    subscription = client.start(program.subscription, 10, key="subscription")
    open_form(subscription, "finance").complete("bob", program.Consent(True))
    open_form(subscription, "finance")

    shipment = client.start(program.sign_off, 70, File("bolt.pdf", program.PDF), "post", key="shipment")
    open_form(shipment, "finance").complete("cem", program.Consent(True))
    eventually(lambda: shipment.waits_for("shipped"), "the shipment waits")
    shipment.set_variable("carrier", "ship")


def write(archive: Path, stops_cleanly: bool) -> None:
    """Writes one archive."""
    with saved_server(archive) as server:
        deploy(*program.WORKFLOWS)
        with Client() as client, workers():
            leave_runs(client)
        server.data_dir.with_name(EXPORT).write_text(json.dumps(exported()))
        if stops_cleanly:
            assert server.terminate() == 0, server.log()


ARCHIVES = Archives(Path(__file__).parent, "0.5.0", write)
