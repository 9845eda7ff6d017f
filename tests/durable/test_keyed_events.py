"""A run receives each event of a key once and in order, as a DirectRun does (05/E-86, E-87, E-88)."""

import asyncio
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from littlehorse.client import InvalidRequest
from littlehorse.durable import DirectRun, emit, receive, workflow
from littlehorse.testing import until as eventually
from tests.durable.waiting_server import Site, site_with


@workflow
async def instalments(number: str, count: int) -> list[int]:
    amounts: list[int] = []
    while len(amounts) < count:
        amount = await receive("instalment", int, key=number)
        amounts.append(amount)
    return amounts


@workflow
async def impatient(number: str) -> list[int]:
    try:
        await asyncio.wait_for(receive("instalment", int, key=number), 0.01)
    except TimeoutError:
        await emit("late")
    first, second = await asyncio.gather(receive("instalment", int, key=number), receive("instalment", int, key=number))
    return [first, second, await receive("instalment", int, key=number)]


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    with site_with([instalments, impatient], tmp_path_factory.mktemp("keyed")) as found:
        yield found


def test_each_event_counts_once_for_each_run(site: Site) -> None:
    send = site.client.send_event
    assert send("instalment", "a", 10)
    assert send("instalment", "a", 10, event_id="transfer/2")
    run = site.client.start(instalments, "a", 4)
    eventually(lambda: run.variable("amounts") == [10, 10])
    repeated = send("instalment", "a", 10, event_id="transfer/2")
    assert (bool(repeated), repeated.runs) == (False, (run.id,))
    with pytest.raises(InvalidRequest, match="other content"):
        send("instalment", "a", 11, event_id="transfer/2")
    assert send("instalment", "a", 10)
    assert send("instalment", "a", 70)
    assert run.result(timeout=60) == [10, 10, 10, 70]
    assert site.client.start(instalments, "a", 4).result(timeout=60) == [10, 10, 10, 70]


def test_a_rerun_continues_after_the_events_of_its_history(site: Site) -> None:
    for amount in (1, 2, 3, 4):
        site.client.send_event("instalment", "b", amount)
    run = site.client.start(instalments, "b", 2)
    assert run.result(timeout=60) == [1, 2]
    assert run.rerun("instalment", variables={"count": 4}).result(timeout=60) == [1, 2, 3, 4]


def test_branches_share_the_events_that_a_cancelled_wait_has_left(site: Site) -> None:
    async def directly() -> list[int]:
        direct = DirectRun(impatient("c"))
        await asyncio.to_thread(eventually, lambda: direct.events)
        for amount in (1, 2, 3):
            direct.send_event("instalment", amount, correlation_key="c")
        return await direct.result()

    run = site.client.start(impatient, "c")
    run.event("late", timeout=60)
    for amount in (1, 2, 3):
        site.client.send_event("instalment", "c", amount)
    assert run.result(timeout=60) == asyncio.run(directly()) == [1, 2, 3]


def test_lh_sends_further_events(site: Site, tmp_path: Path) -> None:
    host, _, port = site.server.address.rpartition(":")
    environment = {**os.environ, "HOME": str(tmp_path), "LHC_API_HOST": host, "LHC_API_PORT": port}
    command = [str(Path(sys.executable).with_name("lh")), "correlated-events", "send", "d", "instalment", "6"]
    site.client.send_event("instalment", "d", 6, event_id="transfer/1")
    repeated = subprocess.run([*command, "--event-id", "transfer/1"], env=environment, capture_output=True, check=False)
    assert b"sent before" in repeated.stderr
    subprocess.run(command, env=environment, capture_output=True, check=True)
    site.client.send_event("instalment", "d", 7)
    assert site.client.start(instalments, "d", 3).result(timeout=60) == [6, 6, 7]
