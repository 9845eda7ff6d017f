"""Prints how long `explore` takes for ten tasks with two faults, in sequence and at once. It uses one core."""

import asyncio
import time

from littlehorse.durable import WorkflowDefinition, task, workflow
from littlehorse.testing import World, explore

TASKS = 10


@task(retries=3)
async def step(number: int) -> int:
    """Does nothing, so that the time is that of the search."""
    return number


@workflow
async def sequential(count: int) -> int:
    """Calls the tasks one after the other."""
    total = 0
    for number in range(count):
        total += await step(number)
    return total


@workflow
async def concurrent(count: int) -> int:
    """Calls all tasks at once."""
    return sum(await asyncio.gather(*[step(number) for number in range(count)]))


def measure(definition: WorkflowDefinition[[int], int]) -> None:
    """Explores a workflow, including its compilation."""

    @explore(faults=2)
    def test(world: World) -> None:
        world.allow(step)
        run = world.run(definition, TASKS)
        assert run.is_cancelled or run.result() == sum(range(TASKS))

    began = time.perf_counter()
    processor_began = time.process_time()
    test()
    processor_seconds = time.process_time() - processor_began
    print(f"{definition.name}: {time.perf_counter() - began:.2f} s, {processor_seconds:.2f} s of processor time")


if __name__ == "__main__":
    measure(sequential)
    measure(concurrent)
