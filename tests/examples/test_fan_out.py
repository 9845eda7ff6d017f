"""The example of fan-out runs to its end."""

import asyncio

from examples.fan_out.process import book
from littlehorse._runs.story.model import ChildRun
from littlehorse._text.run_ids import run_name
from littlehorse.client import Client
from tests.examples.conftest import details_of, ids_when_ended, working

BOOK = ["Call me Ishmael", "I stuffed a shirt or two", "", "Entering that gable-ended inn"]


async def play() -> list[str]:
    """Counts one book; returns the id of its run."""
    async with working(book) as client:
        return await ids_when_ended(await client.start(book, BOOK, key="book-1"))


def test_every_chapter_has_a_child(client: Client) -> None:
    """One child workflow per item; the failed one is skipped, the others are summed."""
    [book] = map(client.run_by_id, asyncio.run(play()))
    assert book.result() == {"total": 3 + 6 + 4, "unreadable": 1}

    ids = [child.id for child in details_of(book, ChildRun) if child.id is not None]
    assert [id.parent_wf_run_id for id in ids] == [book.wf_run_id] * len(BOOK)
    children = [client.run_by_id(run_name(id)) for id in ids]
    expected = {text: "COMPLETED" if text else "EXCEPTION" for text in BOOK}
    assert {child.variable("text"): child.status() for child in children} == expected
