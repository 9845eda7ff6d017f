"""The program of `unindexed-163dba0a.tar.xz`, whose signatures are in no index. Never edit it.

The Python and the `lh` of 0.4.0 have written that archive with `write`.
"""

from dataclasses import dataclass
from pathlib import Path

from littlehorse.client import Client
from littlehorse.durable import ask_signed, deploy, receive, workflow
from tests.durable.signed_forms.forms import open_form
from tests.released.configured.scenes import functions_of
from tests.released.noted.scenes import serving
from tests.released.saving import saved_server
from tests.support.driver import eventually

ARCHIVE = Path(__file__).with_name("unindexed-163dba0a.tar.xz")


@dataclass
class Consent:
    approved: bool


@workflow
async def sign_off(euros: int) -> None:
    await ask_signed(Consent, group="finance")


@workflow
async def purchase(euros: int) -> None:
    await sign_off.with_options(key="sign-off")(euros)
    await receive("delivered", None)


@workflow
async def subscription(euros: int) -> None:
    await ask_signed(Consent, group="finance")
    await subscription.continue_as_new(euros + 1)


WORKFLOWS = (sign_off, purchase, subscription)


def write() -> None:
    """Leaves the signature of a child, that of an earlier generation, and an open form."""
    with saved_server(ARCHIVE) as server:
        deploy(*WORKFLOWS)
        with Client() as client, serving(functions_of(*WORKFLOWS)):
            run = client.start(purchase, 900, key="purchase")
            [form] = eventually(lambda: list(client.user_tasks(group="finance")), "the child asks")
            form.complete("ann", Consent(True))
            eventually(lambda: run.waits_for("delivered"), "the child has ended")
            renewed = client.start(subscription, 10, key="subscription")
            open_form(renewed, "finance").complete("bob", Consent(True))
            open_form(renewed, "finance")
        assert server.terminate() == 0, server.log()
