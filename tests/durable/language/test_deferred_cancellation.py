"""If cancelled work ends anyway, the cancellation spares the cleanup that follows, and hits the next other `await`."""

import asyncio
import contextlib
import sys
from collections.abc import AsyncIterator, Iterator

import pytest

from littlehorse.durable import workflow
from littlehorse.model import VariableValue
from tests.durable.language.changes import echo
from tests.durable.simulated.deferral import deferring_groups
from tests.durable.simulated.reference import in_cpython
from tests.durable.simulated.runs import Failed, SimulatedRun, simulate
from tests.durable.simulated.schedule import Open
from tests.durable.simulated.workers import Mode


@contextlib.asynccontextmanager
async def held(log: list[int]) -> AsyncIterator[None]:
    yield
    log.append(await echo(2))


def in_a_handler() -> Iterator[None]:
    try:
        raise KeyError
    except KeyError:
        yield


async def pay(shape: str, log: list[int]) -> None:
    if shape == "finally":
        try:
            log.append(await echo(1))
        finally:
            log.append(await echo(2))
            log.extend(await asyncio.gather(echo(3)))
    elif shape == "with":
        async with held(log):
            log.append(await echo(1))
    elif shape == "except":
        try:
            log.append(await echo(1))
            raise KeyError
        except KeyError:
            log.append(await echo(2))
    elif shape == "caught failure":
        try:
            await echo(-1)
        except ValueError:
            log.append(await echo(2))
    elif shape == "retried failure":
        for number in (-1, 1):
            try:
                with contextlib.suppress(ValueError):
                    log.append(await echo(number))
            finally:
                log.append(0)
    elif shape == "suspended generator":
        log.append(await echo(1))
        next(generator := in_a_handler())
    elif shape == "finished generator":
        next(generator := in_a_handler())
        try:
            log.append(await echo(1))
        finally:
            next(generator, None)
            log.append(await echo(2))
    elif shape == "group":
        async with asyncio.TaskGroup() as group:
            group.create_task(asyncio.Event().wait())
            log.append(await echo(1))
    else:
        try:
            pass
        finally:
            log.append(await echo(1))
            log.append(await echo(8))
    log.append(await echo(9))


@workflow
async def cancels(shape: str) -> list[int]:
    log: list[int] = []
    first, paying = asyncio.create_task(echo(0)), asyncio.create_task(pay(shape, log))
    await first
    paying.cancel()
    await asyncio.wait([paying])
    return log if paying.cancelled() else []


EXPECTED = {"finally": [1, 2, 3], "with": [1, 2], "except": [1, 2], "group": [1], "in an earlier finally": [1]}
EXPECTED |= {"suspended generator": [1], "finished generator": [1, 2], "caught failure": [2], "retried failure": [0, 0]}


@pytest.mark.parametrize("shape", EXPECTED)
def test_cleanup_is_spared(shape: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Open, "is_interruptible", False)
    assert [simulate(cancels, shape, mode=mode) for mode in Mode] == [EXPECTED[shape]] * len(Mode)
    assert in_cpython(cancels, shape) == EXPECTED[shape]


class CancelledLate(SimulatedRun):
    """The run is cancelled when its first operation has ended, before an activation has got that."""

    def fill_inbox(self) -> None:
        super().fill_inbox()
        if self.schedule.count == 1:
            self.cancel()


@workflow
async def pays(shape: str, where: str) -> None:
    log: list[int] = []
    if where == "itself":
        await pay(shape, log)
    elif where == "gather":
        await asyncio.gather(pay(shape, log))
    else:
        async with asyncio.TaskGroup() as group:
            group.create_task(pay(shape, log))


@pytest.mark.parametrize("where", ["itself", "gather", "group"])
@pytest.mark.parametrize("shape", EXPECTED)
def test_a_cancellation_right_behind_a_result_spares_the_same(shape: str, where: str) -> None:
    """03/E-1972"""
    for mode in Mode:
        run = CancelledLate(pays, mode)
        with pytest.raises(Failed, match="CancelledError"):
            run.run({"shape": VariableValue(str=shape), "where": VariableValue(str=where)})
        assert run.variable("log") == EXPECTED[shape]


async def fail_in_a_group(log: list[int]) -> None:
    try:
        async with asyncio.TaskGroup():
            try:
                await asyncio.Event().wait()
            finally:
                raise KeyError
    except* KeyError:
        log.append(await echo(1))
    log.append(await echo(9))


@workflow
async def cancels_a_failing_group() -> list[int]:
    log: list[int] = []
    failing = asyncio.create_task(fail_in_a_group(log))
    await echo(0)
    failing.cancel()
    await asyncio.wait([failing])
    return log


def test_a_cancellation_that_the_errors_of_a_group_have_replaced_spares_cleanup() -> None:
    assert simulate(cancels_a_failing_group) == [1]
    assert in_cpython(cancels_a_failing_group) == ([] if sys.version_info >= (3, 13) else [1, 9])
    with deferring_groups():
        assert in_cpython(cancels_a_failing_group) == [1]


@workflow
async def cancels_twice() -> str:
    first, paying = asyncio.create_task(echo(0)), asyncio.create_task(pay("finally", []))
    await first
    paying.cancel("first")
    paying.cancel("second")
    try:
        await paying
    except asyncio.CancelledError as error:
        return str(error)
    return "not cancelled"


@pytest.mark.parametrize("is_interruptible", [False, True])
def test_the_first_message_of_a_cancellation_is_raised(is_interruptible: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Open, "is_interruptible", is_interruptible)
    assert simulate(cancels_twice) == in_cpython(cancels_twice) == "first"
