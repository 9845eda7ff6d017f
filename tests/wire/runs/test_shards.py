"""Four shards in one process look like one server: definitions, runs, tasks and searches reach across them."""

from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from littlehorse.model import CountTaskRunRequest, SearchTaskRunRequest, SearchVariableRequest, SearchWfRunRequest
from littlehorse.utils import to_variable_value
from littlehorse.workflow import WorkflowThread
from tests.support.driver import Client, EventLoopThread, ServerProcess, eventually

pytestmark = pytest.mark.once

RUNS = 60


@pytest.fixture(params=[1, 2], ids=["one-thread", "two-threads"])
def four_shards(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[ServerProcess]:
    """A running server with four shards on one engine thread or two."""
    process = ServerProcess(tmp_path / "data", "--shards", "4", "--threads", str(request.param))
    process.start()
    yield process
    process.kill()


def test_no_task_waits_behind_newer_ones(four_shards: ServerProcess, loop_thread: EventLoopThread) -> None:
    """04/TW-20: while the queue grows, the oldest tasks come first, whichever shard they are on."""

    async def work(number: int) -> int:
        return number

    def entrypoint(thread: WorkflowThread) -> None:
        thread.execute(task, thread.declare_int("number").required())

    with Client(four_shards.address, loop_thread, "oldest-first") as client:
        task = client.register("work", work)
        spec = client.deploy("spread", entrypoint)
        for number in range(RUNS):
            client.start(spec, number=number)
        taken = []
        for number in range(RUNS, 4 * RUNS):
            taken.append(client.take(task).variables[0].value.int)
            client.start(spec, number=number)
        assert set(range(RUNS)) <= set(taken)


def test_four_shards_look_like_one(four_shards: ServerProcess, loop_thread: EventLoopThread) -> None:
    """04/TW-20, TW-21, TW-73, 07/S-3, S-9: one queue, one count, one paged search over all shards, after a kill too."""
    ran: Counter[int] = Counter()

    async def work(number: int) -> int:
        ran[number] += 1
        return number

    def entrypoint(thread: WorkflowThread) -> None:
        number = thread.declare_int("number").searchable().required()
        thread.execute(task, number)

    with Client(four_shards.address, loop_thread, "four-shards") as client:
        task = client.register("work", work)
        spec = client.deploy("spread", entrypoint)
        with ThreadPoolExecutor(8) as pool:
            runs = list(pool.map(lambda number: client.start(spec, number=number), range(RUNS)))

        def queued() -> bool:
            request = CountTaskRunRequest(task_def_name=task, status=0)
            return bool(client.stub.CountTaskRun(request).value == RUNS)

        eventually(queued, "all tasks are counted")

    four_shards.kill()
    four_shards.start()
    with Client(four_shards.address, loop_thread, "four-shards-again") as client:
        eventually(client.is_reached, "the connection is renewed after the restart")
        client.serve(task, work)
        for run in runs:
            client.wait(run)
        assert ran == Counter(range(RUNS))

        found: list[str] = []
        request = SearchWfRunRequest(wf_spec_name=spec, limit=7)
        while True:
            page = client.stub.SearchWfRun(request)
            found += [wf_run_id.id for wf_run_id in page.results]
            if not page.HasField("bookmark"):
                break
            request.bookmark = page.bookmark
        assert sorted(found) == sorted(run.id.id for run in runs)
        tasks = client.stub.SearchTaskRun(SearchTaskRunRequest(task_def_name=task, limit=1000)).results
        assert len(tasks) == RUNS
        for number in (0, RUNS - 1):
            variable = SearchVariableRequest(wf_spec_name=spec, var_name="number", value=to_variable_value(number))
            (only,) = client.stub.SearchVariable(variable).results
            assert only.wf_run_id == runs[number].id
