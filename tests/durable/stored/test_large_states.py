"""A state that is larger than a request or a report passes between workers, and outlives restarts and moves."""

import asyncio
import random
from dataclasses import dataclass
from typing import Any

import grpc
import pytest

from littlehorse._connection.admin.client import rpc_on
from littlehorse._connection.admin.workflow_activation_pb2 import ReadRowsRequest, StageRowsRequest
from littlehorse.client import AsyncClient, AsyncRun, RunFailed
from littlehorse.config import LHConfig
from littlehorse.durable import deploy, receive, task, workflow
from littlehorse.durable.activation import run_state
from littlehorse.durable.activation.run_state import RunState
from littlehorse.durable.serving import early, states, transfer
from littlehorse.durable.serving.cache import RunCache
from littlehorse.model import ListTaskRunsRequest, TaskStatus, WfRunId
from littlehorse.worker import Workers
from tests.support.driver import DEADLINE_SECONDS, eventually

pytestmark = pytest.mark.anyio


@dataclass
class Record:
    number: int
    text: str


def noise(seed: int, size: int) -> str:
    return random.Random(seed).randbytes(size // 2).hex()


@task
async def length(text: str) -> int:
    return len(text)


async def collect(count: int, size: int) -> int:
    records = [Record(number, noise(number, size)) for number in range(count)]
    while (rounds := await receive("more", int)) > 0:
        for _ in range(rounds):
            records[len(records) % 5].number += 1
            records.append(Record(await length("x"), noise(len(records), size)))
    assert all(record.text == noise(at, size) for at, record in enumerate(records))
    return sum(record.number for record in records) - sum(range(count))


@workflow
async def hoard(count: int, size: int) -> int:
    return await collect(count, size)


@workflow
async def fan_out() -> int:
    return sum(await asyncio.gather(*[length(noise(number, 100_000)) for number in range(50)]))


def finished_tasks(run: AsyncRun, task_def: str) -> list[Any]:
    with LHConfig() as config:
        found, request = [], ListTaskRunsRequest(wf_run_id=WfRunId(id=run.id), limit=1000)
        found += config.stub().ListTaskRuns(request).results
    return [it for it in found if it.task_def_id.name == task_def and it.status == TaskStatus.TASK_SUCCESS]


async def serve(run: AsyncRun, functions: Any, activations: int, pause: float = 0.05) -> None:
    """Runs workers until the run has had this many activations."""
    async with Workers(functions):
        await asyncio.to_thread(
            eventually,
            lambda: len(finished_tasks(run, "hoard-python-step")) >= activations,
            "the run waits",
            120,
            pause,
        )


@pytest.mark.slow
@pytest.mark.usefixtures("lh_server")
async def test_two_workers_take_turns(monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1120, E-1121: each reads only the changes of the other one, and all rows if it cannot apply those."""
    monkeypatch.setattr(transfer, "PART_BYTES", 100_000)
    loads: list[int] = []
    load = RunState.load
    monkeypatch.setattr(RunState, "load", lambda program, changes: loads.append(len(changes)) or load(program, changes))
    deploy(hoard)
    first, second = hoard.task_functions(), hoard.task_functions()
    caches = {id(first): RunCache(), id(second): RunCache()}

    def in_own_process(functions: Any) -> Any:
        """Gives a worker its own cache, which all workers of a process would share."""
        for module in (states, early):
            monkeypatch.setattr(module, "RUNS", caches[id(functions)])
        return functions

    async with AsyncClient() as client:
        run, activations = await client.start(hoard, 20_000, 16), 1
        await serve(run, in_own_process(first), activations)
        for functions, rounds in ((second, 60), (first, 1), (second, 1)):
            await run.send_event("more", rounds)
            await serve(run, in_own_process(functions), activations := activations + 1 + rounds)
        assert loads == [1]
        monkeypatch.setattr(RunState, "catch_up", lambda *_: False)
        await run.send_event("more", 0)
        async with Workers(in_own_process(first)):
            assert await run.result(timeout=DEADLINE_SECONDS) == 2 * 62
        assert loads == [1, activations]
    ended = finished_tasks(run, "hoard-python-step")[-1].id
    with LHConfig() as config:
        for rpc, request in (("ReadRows", ReadRowsRequest(cursor={"position": 1})), ("StageRows", StageRowsRequest())):
            request.task_run_id.CopyFrom(ended)
            with pytest.raises(grpc.RpcError, match="no running attempt"):
                rpc_on(config.channel(), rpc)(request)


@pytest.mark.usefixtures("lh_server")
async def test_large_results_are_staged_up_to_a_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    """03/E-1121, E-1122"""
    deploy(fan_out, hoard)
    async with AsyncClient() as client, Workers([fan_out, hoard]):
        assert await (await client.start(fan_out)).result(timeout=DEADLINE_SECONDS) == 5_000_000
        monkeypatch.setattr(run_state, "STATE_BYTES_MAX", 1 << 20)
        at_once, slowly = await client.start(hoard, 20, 100_000), await client.start(hoard, 5, 100_000)
        await slowly.send_event("more", 20)
        for run in (at_once, slowly):
            with pytest.raises(RunFailed, match="take more than 1 MiB"):
                await run.result(timeout=DEADLINE_SECONDS)
