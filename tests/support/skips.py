"""With LH_TEST_NO_SKIPS=1, a skipped test or module fails, unless `allowed_skips.txt` has its reason.

This plugin runs in every environment of the tests, so it imports only pytest and the standard library.
"""

import os
from collections.abc import Generator
from pathlib import Path

import pytest

ALLOWED = Path(__file__).with_name("allowed_skips.txt")


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport() -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Judges the skip of a test or of its fixture."""
    report = yield
    if not hasattr(report, "wasxfail"):
        _judge(report)
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report() -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    """Judges the skip of a whole module."""
    report = yield
    _judge(report)
    return report


def allowed_reasons() -> list[str]:
    """Returns the beginnings of the reasons for which a test may be skipped."""
    lines = ALLOWED.read_text("utf-8").splitlines()
    return [line for line in lines if line and not line.startswith("#")]


def _judge(report: pytest.TestReport | pytest.CollectReport) -> None:
    if not (report.skipped and os.environ.get("LH_TEST_NO_SKIPS") == "1"):
        return
    assert isinstance(report.longrepr, tuple)
    reason = report.longrepr[2].removeprefix("Skipped: ")
    if not reason.startswith(tuple(allowed_reasons())):
        report.outcome = "failed"
        report.longrepr = f"skipped for a reason that is not in {ALLOWED.name}: {reason}"
