"""Activations that take turns give the same results as those that run one after the other (decision 062)."""

import contextlib
import decimal
import logging
import threading
from collections import deque
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from decimal import Decimal

import pytest
from pydantic import BaseModel, field_serializer

from littlehorse._connection.admin.worker_views_pb2 import DeliveredTask
from littlehorse._connection.admin.workflow_activation_pb2 import ActivationRequest, ActivationResult
from littlehorse.config import LHConfig
from littlehorse.durable import receive, workflow
from littlehorse.durable.definitions import WorkflowDefinition
from littlehorse.durable.serving.worker import Activations
from littlehorse.model import Node
from littlehorse.worker import TaskInfo
from littlehorse.worker.calling.activations import ActivationCall, ActivationHost
from littlehorse.worker.calling.hooks import Hook
from littlehorse.worker.calling.task_log import collect_records
from tests.durable.simulated.runs import compiled

pytestmark = pytest.mark.anyio

NUMBERS = (1, 2, 3, 4)
PRICES = [7]
lock = threading.RLock()
of_thread = threading.local()
scratch: list[int] = []
log = logging.getLogger("shop")


@workflow
async def dividing(number: int) -> str:
    decimal.getcontext().prec = number
    shown = str(Decimal(1) / 3)
    log.warning("run %d", number)
    await receive("go")
    return shown


@workflow
async def pricing(number: int) -> int:
    shown = PRICES
    if number == 2:
        shown.append(8)
    await receive("go")
    return sum(shown)


@workflow
async def locking(number: int) -> int:
    with [lock].pop():  # the compiler would refuse the plain name
        await receive("go")
    return number


def in_scratch(number: int) -> list[int]:
    scratch[:] = [number]
    return scratch


@workflow
async def returning(number: int) -> list[int]:
    return in_scratch(number)


class Invoice(BaseModel):
    name: str

    @field_serializer("name")
    def with_tenant(self, name: str) -> str:
        return f"{of_thread.tenant}/{name}"


def set_tenant(number: int) -> None:
    of_thread.tenant = number


@workflow
async def invoicing(number: int) -> Invoice:
    set_tenant(number)
    shown = Invoice(name="first")
    await receive("go")
    return shown


def first_activations(
    definition: WorkflowDefinition[[int], object], hooks: Sequence[Hook] = ()
) -> list[ActivationCall]:
    code = compiled(definition).code
    assert code is not None
    host = ActivationHost(Activations(code), "step", LHConfig(), list, hooks)
    calls = []
    for number in NUMBERS:
        request = ActivationRequest(run_id=f"{definition.name}-{number}", outcomes=[{"branch": 1}])
        request.variables.add(name="number", value={"int": number})
        inputs = [{"value": {"str": code.bundle.header}}, {"value": {"bytes": request.SerializeToString()}}]
        calls.append(ActivationCall(host, DeliveredTask(variables=inputs)))
    return calls


def results_in_turns(calls: list[ActivationCall]) -> list[ActivationResult]:
    """Executes each round of stages in the other of two threads."""
    with ThreadPoolExecutor(1) as first, ThreadPoolExecutor(1) as second:
        threads = deque([first, second])
        paused = calls
        while paused:
            paused = [call for call in paused if threads[0].submit(call.advance, True).result(timeout=30)]
            threads.rotate()
    assert [call.error for call in calls] == [None] * len(calls)
    return [ActivationResult.FromString(call.output) for call in calls]


async def test_each_run_keeps_its_context_its_log_and_its_steps() -> None:
    collect_records()
    results = results_in_turns(first_activations(dividing))
    assert [result.variables[0].value.str for result in results] == ["0.3", "0.33", "0.333", "0.3333"]
    assert [result.log.partition("] ")[2] for result in results] == [f"WARNING run {number}" for number in NUMBERS]
    assert [len(result.steps) for result in results] == [1, 1, 1, 1]


async def test_a_run_that_changes_a_constant_fails_alone() -> None:
    before, changing, *after = results_in_turns(first_activations(pricing))
    assert b"which all runs share" in changing.failure.arguments
    for result in (before, *after):
        assert not result.HasField("failure")
        assert result.variables[0].value.json_arr == "[7]"


async def test_a_result_is_written_before_another_run_can_change_it() -> None:
    nodes = [Node.FromString(result.steps[0].arguments) for result in results_in_turns(first_activations(returning))]
    assert [node.exit.return_content.literal_value.json_arr for node in nodes] == ["[1]", "[2]", "[3]", "[4]"]


async def test_a_serializer_sees_what_its_own_run_has_left_in_the_thread() -> None:
    shown = [result.variables[0].value.json_obj for result in results_in_turns(first_activations(invoicing))]
    assert shown == [f'{{"name":"{number}/first"}}' for number in NUMBERS]


async def test_a_lock_is_released_by_the_thread_that_has_taken_it() -> None:
    results = results_in_turns(first_activations(locking))
    assert all(result.HasField("failure") for result in results)
    assert lock.acquire(blocking=False)
    lock.release()


async def test_a_hook_surrounds_only_its_own_activation(caplog: pytest.LogCaptureFixture) -> None:
    @contextlib.contextmanager
    def hook(_: TaskInfo) -> Iterator[None]:
        log.warning("before")
        yield
        log.warning("after")

    results_in_turns(first_activations(dividing, [hook]))
    assert caplog.messages == [line for number in NUMBERS for line in ("before", f"run {number}", "after")]
