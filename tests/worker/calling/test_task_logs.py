"""What a task logs is stored with its attempt: bounded, masked, and with a switch (09/PY-1285, 01/MSK-7)."""

import asyncio
import logging
import re
import tracemalloc
from typing import Any
from urllib.parse import quote, urlencode

import pytest

from littlehorse.client import AsyncClient
from littlehorse.config import LHConfig
from littlehorse.durable import deploy, task
from littlehorse.model import ListTaskRunsRequest, VariableValue, VarNameAndVal
from littlehorse.testing import Server
from littlehorse.worker import Workers
from littlehorse.worker.calling.masked_texts import TEXTS_MAX, MaskedTexts
from littlehorse.worker.calling.task_log import TaskLog

logger = logging.getLogger("shop.payments")
logger.setLevel(logging.DEBUG)
logger.addFilter(lambda record: record.msg != "filtered")


def write_lines(name: str, code: str) -> None:
    logger.debug("too fine")
    logger.info("%s has the code %s", name, code)
    logger.info("filtered")
    logger.handle(logger.makeRecord("library", logging.ERROR, pytest.__file__, 1, "of a library", (), None))
    if name == "failing":
        raise ValueError("no")


@task(masked="code", reveals=True, retries=1)
async def in_loop(name: str, code: str) -> None:
    await asyncio.sleep(0)
    write_lines(name, code)


@task(masked="code", reveals=True)
def in_thread(name: str, code: str) -> None:
    write_lines(name, code)


@task(masked="code", reveals=True)
def in_process(name: str, code: str) -> None:
    write_lines(name, code)


BATCHERS: list[asyncio.Task[None]] = []


@task(masked="code", reveals=True)
async def in_branches(name: str, code: str) -> None:
    async def write(text: str, seconds: float) -> None:
        write_lines(text, code)
        await asyncio.sleep(seconds)

    BATCHERS.append(asyncio.create_task(write("another run", 3600)))
    await asyncio.create_task(write(name, 0))


def logs_of(*calls: tuple[Any, str]) -> list[list[str]]:
    """Runs jobs at the same time, and returns the logs of their attempts without the times."""

    async def run() -> list[Any]:
        tasks = list(dict.fromkeys(each for each, _ in calls))
        deploy(*tasks)
        async with Workers(tasks, in_processes=["in-process"] * (in_process in tasks)), AsyncClient() as client:
            runs = [await client.run_task(each, name, "12") for each, name in calls]
            await asyncio.gather(*(each.wait(60) for each in runs))
        return runs

    found = (LHConfig().stub().ListTaskRuns(ListTaskRunsRequest(wf_run_id=it.wf_run_id)) for it in asyncio.run(run()))
    return [[re.sub(r"^\[[-\d :.]+\] ", "", it.log_output.str) for it in each.results[0].attempts] for each in found]


def test_each_attempt_has_the_records_of_its_own_code(lh_server: Server) -> None:
    calls = (
        (in_loop, "ann"),
        (in_loop, "failing"),
        (in_thread, "bob"),
        (in_process, "cy"),
        (in_process, "di"),
        (in_branches, "ed"),
    )
    assert logs_of(*calls) == [[f"INFO {name} has the code *****"] * (1 + (name == "failing")) for _, name in calls]


def test_the_level_is_a_setting(lh_server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("LHW_TASK_LOG_LEVEL", "off")
    assert logs_of((in_loop, "ann")) == [[""]]
    monkeypatch.setenv("LHW_TASK_LOG_LEVEL", "loud")
    with pytest.raises(ValueError, match=r"LHW_TASK_LOG_LEVEL.*set it to DEBUG"):
        Workers([in_loop])


def test_only_the_ends_of_a_long_log_are_kept() -> None:
    log = TaskLog()
    tracemalloc.start()
    for number in range(1_000):
        log.add_lines(f"{number:é>4999}".encode())
    size, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    total = len("\n".join(f"{number:é>4999}" for number in range(1_000)).encode())
    assert size < 1_000_000
    assert re.fullmatch(rf"(?s).*é0\n.* of {total:,} bytes are left out.*é999", log.text(64 * 1024))


@pytest.mark.parametrize(("count", "last"), [(8, "ValueError: *****, not 70"), (TEXTS_MAX, "ValueError: *****")])
def test_a_traceback_keeps_its_frames(count: int, last: str) -> None:
    """A short value is masked as a word; with too many values, the whole message is."""
    masked = MaskedTexts([VarNameAndVal(value=VariableValue(json_arr=str(list(range(count)))), masked=True)])
    frames = 'Traceback (most recent call last):\n  File "a.py", line 7, in pay\n    check(items[7])\n'
    assert masked.mask(f"{frames}ValueError: 7, not 70") == frames + last


def test_encoded_forms_are_masked() -> None:
    secret = "jörg k@example.com/1"
    masked = MaskedTexts([VarNameAndVal(value=VariableValue(str=secret), masked=True)])
    for text in (urlencode({"to": secret}), quote(secret), ascii(secret), str(secret.encode())):
        assert "example" not in masked.mask(text), text


def test_an_unreadable_input_masks_the_whole_message() -> None:
    masked = MaskedTexts([VarNameAndVal(value=VariableValue(utc_timestamp={"seconds": 2**60}), masked=True)])
    assert masked.mask(f"{2**60} is too late") == "*****"
