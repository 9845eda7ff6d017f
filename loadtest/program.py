"""The workflow that Locust's users start. Its worker is a separate process, so that Locust does not delay the tasks."""

from littlehorse.durable import task, workflow


@task
async def locust_step(value: str) -> str:
    """Returns its input."""
    return value


@workflow
async def locust_run(value: str) -> str:
    """Passes a value through three tasks."""
    for _ in range(3):
        value = await locust_step(value)
    return value
