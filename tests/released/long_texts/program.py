"""A program whose run has a growing long text and a searchable time. Never edit it."""

from datetime import datetime

from littlehorse.durable import receive, task, workflow


def chapter(number: int) -> str:
    return f'Chapter {number}: "é"\n' * 1_000


@task
async def write_chapter(number: int) -> str:
    return chapter(number)


@workflow(searchable="due")
async def write_book(due: datetime) -> str:
    book = ""
    for number in range(4):
        book += (await write_chapter(number)).upper()
    await receive("go", bool)
    book += (await write_chapter(4)).upper()
    return book
