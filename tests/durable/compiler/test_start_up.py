"""What a further workflow adds to the start of a worker. Unlike a time, a count is stable on a busy machine."""

import cProfile
from pathlib import Path

from littlehorse.worker.workers import functions_of
from tests.durable.compiler.sources import module_of

CALLS_MAX = 100_000
"""It takes 78,000 with Python 3.11, and nearly three times as many if `library/` is compiled again."""

SOURCE = """
import asyncio
from littlehorse.durable import each, receive, task, workflow

class Declined(Exception): ...

@task
async def charge(item: str) -> str:
    raise Declined
"""

WORKFLOW = """
@workflow
async def {name}(items: list[str]) -> None:
    await asyncio.gather(*[charge(item) for item in items])
    await each((charge(item) for item in items), at_once=4)
    async with asyncio.timeout(60):
        await receive("shipped", str)
"""


def test_the_library_is_compiled_once_per_process(tmp_path: Path) -> None:
    module = module_of(SOURCE + WORKFLOW.format(name="first") + WORKFLOW.format(name="second"), tmp_path)
    functions_of([module.first])
    with cProfile.Profile() as profile:
        functions_of([module.second])
    calls = sum(entry.callcount for entry in profile.getstats())
    assert CALLS_MAX / 3 < calls <= CALLS_MAX
