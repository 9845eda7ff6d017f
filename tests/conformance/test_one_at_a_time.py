"""Runs that must not overlap also take turns after a rescue, a rerun and a replacement."""

import threading
from collections.abc import Iterator

import pytest

from littlehorse.client import Client, Run
from littlehorse.durable import Limit, receive, task, workflow
from littlehorse.testing import Server, until
from tests.durable.background_workers import served

SECONDS = 60
LEDGER: list[str] = []
BANK_IS_UP = threading.Event()
MAY_RETURN = threading.Event()


@task
def note(entry: str) -> None:
    if not BANK_IS_UP.is_set():
        raise ConnectionError("the bank is down")
    LEDGER.append(entry)


@workflow
async def billing() -> None:
    await note("begin")
    await receive("checked", bool)
    await note("end")


@task
def export(name: str) -> None:
    LEDGER.append(f"begin {name}")
    MAY_RETURN.wait(SECONDS)
    LEDGER.append(f"end {name}")


@workflow
async def report(name: str) -> None:
    await export(name)


@pytest.fixture
def client(lh_server: Server) -> Iterator[Client]:
    LEDGER.clear()
    BANK_IS_UP.clear()
    MAY_RETURN.clear()
    with served(lh_server, billing, report) as client:
        yield client
        MAY_RETURN.set()


def has_reached(*entries: str) -> None:
    until(lambda: list(entries) == LEDGER, f"the ledger {entries}")


def finish(run: Run[None]) -> None:
    run.send_event("checked", True)
    run.result(timeout=SECONDS)


@pytest.mark.parametrize("repair", ["rescue", "rerun"])
@pytest.mark.parametrize("overlap", ["wait", "skip"])
def test_a_repaired_run_takes_turns_with_the_other_runs_of_its_schedule(
    client: Client, lh_server: Server, overlap: str, repair: str
) -> None:
    """07/E-7042"""
    schedule = client.schedule(billing, "0 0 29 2 *", overlap=overlap)

    def start() -> Run[None]:
        key = f"run-{len(schedule.status().starts)}"
        schedule.run_now(key=key)
        until(lambda: all(it.outcome == "started" for it in schedule.status().starts), "the start")
        return until(lambda: next((run for run in client.runs(billing) if run.id == key), None), "the run")

    first = start()
    assert first.wait(SECONDS) == "ERROR"
    BANK_IS_UP.set()
    second = start()
    has_reached("begin")

    if repair == "rescue":
        first.rescue()
    else:
        first = first.rerun("note")
    lh_server.skip(seconds=1)
    assert (first.status(), LEDGER) == ("STARTING", ["begin"])
    finish(second)
    has_reached("begin", "end", "begin")

    third = start() if repair == "rescue" else None
    if third is not None:
        assert third.status() == "STARTING"
    finish(first)
    if third is not None:
        finish(third)
    assert ["begin", "end"] * (3 if third else 2) == LEDGER


def test_the_rescued_run_of_a_schedule_with_overlaps_continues_at_once(client: Client) -> None:
    """07/E-7042"""
    schedule = client.schedule(billing, "0 0 29 2 *", overlap="allow")
    schedule.run_now()
    first = until(lambda: next(client.runs(billing, status="ERROR"), None), "the failure")
    BANK_IS_UP.set()
    schedule.run_now()
    has_reached("begin")
    first.rescue()
    has_reached("begin", "begin")


@pytest.mark.parametrize("force", [False, True])
def test_a_run_waits_for_the_task_of_the_run_whose_place_it_takes(
    client: Client, lh_server: Server, force: bool
) -> None:
    """04/E-7043"""
    client.put_limit(Limit("one-report", workflow=report, running=1, when_full="wait" if force else "replace"))
    first = client.start(report, "first")
    has_reached("begin first")
    second = client.start(report, "second")
    if force:
        first.cancel(force=True)
    assert first.wait(SECONDS) == "EXCEPTION"
    lh_server.skip(seconds=1)
    assert second.status() == "STARTING"
    MAY_RETURN.set()
    second.result(timeout=SECONDS)
    assert LEDGER == ["begin first", "end first", "begin second", "end second"]
