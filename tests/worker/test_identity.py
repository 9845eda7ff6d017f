"""A run with the id of a deleted one is another run, and a checkpoint that is sent again is the same checkpoint."""

from __future__ import annotations

import asyncio
from typing import Any

import grpc
import grpc.aio
import pytest

from littlehorse.client import AsyncClient
from littlehorse.durable import CONTEXT, Backoff, task, workflow
from littlehorse.model import CheckpointId, PutCheckpointRequest
from littlehorse.testing import Server
from littlehorse.worker import WorkerContext
from tests.worker.runs import SECONDS


@task
async def charge(context: WorkerContext = CONTEXT) -> list[str]:
    return [context.idempotency_key, context.unique_idempotency_key]


@workflow
async def installment() -> list[str]:
    return await charge()


@workflow
async def top_up() -> list[str]:
    return [*await charge(), *await installment.with_options(key="first")()]


def test_the_tasks_of_a_new_run_have_new_keys(lh_server: Server) -> None:
    """04/E-1600: also those of a child with a fixed key, and of a rerun."""

    async def scenario() -> None:
        keys: list[str] = []
        async with lh_server.workers(top_up), AsyncClient() as client:
            for _ in range(2):
                run = await client.start(top_up, key="customer-7")
                keys += await run.result(timeout=SECONDS)
                await client.run_by_id("customer-7_first").delete()
                await run.delete()
            job = await client.run_task(charge)
            keys += await job.result(timeout=SECONDS)
            keys += await (await job.rerun("0:1")).result(timeout=SECONDS)
        assert len(set(keys)) == len(keys) == 12

    asyncio.run(scenario())


class Outage:
    """A client whose first checkpoint does not reach the server, or whose response is lost, or which arrives late."""

    def __init__(self, client: Any, kind: str) -> None:
        self.client, self.kind = client, kind
        self.interrupted: PutCheckpointRequest | None = None
        self.has_read = False

    async def PutCheckpoint(self, request: PutCheckpointRequest, **options: Any) -> Any:
        if self.kind == "older server":
            request.DiscardUnknownFields()
        if self.interrupted is None:
            self.interrupted = request
            if self.kind in ("no response", "older server"):
                await self.client.PutCheckpoint(request, **options)
            raise unavailable()
        response = await self.client.PutCheckpoint(request, **options)
        if self.kind == "late":
            await self.client.PutCheckpoint(self.interrupted, **options)
        return response

    async def GetCheckpoint(self, id: CheckpointId, **options: Any) -> Any:
        if not self.has_read:
            self.has_read = True
            raise unavailable()
        return await self.client.GetCheckpoint(id, **options)


def unavailable() -> grpc.RpcError:
    return grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, grpc.aio.Metadata(), grpc.aio.Metadata())


def test_checkpoints_are_stored_once_through_an_outage(lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """04/E-1601: the next attempt finds each of them in its place."""
    monkeypatch.setattr("littlehorse.worker.CHECKPOINT_RETRY_SECONDS", 0)
    executed: list[int] = []

    @task(retries=1, backoff=Backoff(initial=0.01))
    async def load(kind: str, context: WorkerContext = CONTEXT) -> list[int]:
        async def part(number: int) -> Any:
            return await context.execute_and_checkpoint(lambda _: executed.append(number) or number)

        context._client = Outage(context._client, kind)  # type: ignore[assignment]
        parts = [await part(1), await part(2)]
        if context.attempt_number == 0:
            raise LookupError
        return [*parts, await part(3)]

    async def scenario() -> None:
        kinds = ["no request", "no response", "late", "older server"]
        async with lh_server.workers(load), AsyncClient() as client:
            jobs = [await client.run_task(load, kind) for kind in kinds]
            assert [await job.result(timeout=SECONDS) for job in jobs] == [[1, 2, 3]] * len(kinds)
        assert sorted(executed) == sorted([1, 2, 3] * len(kinds))

    asyncio.run(scenario())
