"""The example of document processing with events runs to its end."""

import asyncio

import pytest

from examples.documents.process import play
from littlehorse.client import Client, RunFailed
from tests.examples.conftest import tasks_of


def test_events_change_or_end_the_process(client: Client) -> None:
    """Each version is indexed, and the last one is archived; a withdrawal ends the run with its own exception."""
    signed, withdrawn = map(client.run_by_id, asyncio.run(play()))

    assert tasks_of(signed) == ["index", "index", "index", "archive"]
    assert signed.variable("texts")[-1] == "We pay 95"
    assert signed.result() == "contract, version 3, over 95, signed by Ada"

    assert tasks_of(withdrawn)[-1] == "shred"
    with pytest.raises(RunFailed) as failure:
        withdrawn.result()
    assert (failure.value.status, failure.value.name) == ("EXCEPTION", "withdrawn")
