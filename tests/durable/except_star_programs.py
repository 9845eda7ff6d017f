"""Workflows with `except*`, which are compared with CPython like those of `waiting_programs`."""

import asyncio

from littlehorse.durable import task, workflow
from tests.durable.waiting_programs import Declined, fail, note, sleeper, square


@workflow
async def except_star_takes_its_part_of_a_group() -> list[str]:
    found: list[str] = []
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(sleeper("a", ""))
            group.create_task(fail("b"))
    except* ValueError:
        found.append("unreachable")
    except* Declined as errors:
        found.append(f"{len(errors.exceptions)} {errors.exceptions[0]}")
    return found


@workflow
async def except_star_raises_again_what_it_leaves() -> str:
    try:
        try:
            await fail("a")
        except* Declined:
            await note("logged")
            raise
    except* Declined as errors:
        await note(str(errors))
    try:
        await square(-1)
    except* Declined:
        await note("unreachable")
    return "unreachable"


@task
async def fail_in_groups() -> None:
    inner = ExceptionGroup("inner", [Declined("b"), KeyError("c"), ExceptionGroup("innermost", [KeyError("d")])])
    raise ExceptionGroup("outer", [ValueError("a"), inner])


@workflow
async def except_star_splits_the_group_of_a_task() -> str:
    try:
        try:
            await fail_in_groups()
        except* Declined as errors:
            await note(f"{errors} {errors.exceptions[0]}")
        except* ValueError as errors:
            await note(f"{errors} {errors.exceptions[0]}")
            raise
    except* LookupError as errors:
        await note(f"{errors} {errors.exceptions[0]}")
    return "unreachable"


@workflow
async def except_star_splits_nested_task_groups() -> str:
    async def part() -> None:
        async with asyncio.TaskGroup() as inner:
            inner.create_task(fail("a"))

    try:
        async with asyncio.TaskGroup() as outer:
            outer.create_task(part())
    except* ValueError:
        await note("unreachable")
    except* Declined as errors:
        await note(f"{errors} {errors.exceptions[0]}")
    return "handled"
