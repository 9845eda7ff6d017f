"""The example of a correlated callback runs to its end."""

import asyncio

from examples.payment.process import play
from littlehorse.client import Client
from tests.examples.conftest import tasks_of


def test_each_callback_finds_its_order(client: Client) -> None:
    """05/E-47, E-48: by the reference alone, whether it arrives before or after the run waits."""
    first, second = map(client.run_by_id, asyncio.run(play()))
    for run, receipt in ((first, "receipt-A"), (second, "receipt-B")):
        assert run.status() == "COMPLETED"
        assert run.variable("receipt") == receipt
        assert tasks_of(run) == ["request-payment", "ship"]
