"""Loops without a step continue in slices, and the threads of Python rules do not wait for each other."""

from collections.abc import Callable
from typing import Any

import pytest

from littlehorse._definitions.spec_extensions import AT_ONCE, EXCLUSIVE, INDEX_VARIABLE
from littlehorse.client import MaskedValue, RunFailed
from littlehorse.model import FailureHandlerDef
from littlehorse.workflow import SpawnedThreads, Workflow, WorkflowThread
from tests.durable.extensions.building import SECONDS, PythonWorkflow, deployed, record_of

pytestmark = [pytest.mark.anyio, pytest.mark.usefixtures("lh_server")]


def add_up(thread: WorkflowThread) -> None:
    rounds, i, total = thread.declare_int("rounds"), thread.declare_int("i", 0), thread.declare_int("total", 0)

    def one(body: WorkflowThread) -> None:
        body.do_if(i > 0, lambda _: total.assign(total + i))
        i.assign(i + 1)

    thread.do_while(i < rounds, one)
    thread.complete(total)


@pytest.mark.parametrize("kind", [Workflow, PythonWorkflow])
async def test_a_long_loop_ends_and_leaves_few_node_runs(kind: type[Workflow]) -> None:
    """03/E-307, E-1004."""
    async with deployed([], kind("add-up", add_up)) as client:
        run = await client.start("add-up", inputs={"rounds": 10_000})
        assert await run.result(timeout=SECONDS) == sum(range(10_000))
    assert (record_of(run.wf_run_id)).thread_runs[0].current_node_position < (550 if kind is Workflow else 20)


async def test_a_loop_that_ends_at_the_limit_of_passes_is_not_taken_for_endless() -> None:
    """03/E-307: its counter has passed the bound, and moves away from it."""

    def flow(thread: WorkflowThread) -> None:
        i = thread.declare_int("i")
        thread.do_while(i.is_less_than_eq(0), lambda _: i.assign(i.add(1)))

    async with deployed([], Workflow("flow", flow)) as client:
        for start in range(-258, -252):
            assert await (await client.start("flow", inputs={"i": start})).wait(SECONDS) == "COMPLETED"


async def test_the_slices_of_several_runs_take_turns() -> None:
    """03/E-307: the runs that began first do not keep a later one from its end."""
    async with deployed([], PythonWorkflow("add-up", add_up)) as client:
        for _ in range(5):
            await client.start("add-up", inputs={"rounds": 2**62})
        run = await client.start("add-up", inputs={"rounds": 3000})
        assert await run.result(timeout=SECONDS) == sum(range(3000))


async def test_an_endless_count_can_be_stopped_and_leaves_room_for_other_runs() -> None:
    """03/E-307."""
    async with deployed([], PythonWorkflow("add-up", add_up)) as client:
        endless = await client.start("add-up", inputs={"rounds": 2**62})
        assert await (await client.start("add-up", inputs={"rounds": 3})).result(timeout=SECONDS) == 3
        await endless.stop()
        assert await endless.status() == "HALTED"
        stopped_at = await endless.variable("i")
        await endless.resume()
        assert await endless.variable("i") > stopped_at
        await endless.cancel(force=True)
        assert await endless.status() == "EXCEPTION"


@pytest.mark.parametrize("kind", [Workflow, PythonWorkflow])
@pytest.mark.parametrize("change", [lambda n: n, lambda n: n.multiply(-1)], ids=["same", "alternating"])
async def test_a_loop_whose_values_repeat_fails(kind: type[Workflow], change: Callable[[Any], Any]) -> None:
    """03/E-307."""

    def flow(thread: WorkflowThread) -> None:
        n = thread.declare_int("n", 1)
        thread.do_while(n.is_not_equal_to(0), lambda _: n.assign(change(n)))

    async with deployed([], kind("flow", flow)) as client:
        with pytest.raises(RunFailed, match="tight loop"):
            await (await client.start("flow")).result(timeout=SECONDS)


async def test_no_thread_runs_between_the_nop_nodes_of_another() -> None:
    """03/E-1004: with the rules of the contract, one of the two increments is lost."""

    def flow(thread: WorkflowThread) -> None:
        total, go = thread.declare_int("total", 0), thread.declare_bool("go", False)

        def increment(child: WorkflowThread, name: str) -> None:
            seen = child.declare_int(name)
            child.wait_for_condition(go)
            seen.assign(total)
            child.do_if(go, lambda _: total.assign(seen + 1))

        children = [thread.spawn_thread(lambda child, name=name: increment(child, name), name) for name in "ab"]
        thread.wait_for_condition(~go)
        go.assign(True)
        thread.wait_for_threads(SpawnedThreads.from_list(*children))
        thread.complete(total)

    async with deployed([], Workflow("contract", flow), PythonWorkflow("python", flow)) as client:
        assert [await (await client.start(it)).result(timeout=SECONDS) for it in ("contract", "python")] == [1, 2]


async def test_nested_threads_have_their_own_limits_and_return_their_outputs_in_order() -> None:
    """03/E-1005: with one limit for the run, the outer threads would wait for the inner ones for ever."""

    def flow(thread: WorkflowThread) -> None:
        items, active, most = (
            thread.declare_json_arr("items"),
            thread.declare_int("active", 0),
            thread.declare_int("most", 0),
        )

        def outer(child: WorkflowThread) -> None:
            item, index = child.declare_int("INPUT"), child.declare_int(INDEX_VARIABLE)
            active.assign(active + 1)
            child.do_if(active > most, lambda _: most.assign(active))
            inner = child.spawn_thread(lambda it: it.complete(item * 1000 + index), "inner")
            outputs = child.wait_for_threads(SpawnedThreads.from_list(inner))
            active.assign(active - 1)
            child.complete(outputs[0])

        thread.complete(thread.wait_for_threads(thread.spawn_thread_for_each(items, outer, "outer", {AT_ONCE: 70})))

    items = list(range(300, 0, -1))
    async with deployed([], PythonWorkflow("flow", flow)) as client:
        run = await client.start("flow", inputs={"items": items})
        assert await run.result(timeout=SECONDS) == [item * 1000 + index for index, item in enumerate(items)]
        assert await run.variable("most") == 70


async def python_step(number: int) -> int:
    return number + 1


async def test_no_thread_runs_while_another_is_at_an_exclusive_node() -> None:
    """03/E-1009."""

    def flow(thread: WorkflowThread) -> None:
        total = thread.declare_int("total", 0)

        def increment(child: WorkflowThread) -> None:
            total.assign(child.execute(python_step, total))
            child.last_node().failure_handlers.append(FailureHandlerDef(specific_failure=EXCLUSIVE))

        thread.wait_for_threads(
            thread.spawn_thread_for_each(thread.declare_json_arr("items", [0] * 5), increment, "each")
        )
        thread.complete(total)

    async with deployed([python_step], PythonWorkflow("flow", flow)) as client:
        assert await (await client.start("flow")).result(timeout=SECONDS) == 5


async def test_threads_take_events_in_the_order_of_their_arrival() -> None:
    """03/E-1009."""

    def flow(thread: WorkflowThread) -> None:
        log = thread.declare_str("log", "")
        for name in ("resume", "pause"):
            thread.spawn_thread(lambda it: log.assign(log + it.wait_for_event(name, return_type=str)), name)  # noqa: B023

    async with deployed([], PythonWorkflow("flow", flow)) as client:
        run = await client.start("flow")
        await run.stop()
        for name in ("pause", "resume"):
            await run.send_event(name, f"{name} ")
        await run.resume()
        assert (await run.wait(SECONDS), await run.variable("log")) == ("COMPLETED", "pause resume ")


async def test_a_computing_task_and_a_wait_pass_masks_on() -> None:
    """03/E-1004, E-1005, 01/MSK-4."""

    def flow(thread: WorkflowThread) -> None:
        pin = thread.declare_int("pin", 1234).masked()
        child = thread.spawn_thread(lambda it: it.complete(it.execute("python-step", pin)), "child")
        thread.complete(thread.wait_for_threads(SpawnedThreads.from_list(child)))

    async with deployed([python_step], PythonWorkflow("flow", flow)) as client:
        with pytest.raises(MaskedValue):
            await (await client.start("flow")).result(timeout=SECONDS)
