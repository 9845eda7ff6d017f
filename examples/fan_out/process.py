"""A book is counted chapter by chapter: each item of a list gets a workflow of its own, all at the same time."""

import asyncio

from littlehorse.durable import task, workflow
from littlehorse.exceptions import LHTaskException


@task
async def count_words(chapter: str) -> int:
    """Counts the words of a chapter; an empty one is unreadable."""
    if not chapter:
        raise LHTaskException("unreadable", "the chapter is empty")
    return len(chapter.split())


@workflow
async def chapter(text: str) -> int:
    """The child workflow."""
    return await count_words(text)


async def words_of(text: str) -> int:
    """A helper, which becomes part of the workflow that calls it. An unreadable chapter has no words."""
    try:
        return await chapter(text)
    except LHTaskException:
        return 0


@workflow
async def book(chapters: list[str]) -> dict[str, int]:
    """Starts all children at once, and adds up their results."""
    counts = await asyncio.gather(*(words_of(text) for text in chapters))
    return {"total": sum(counts), "unreadable": counts.count(0)}
