"""A retry and a rescue get the key and the checkpoints of the earlier attempts."""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from typing import Any
from zoneinfo import ZoneInfo

import pytest
from pydantic import BaseModel, SecretStr

from littlehorse.client import AsyncClient
from littlehorse.config import LHConfig
from littlehorse.durable import CONTEXT, Backoff, task, workflow
from littlehorse.model import CheckpointId, TaskRunId
from littlehorse.testing import Server
from littlehorse.worker import WorkerContext
from tests.worker.runs import SECONDS

effects = Counter[str]()


def effect(name: str) -> str:
    effects[name] += 1
    return name


def fail(_: object) -> str:
    raise OSError


async def upload(context: WorkerContext, name: str, key: str | int | None = None) -> Any:
    async def step(_: object) -> str:
        await asyncio.sleep(0.02 if name.endswith("a") else 0)
        return effect(name)

    return await context.execute_and_checkpoint(step, **({"key": key} if key else {}))


async def concurrent(context: WorkerContext) -> Any:
    return await asyncio.gather(upload(context, "a"), upload(context, "b"))


async def reordered(context: WorkerContext) -> Any:
    names = ["c", "d"][:: -1 if context.attempt_number else 1]
    return dict(zip(names, await asyncio.gather(*(upload(context, name) for name in names)), strict=True))


async def overtaken(context: WorkerContext) -> Any:
    """The calls do not overlap, and the other one is first in the retry."""
    is_done = asyncio.Event()

    async def branch(name: str, is_first: bool) -> Any:
        await (asyncio.sleep(0) if is_first else is_done.wait())
        try:
            return await upload(context, name)
        finally:
            is_done.set()

    return await asyncio.gather(branch("g", not context.attempt_number), branch("h", bool(context.attempt_number)))


class Parcel:
    def __init__(self, name: str) -> None:
        self.name = name

    def send(self, _: object) -> str:
        return effect(self.name)


async def alike(context: WorkerContext) -> Any:
    parcels = [Parcel("i"), Parcel("j")][:: -1 if context.attempt_number else 1]
    return await asyncio.gather(*(context.execute_and_checkpoint(it.send) for it in parcels))


async def in_turn(context: WorkerContext) -> Any:
    """Each call has a task of its own, and uses a value that changes."""
    calls = (lambda _, name=name, token=context.attempt_number: effect(name) for name in "kl")
    return [await asyncio.create_task(context.execute_and_checkpoint(call)) for call in calls]


async def named(context: WorkerContext) -> Any:
    keys: dict[str, str | int] = {"e": "e", "f": 7}
    return {
        name: await upload(context, name, keys[name]) for name in ["e", "f"][:: -1 if context.attempt_number else 1]
    }


async def optional(context: WorkerContext) -> Any:
    with contextlib.suppress(OSError):
        await context.execute_and_checkpoint(fail)
    return await upload(context, "charge")


async def repeated(context: WorkerContext) -> Any:
    outages = [] if context.attempt_number else [1]
    while True:
        with contextlib.suppress(OSError):
            return await context.execute_and_checkpoint(lambda it: fail(outages.pop()) if outages else effect("again"))


async def nested(context: WorkerContext) -> Any:
    async def outer(_: object) -> str:
        return f"outer:{await upload(context, 'inner')}"

    return [await context.execute_and_checkpoint(outer), await upload(context, "last")]


async def typed(context: WorkerContext) -> Any:
    values = Decimal("1.10"), {7: "Ada"}, datetime(2026, 1, 1, 9)
    return [await context.execute_and_checkpoint(lambda _, value=value: value) for value in values]


@dataclass
class Receipt:
    cents: int


async def unannotated(context: WorkerContext) -> Any:
    values = Receipt(5), (1, "a"), {"paid": [Receipt(6), None]}, {Decimal(1)}
    return [await context.execute_and_checkpoint(lambda _, value=value: value) for value in values]


async def nameless(context: WorkerContext) -> Any:
    @dataclass
    class Local:
        cents: int

    return await context.execute_and_checkpoint(lambda _: Local(5))


def returning(value: Any, annotation: Any) -> Any:
    def part(_: object) -> Any:
        effect(f"{value!r} as {annotation}")
        return value

    part.__annotations__["return"] = annotation
    return part


async def exact(context: WorkerContext) -> Any:
    """These are compared as texts, because `==` ignores zones and classes."""
    times = [datetime(2027, 1, 1, tzinfo=it) for it in (ZoneInfo("Europe/Berlin"), timezone(timedelta(hours=2)))]
    parts = [returning(it, annotation) for it in times for annotation in (datetime, Any)]
    parts += returning(Counter("aab"), Any), returning({"sum": Decimal("1.10")}, dict), returning((1, 2), list[int])
    return [repr(await context.execute_and_checkpoint(it)) for it in parts]


@dataclass
class Money:
    cents: int

    def __post_init__(self) -> None:
        self.cents *= 100


class Login(BaseModel):
    token: SecretStr


class Session(BaseModel):
    _user: str = ""


async def multiplied(context: WorkerContext) -> Any:
    return await context.execute_and_checkpoint(returning(Money(5), Money))


async def secret(context: WorkerContext) -> Any:
    return await context.execute_and_checkpoint(returning({"4242": Login(token=SecretStr("s"))}, dict[str, Login]))


async def private(context: WorkerContext) -> Any:
    session = Session()
    session._user = "ada"
    return await context.execute_and_checkpoint(returning(session, Session))


async def unpassable(context: WorkerContext) -> Any:
    return await context.execute_and_checkpoint(returning({1: "a", "1": "b"}, Any))


async def threaded(context: WorkerContext) -> Any:
    own_loop = await asyncio.to_thread(asyncio.run, upload(context, "own loop"))
    return own_loop, await asyncio.to_thread(context.checkpoint, lambda _: effect("no loop"))


def test_a_retry_gets_the_same_results_or_an_error(lh_server: Server, caplog: pytest.LogCaptureFixture) -> None:
    """09/E-1608, E-1609, E-1805, E-1806, E-1886, E-7003."""
    errors = dict.fromkeys(("in_turn", "alike"), "Give each checkpoint a name")
    losses = {"unpassable": "it cannot be passed"}
    errors |= losses
    cases = concurrent, reordered, named, optional, repeated, nested, typed, unannotated, threaded
    cases += overtaken, alike, in_turn, nameless, exact, multiplied, secret, private, unpassable
    seen: dict[str, list[Any]] = {case.__name__: [] for case in cases}

    @task(retries=1, backoff=Backoff(initial=0.01))
    async def twice(name: str, context: WorkerContext = CONTEXT) -> None:
        try:
            seen[name].append(await globals()[name](context))
        except RuntimeError as error:
            seen[name].append(error)
        if context.attempt_number == 0:
            raise LookupError

    async def scenario() -> None:
        async with lh_server.workers(twice), AsyncClient() as client:
            for job in [await client.run_task(twice, name) for name in seen]:
                await job.result(timeout=SECONDS)

    asyncio.run(scenario())
    assert not [name for name in losses if isinstance(seen[name][0], Exception)]
    assert seen.pop("nameless")[1].cents == 5
    assert [it._user for it in seen.pop("private")] == ["ada", "ada"]
    wrong = {
        name: (first, second)
        for name, (first, second) in seen.items()
        if not (errors[name] in str(second) if name in errors else first == second)
    }
    assert not wrong
    assert caplog.text.count("A retry would fail, because it cannot restore the") == len(losses)
    assert max(effects.values()) == 1


keys: dict[str, list[str]] = {"job": [], "workflow": []}
task_runs: dict[str, TaskRunId] = {}


@task(masked="return")
async def debit(kind: str, context: WorkerContext = CONTEXT) -> str:
    keys[kind].append(context.unique_idempotency_key)
    task_runs.setdefault(kind, context.task_run_id)
    for number in range(len(keys[kind])):
        assert await upload(context, f"{kind} {number}") == f"{kind} {number}"
    if len(keys[kind]) < 3:
        raise ConnectionError
    return "secret"


@workflow
async def collect() -> None:
    await debit("workflow")


def test_a_rescue_keeps_the_key_and_the_checkpoints(lh_server: Server) -> None:
    """04/E-1610, E-1802, E-7001: also a second one, and although the result is masked."""

    async def scenario() -> None:
        async with lh_server.workers(collect), AsyncClient() as client:
            runs: list[Any] = [await client.run_task(debit, "job"), await client.start(collect)]
            for run in runs:
                for _ in range(2):
                    await run.wait(timeout=SECONDS)
                    await run.rescue()
                assert await run.wait(timeout=SECONDS) == "COMPLETED"

    asyncio.run(scenario())
    with LHConfig() as config:
        first = CheckpointId(task_run=task_runs["job"])
        assert config.stub().GetCheckpoint(first).value.str == "*****"
    assert [len(set(each)) for each in keys.values()] == [1, 1]
    assert [effects[f"{kind} {number}"] for kind in keys for number in range(3)] == [1] * 6
