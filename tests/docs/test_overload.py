"""docs/operating/overload.md is correct: with a workflow's limit, a backlog of loops finishes one run after another."""

from littlehorse.client import Client
from littlehorse.durable import Limit, deploy, task, workflow
from littlehorse.testing import Server
from tests.support.driver import DEADLINE_SECONDS

RUNS = 24
RUNS_AT_ONCE = 4
PAGES = 5

fetched_pages: list[int] = []


@task
async def fetch_page(page: int) -> None:
    fetched_pages.append(page)


@workflow(limits=Limit("exports", running=RUNS_AT_ONCE))
async def export_pages() -> None:
    for page in range(PAGES):
        await fetch_page(page)


def test_half_of_the_tasks_finish_nearly_half_of_the_runs(lh_server: Server) -> None:
    """Without the limit, all runs advance together, and none has finished by then."""
    fetched_pages.clear()
    deploy(export_pages)
    with Client() as client:
        runs = [client.start(export_pages) for _ in range(RUNS)]
        with lh_server.workers(export_pages):
            for run in runs:
                run.result(timeout=DEADLINE_SECONDS)
    first_half = fetched_pages[: RUNS * PAGES // 2]
    assert first_half.count(PAGES - 1) >= RUNS // 2 - RUNS_AT_ONCE
