"""A workflow that needs no worker gets the failure of its child as CPython would."""

import asyncio
from collections.abc import Iterator
from typing import Any

import pytest

from littlehorse.client import Client, RunFailed
from littlehorse.durable import deploy, task, workflow
from littlehorse.testing import Server
from tests.durable.background_workers import served

DOWN: set[str] = set()


class Declined(Exception): ...


@task(retries=0)
async def withdraw(way: str) -> int:
    if way in DOWN:
        raise ConnectionError(way)
    return 1


@workflow
async def withdrawal(way: str) -> int:
    if way == "declined":
        raise Declined(way)
    return await withdraw(way)


@workflow
async def ignoring(way: str) -> None:
    await withdrawal(way)


@workflow
async def continuing(way: str) -> int:
    await withdrawal(way)
    await asyncio.sleep(0)
    return 2


@workflow
async def catching(way: str) -> int:
    try:
        await withdrawal(way)
    except ConnectionError:
        return 0
    return 2


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, withdrawal) as client:
        deploy(ignoring, continuing, catching)
        yield client


@pytest.mark.parametrize(("parent", "result"), [(ignoring, None), (continuing, 2)], ids=["last", "first"])
def test_a_parent_fails_with_its_child_and_is_rescued(client: Client, parent: Any, result: int | None) -> None:
    """03/E-1590"""
    DOWN.add(parent.name)
    run = client.start(parent, parent.name)
    with pytest.raises(RunFailed) as raised:
        run.result(timeout=60)
    assert raised.value.classes[0].endswith("ConnectionError")
    DOWN.clear()
    run.rescue()
    assert run.result(timeout=60) == result
    assert client.start(parent, "declined").wait(60) == "EXCEPTION"


def test_a_parent_catches_only_what_it_names(client: Client) -> None:
    """03/E-1590"""
    DOWN.add("caught")
    assert client.start(catching, "caught").result(timeout=60) == 0
    assert client.start(catching, "declined").wait(60) == "EXCEPTION"
