"""The example of document processing with events runs to its end."""

import asyncio

import pytest

from examples.documents.process import document
from littlehorse.client import Client, RunFailed
from tests.examples.conftest import ids_when_ended, tasks_of, working


async def play() -> list[str]:
    """Plays two documents: one is replaced twice, then signed; the other is withdrawn."""
    async with working(document) as client:
        first = await client.start(document, "contract", "We pay 100", key="document-1")
        second = await client.start(document, "offer", "You get 5", key="document-2")
        for event, content in (("replaced", "We pay 90"), ("replaced", "We pay 95"), ("signed", "Ada")):
            await first.send_event(event, content)
        await second.send_event("withdrawn")
        return await ids_when_ended(first, second)


def test_events_change_or_end_the_process(client: Client) -> None:
    """Each version is indexed, and the last one is archived; a withdrawal ends the run with its own exception."""
    signed, withdrawn = map(client.run_by_id, asyncio.run(play()))

    assert tasks_of(signed) == ["index", "index", "index", "archive"]
    assert signed.variable("texts")[-1] == "We pay 95"
    assert signed.result() == "contract, version 3, signed by Ada: We pay 95"

    assert tasks_of(withdrawn)[-1] == "shred"
    with pytest.raises(RunFailed) as failure:
        withdrawn.result()
    assert (failure.value.status, failure.value.name) == ("EXCEPTION", "withdrawn")
