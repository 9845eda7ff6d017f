"""The spans of runs, from the application through the server to the task function."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import Any, TypeVar

from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider

from littlehorse.client import AsyncClient, Client
from littlehorse.config import LHConfig
from littlehorse.durable import receive, task, workflow
from littlehorse.model import DeleteWfRunRequest
from littlehorse.testing import Server
from littlehorse.worker import Workers
from tests.server.traces.collector import Collector
from tests.server.traces.functions import current_span
from tests.support.driver import DEADLINE_SECONDS, eventually

T = TypeVar("T")

TRACER = TracerProvider(shutdown_on_exit=False).get_tracer("shop")
OUTAGES: dict[str, int] = {}
"""Number of further attempts that fail, by order."""
CHECKOUT_TREE = [
    "run checkout",
    "  start checkout",
    "  step charge",
    "    attempt charge TASK_FAILED",
    "    attempt charge",
    "  run shipping",
    "    start shipping",
    "    step pack",
    "      attempt pack",
    "  step shipping",
]
"""The trace of a checkout whose first attempt to charge fails."""


@task(retries=1)
async def charge(order: str) -> str:
    if OUTAGES.get(order, 0) > 0:
        OUTAGES[order] -= 1
        raise ConnectionError("the bank is down")
    return current_span()


@task
def pack() -> str:
    return current_span()


@workflow
async def shipping() -> str:
    return await pack()


@workflow
async def checkout(order: str) -> list[str]:
    receipt = await charge(order)
    parcel = await shipping()
    return [receipt, parcel]


@workflow
async def subscription() -> str:
    await pack()
    await asyncio.sleep(90 * 24 * 3600)
    return await receive("renewed", str)


@workflow
async def renewal(order: str) -> None:
    await asyncio.gather(receive("renewed", str), charge(order))


@workflow
async def wholesale(parcels: int) -> None:
    await asyncio.gather(*[pack() for _ in range(parcels)])


@task(masked=["card", "return"])
async def authorize(card: str) -> str:
    raise ValueError(f"refused: {card}, or backwards {card[::-1]}")


@workflow(masked=["card"])
async def payment(card: str, note: str) -> None:
    await authorize(card)


def with_workers(server: Server, scenario: Callable[[AsyncClient], Awaitable[T]], *definitions: Any) -> T:
    """Runs a scenario while workers serve these workflows."""

    async def run() -> T:
        async with server.workers(*definitions), AsyncClient() as client:
            return await scenario(client)

    return asyncio.run(run())


def test_one_trace_leads_from_the_caller_into_the_functions(server: Server, collector: Collector) -> None:
    """03/E-1143: attempts and the child run belong to it, and no activation does. Functions continue it."""
    OUTAGES["a"] = 1

    async def scenario(client: AsyncClient) -> tuple[str, str, list[str]]:
        with TRACER.start_as_current_span("POST /orders"):
            caller, run = current_span(), await client.start(checkout, "a")
        return caller, run.id, await run.result(timeout=DEADLINE_SECONDS)

    caller, run_id, seen = with_workers(server, scenario, checkout)
    root = collector.wait_for("run checkout", run_id)
    assert f"{root.trace}-{root.parent}" == caller
    assert collector.tree(root) == CHECKOUT_TREE
    attempts = [span for span in collector.of_trace(root.trace) if span.name.startswith("attempt")]
    assert seen == [f"{span.trace}-{span.id}" for span in attempts[1:]]
    assert [span.attributes["littlehorse.attempt.number"] for span in attempts] == [0, 1, 0]
    assert root.resource["service.name"] == "littlehorse"
    assert root.attributes == {
        "littlehorse.tenant": "default",
        "littlehorse.workflow.name": "checkout",
        "littlehorse.workflow.version": "0.0",
        "littlehorse.run.id": run_id,
        "littlehorse.status": "COMPLETED",
    }


def test_a_function_in_a_process_continues_the_trace(server: Server, collector: Collector) -> None:
    """The next task of the process gets the context of its own caller, who has not sampled the trace."""
    unsampled = trace.NonRecordingSpan(trace.SpanContext(1, 1, is_remote=True))

    async def scenario() -> tuple[str, str, str]:
        functions = {"current-span": current_span}
        async with Workers(functions, in_processes=list(functions), concurrency=1) as workers, AsyncClient() as client:
            await workers.ready()
            traced = await client.run_task("current-span")
            seen = await traced.result(timeout=DEADLINE_SECONDS)
            with trace.use_span(unsampled):
                untraced = await client.run_task("current-span")
            return traced.id, seen, await untraced.result(timeout=DEADLINE_SECONDS)

    run_id, seen, seen_without_trace = asyncio.run(scenario())
    attempt = collector.wait_for("attempt current-span", run_id)
    assert (seen, seen_without_trace) == (f"{attempt.trace}-{attempt.id}", f"{1:032}-{1:016}")


@task
async def current_context() -> str:
    context = trace.get_current_span().get_span_context()
    return f"{current_span()} {context.trace_flags.sampled} {context.trace_state.to_header()}"


@workflow
async def inner_context() -> str:
    return await current_context()


@workflow
async def contexts() -> list[str]:
    return [await current_context(), await inner_context()]


def test_the_decision_not_to_sample_reaches_the_tasks_of_a_run_and_its_children(server: Server) -> None:
    caller = trace.SpanContext(7, 8, is_remote=True, trace_state=trace.TraceState([("shop", "a")]))

    async def scenario() -> list[str]:
        async with server.workers(contexts), AsyncClient() as client:
            with trace.use_span(trace.NonRecordingSpan(caller)):
                run = await client.start(contexts)
            return await run.result(timeout=DEADLINE_SECONDS)

    assert asyncio.run(scenario()) == [f"{7:032}-{8:016} False shop=a"] * 2


def test_every_way_to_start_sends_the_context(server: Server, collector: Collector) -> None:
    """Single and bulk starts, of both clients."""

    async def scenario(client: AsyncClient) -> list[str]:
        with TRACER.start_as_current_span("import"), Client() as blocking:
            ids = [current_span(), blocking.start(shipping).id]
            ids += [run.id for run in blocking.start_many([blocking.workflow(shipping).prepare()])]
            ids += [run.id for run in await client.start_many([client.workflow(shipping).prepare()])]
        return ids

    caller, *run_ids = with_workers(server, scenario, shipping)
    traces = [collector.wait_for("start shipping", run_id).trace for run_id in run_ids]
    assert traces == [caller[:32]] * 3


def test_each_of_many_parallel_steps_has_one_span(server: Server, collector: Collector) -> None:
    """Their threads are archived, and their NodeRuns leave the record of the run."""

    async def scenario(client: AsyncClient) -> str:
        run = await client.start(wholesale, 150)
        await run.result(timeout=3 * DEADLINE_SECONDS)
        return run.id

    lines = collector.tree(collector.wait_for("run wholesale", with_workers(server, scenario, wholesale)))
    assert (lines.count("  step pack"), lines.count("    attempt pack")) == (150, 150)


def test_a_long_run_is_visible_before_its_end(server: Server, collector: Collector) -> None:
    """Its spans have the times of the server's clock. A cancellation ends them, and is no error."""

    async def scenario(client: AsyncClient) -> str:
        run = await client.start(subscription)
        await asyncio.to_thread(collector.wait_for, "step pack", run.id)
        return run.id

    run_id = with_workers(server, scenario, subscription)
    start = collector.wait_for("start subscription", run_id)
    server.skip(days=100)
    sleep = collector.wait_for("step sleep", run_id).message
    # The time counts from the activation, which precedes the step.
    assert (
        round(timedelta(seconds=(sleep.end_time_unix_nano - sleep.start_time_unix_nano) / 1e9) / timedelta(hours=1))
        == 90 * 24
    )
    assert "run subscription" not in [span.name for span in collector.of_trace(start.trace)]
    with Client() as client:
        client.run_by_id(run_id).cancel()
    root = collector.wait_for("run subscription", run_id)
    assert (root.id, root.parent, root.outcome) == (start.parent, "", ("EXCEPTION", None))
    assert root.attributes["littlehorse.cancellation"] == "cancelled"
    assert root.message.start_time_unix_nano == start.message.start_time_unix_nano


def test_a_rescue_continues_the_trace_and_a_rerun_links_to_it(server: Server, collector: Collector) -> None:
    """The span that has ended with the error stays as it is, and the copied steps of the rerun have none."""
    OUTAGES["b"] = 2

    async def scenario(client: AsyncClient) -> tuple[str, str, str]:
        run = await client.start(checkout, "b")
        assert await run.wait(DEADLINE_SECONDS) == "ERROR"
        await run.rescue()
        await run.result(timeout=DEADLINE_SECONDS)
        with TRACER.start_as_current_span("repair"):
            caller, again = current_span(), await run.rerun("charge")
        await again.result(timeout=DEADLINE_SECONDS)
        return run.id, again.id, caller

    run_id, rerun_id, caller = with_workers(server, scenario, checkout)
    failed, rescued = (collector.wait_for("run checkout", run_id, count) for count in (1, 2))
    assert collector.tree(failed) == [
        "run checkout TASK_FAILURE",
        "  start checkout",
        "  step charge TASK_FAILURE",
        "    attempt charge TASK_FAILED",
        "    attempt charge TASK_FAILED",
    ]
    assert collector.tree(rescued)[:3] == ["run checkout", "  step charge", "    attempt charge"]
    assert (rescued.trace, rescued.links) == (failed.trace, [(failed.trace, failed.id)])
    rerun = collector.wait_for("run checkout", rerun_id)
    assert (f"{rerun.trace}-{rerun.parent}", rerun.links) == (caller, [(rescued.trace, rescued.id)])
    assert collector.tree(rerun)[:4] == ["run checkout", "  start checkout", "  step charge", "    attempt charge"]


def test_no_value_and_no_message_is_exported(server: Server, collector: Collector) -> None:
    """Not even an input without a mask is."""

    async def scenario(client: AsyncClient) -> str:
        run = await client.start(payment, "card-number", "private-note")
        assert await run.wait(DEADLINE_SECONDS) == "ERROR"
        assert "ValueError: *****" in str(await run.story())
        return run.id

    root = collector.wait_for("run payment", with_workers(server, scenario, payment))
    assert collector.tree(root)[2:] == ["  step authorize TASK_FAILURE", "    attempt authorize TASK_FAILED"]
    for text in (b"card-number", b"rebmun-drac", b"private-note", b"refused"):
        assert text not in b"".join(collector.bodies)


def test_a_deletion_ends_open_spans_without_the_id_of_the_run(server: Server, collector: Collector) -> None:
    """The id may be what an erasure has to remove."""

    async def scenario(client: AsyncClient) -> str:
        run = await client.start(renewal, "c")
        await asyncio.to_thread(collector.wait_for, "step charge", run.id)
        with LHConfig() as config:  # our client would cancel the run first
            config.stub().DeleteWfRun(DeleteWfRunRequest(id=run.wf_run_id))
        return run.id

    start = collector.wait_for("start renewal", with_workers(server, scenario, renewal))
    [root] = eventually(lambda: [span for span in collector.spans if span.id == start.parent], "the run's span arrives")
    assert {"run renewal DELETED", "  step renewed DELETED", "  step charge"} <= set(collector.tree(root))
    deleted = [span for span in collector.of_trace(root.trace) if span.outcome[0] == "DELETED"]
    assert not [span for span in deleted if "littlehorse.run.id" in span.attributes]


def test_each_run_of_a_schedule_has_a_trace_of_its_own(server: Server, collector: Collector) -> None:
    """It has no caller, so the sampler decides."""
    server.workers(subscription)
    earlier = len(collector.spans)
    with Client() as client:
        schedule = client.schedule(subscription, "* * * * *", overlap="allow")
        server.skip(minutes=2, patience=0.01)
        schedule.delete()

    def traces() -> set[str]:
        return {span.trace for span in collector.spans[earlier:] if span.name == "start subscription"}

    eventually(lambda: len(traces()) >= 2, "two traces arrive")
