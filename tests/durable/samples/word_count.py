"""Splits a text into paragraphs, counts their words concurrently and merges the counts."""

import asyncio
from collections import Counter

from littlehorse.durable import task, workflow


@task
async def paragraphs(text: str) -> list[str]:
    return text.split("\n\n")


@task
async def count_words(paragraph: str) -> dict[str, int]:
    return dict(Counter(paragraph.split()))


def merge(counts: list[dict[str, int]]) -> dict[str, int]:
    return dict(sum(map(Counter, counts), Counter[str]()))


@workflow
async def word_count(text: str) -> dict[str, int]:
    parts = await paragraphs(text)
    return merge(await asyncio.gather(*[count_words(part) for part in parts]))
