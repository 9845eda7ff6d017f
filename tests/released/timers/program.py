"""The definitions of the saved timers and queues. They stand for a user's program, so never edit them."""

import asyncio

from littlehorse.durable import Limit, external_task, task, workflow
from littlehorse.model import ExponentialBackoffRetryPolicy, ThreadRetentionPolicy, WorkflowRetentionPolicy
from littlehorse.workflow import Workflow, WorkflowThread
from tests.released.timers.scenes import RATE_PERIOD, seconds_until

EXECUTED: list[str] = []


@task
async def plain_job(key: str) -> None:
    EXECUTED.append(key)


@task
async def paused_job(key: str) -> None:
    EXECUTED.append(key)


@task(limits=Limit("per-customer", by="customer", running=1, priority="urgency"))
async def limited_job(key: str, customer: str, urgency: int) -> None:
    EXECUTED.append(key)


@task(limits=Limit("rate", starts=f"1/{RATE_PERIOD.days}d"))
async def rated_job(key: str) -> None:
    EXECUTED.append(key)


JOBS = (plain_job, paused_job, limited_job, rated_job)


@external_task
async def unserved(text: str) -> str: ...


@workflow
async def abandon() -> str:
    try:
        async with asyncio.timeout(32_227_200):  # seconds_until("abandon"), as a literal for the server
            return await unserved("input")
    except TimeoutError:
        return "too late"


def task_retry(thread: WorkflowThread) -> None:
    delay_ms = 1000 * seconds_until("task-retry")
    backoff = ExponentialBackoffRetryPolicy(base_interval_ms=1, multiplier=2 * delay_ms, max_delay_ms=delay_ms)
    thread.execute("failing", "input", retries=2, exponential_backoff=backoff)


def user_task_trigger(thread: WorkflowThread) -> None:
    form = thread.assign_user_task("form", user_group="sales")
    thread.cancel_user_task_run_after(form, seconds_until("user-task-trigger"))


def archive(thread: WorkflowThread) -> None:
    policy = ThreadRetentionPolicy(seconds_after_thread_termination=seconds_until("archive"))
    thread.spawn_thread(lambda child: child.with_retention_policy(policy), "child")
    thread.wait_for_event("go")


def correlated(thread: WorkflowThread) -> None:
    thread.complete(thread.wait_for_event("paid", correlation_id=thread.declare_str("order").required()))


def wf_specs() -> list[Workflow]:
    """Returns the workflows that are made with the builder."""
    timeout = seconds_until("task-timeout")
    retention = WorkflowRetentionPolicy(seconds_after_wf_termination=seconds_until("retention"))

    def sleep(thread: WorkflowThread) -> None:
        thread.sleep(thread.declare_int("seconds", seconds_until("sleep")))

    def event_timeout(thread: WorkflowThread) -> None:
        thread.wait_for_event("go", timeout=seconds_until("event-timeout"))

    def task_timeout(thread: WorkflowThread) -> None:
        thread.execute("running", "input", timeout_seconds=timeout)

    def waiting(thread: WorkflowThread) -> None:
        thread.wait_for_event("go")

    def nothing(thread: WorkflowThread) -> None:
        """Ends at once."""

    functions = (sleep, event_timeout, task_timeout, waiting, task_retry, user_task_trigger, archive, correlated)
    return [
        *(Workflow(function.__name__.replace("_", "-"), function) for function in functions),
        Workflow("one-at-a-time", waiting),
        Workflow("scheduled", nothing),
        Workflow("retention", nothing).with_retention_policy(retention),
    ]
