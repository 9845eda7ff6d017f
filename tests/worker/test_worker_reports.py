"""Long texts and large results: the limits of a report, and how it is shortened."""

import asyncio
from typing import Any

import pytest

import littlehorse.worker
from littlehorse._text.truncation import truncate_text
from littlehorse.exceptions import LHTaskException
from littlehorse.model import ReportTaskRun, TaskStatus
from littlehorse.worker import WorkerContext
from littlehorse.worker.reports import text_limit
from tests.worker.fake_server import scheduled
from tests.worker.working import report_of, task_def, working

pytestmark = pytest.mark.usefixtures("transport")

LONG = "x" * 1_000_000


def test_long_texts_are_cut_in_the_middle() -> None:
    """04/TW-47: with a note about the missing part, at character boundaries."""
    assert truncate_text("ü" * 10, 20) == "ü" * 10
    short = truncate_text(f"first {'ü' * 1000} last", 101)
    assert short.startswith("first üü")
    assert short.endswith("üü last")
    assert "\n[... 1,911 of 2,011 bytes are left out here ...]\n" in short
    assert len(short.encode()) < 160


def test_long_texts_of_many_attempts_fit_into_one_record() -> None:
    """04/TW-47, TW-55: otherwise a task whose retries log a lot would not get all its attempts."""
    texts = [
        len(truncate_text(LONG, text_limit(limit, attempt)))
        for attempt in range(200)
        for limit in (littlehorse.worker.ERROR_MAX_BYTES, littlehorse.worker.LOG_MAX_BYTES)
    ]
    assert sum(texts) < 1_000_000
    assert min(texts) > 1_000


def test_a_long_error_is_an_ordinary_failure() -> None:
    """04/TW-47, TW-55: the attempt has failed and is retried, and its cause is readable."""

    async def crash() -> None:
        raise ValueError(LONG)

    report = report_of(crash, task_def())
    assert report.status == TaskStatus.TASK_FAILED
    assert report.ByteSize() < 30_000
    assert "in crash" in report.error.message
    assert "bytes are left out here" in report.error.message


def test_a_long_log_does_not_fail_its_task() -> None:
    """04/TW-47: nor does the long message of a business exception change its type."""

    async def talkative(context: WorkerContext) -> str:
        context.log(LONG)
        return "done"

    async def refuse() -> None:
        raise LHTaskException("no-stock", LONG)

    report = report_of(talkative, task_def())
    assert (report.status, report.output.str) == (TaskStatus.TASK_SUCCESS, "done")
    assert "bytes are left out here" in report.log_output.str
    assert report.ByteSize() < 70_000
    report = report_of(refuse, task_def())
    assert (report.status, report.exception.name) == (TaskStatus.TASK_EXCEPTION, "no-stock")
    assert report.ByteSize() < 30_000


@pytest.mark.parametrize("limited_by", ["worker", "server"])
def test_a_result_that_no_server_reads(limited_by: str, monkeypatch: pytest.MonkeyPatch) -> None:
    """04/TW-49: reported at once as an error without retries, also if the server's limit is lower than the worker's."""
    limit, length = (1_000, 2_000) if limited_by == "worker" else (10**9, 5_000_000)
    monkeypatch.setattr(littlehorse.worker, "REPORT_MAX_BYTES", limit)

    async def big() -> str:
        return "r" * length

    async def scenario() -> ReportTaskRun:
        async with working(big, task_def()) as (server, _):
            await server.until(lambda: bool(server.waiting))
            server.deliver(scheduled(1))
            await server.until(lambda: bool(server.reports))
            return server.reports[0]

    report = asyncio.run(scenario())
    assert report.status == TaskStatus.TASK_OUTPUT_SERDE_ERROR
    assert f"The result is too large: its message has {length:,}"[:-2] in report.error.message
    assert f"A server reads at most {limit:,} bytes" in report.error.message
    assert "stores values of up to 3,145,728" in report.error.message
    assert not report.HasField("output")


def test_a_checkpoint_that_no_server_reads() -> None:
    """04/TW-69: the step has been completed, so another attempt must not repeat it."""

    async def task(context: WorkerContext) -> Any:
        return await context.execute_and_checkpoint(lambda checkpoint: "r" * 5_000_000)

    report = report_of(task, task_def())
    assert report.status == TaskStatus.TASK_OUTPUT_SERDE_ERROR
    assert "The result of a checkpoint is too large" in report.error.message
