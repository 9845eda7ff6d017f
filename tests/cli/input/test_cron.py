"""Parses cron expressions as they are typed and pasted (07/SC-4)."""

from __future__ import annotations

from collections.abc import Callable

import grpc
import pytest

from littlehorse.model import ScheduledWfRun, WfSpec
from tests.cli.conftest import CannedServer, Result

Lh = Callable[[str], Result]

TYPED = {
    "'0 9 * * MON-FRI'": "0 9 * * MON-FRI",
    "'  0  9 * *   mon-Fri '": "0 9 * * MON-FRI",
    "'0\t9\t*\t*\tMON'": "0 9 * * MON",
    "'\ufeff0\u00a09 * * MON\u2013FRI\r\n'": "0 9 * * MON-FRI",
    "'0 9 ＊ ＊ 1'": "0 9 * * 1",
    "'0 9 * * Monday, Wednesday - Friday'": "0 9 * * MON,WED-FRI",
    "'0 9 1 january,May *'": "0 9 1 JAN,MAY *",
    "'*/5 * * * *'": "*/5 * * * *",
    "0 9 '*' '*' MON-FRI": "0 9 * * MON-FRI",
    "'\"0 9 * * MON\"'": "0 9 * * MON",
    "@daily": "0 0 * * *",
}


@pytest.mark.parametrize(("typed", "expression"), TYPED.items())
def test_expressions_are_sent_in_one_form(canned: CannedServer, lh: Lh, typed: str, expression: str) -> None:
    """Any whitespace, abbreviated or full names in any case, with or without quotes."""
    canned.replies = {"GetLatestWfSpec": WfSpec(), "ScheduleWf": ScheduledWfRun()}
    for command in (f"schedule order {typed} --id s1", f"schedule order --id s1 {typed}"):
        result = lh(command)
        assert result.exit_code == 0, result.err
    assert [request.cron_expression for request in canned.requests("ScheduleWf")] == [expression] * 2


@pytest.mark.parametrize(
    ("typed", "reason"),
    [
        ("0 9 README.md docs python MON", "the shell replaced * with file names: put the expression in quotes"),
        ("'0 0 9 * * MON-FRI'", "remove the seconds or the year"),
        ("'0 9 * *'", "it has 4 fields, not minute, hour, day of month, month and day of week"),
        ("@reboot", "it has 1 field"),
        ("''", "it has 0 fields"),
    ],
)
def test_other_text_is_refused_with_an_example(canned: CannedServer, lh: Lh, typed: str, reason: str) -> None:
    """No request is sent."""
    result = lh(f"schedule order {typed}")
    assert result.exit_code == 2
    assert reason in result.err
    assert "'0 9 * * MON-FRI'" in result.err
    assert not canned.calls


def test_expressions_that_the_server_rejects_are_reported_with_an_example(canned: CannedServer, lh: Lh) -> None:
    """07/SC-4: the server validates the values."""
    refusal = "The cron expression '0 25 * * *' cannot be used: '25' is not a valid hour."
    canned.replies = {"GetLatestWfSpec": WfSpec(), "ScheduleWf": (grpc.StatusCode.INVALID_ARGUMENT, refusal)}
    result = lh("schedule order '0 25 * * *'")
    assert result.exit_code == 1
    assert result.err == f"lh: {refusal} A valid expression is '0 9 * * MON-FRI'.\n"
