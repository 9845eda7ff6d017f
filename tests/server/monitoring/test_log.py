"""Tests the content, format and destination of the log."""

from __future__ import annotations

import json
import logging
import re
import signal
import sys
from pathlib import Path
from typing import Any

import pytest

from littlehorse._server.monitoring.log_format import LineFormatter
from tests.server.processes import Start, address_of, ended
from tests.support.driver import eventually

pytest.importorskip("littlehorse._core", reason="the extension is not built")

LINE = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z (?:INFO|WARNING) littlehorse\.[\w.]+: \S.*")


def messages(log: str) -> list[str]:
    """Returns the messages of JSON lines; fails if a line has another format."""
    entries: list[dict[str, Any]] = [json.loads(line) for line in log.splitlines()]
    assert all({"time", "level", "logger", "message"} <= entry.keys() for entry in entries)
    return [entry["message"] for entry in entries]


def test_start_and_stop_are_logged(start: Start) -> None:
    """Start with its settings, readiness and stop have a line each, with a time in UTC."""
    process = start("--drain-seconds", "1")
    address = address_of(process)
    process.terminate()
    code, _, log = ended(process)
    assert code == 0
    lines = log.splitlines()
    assert all(LINE.fullmatch(line) for line in lines), log
    messages_ = [line.partition(": ")[2] for line in lines]
    assert f"process {process.pid} is starting; settings: " in messages_[0]
    assert "drain_seconds=1.0 (--drain-seconds)" in messages_[0]
    assert any(line.startswith(f"serving at {address}") for line in messages_)
    assert "SIGTERM: stopping" in messages_
    assert messages_[-1] == "stopped"


def test_lines_are_json_if_asked(start: Start) -> None:
    """All lines are JSON, including the last one before the exit."""
    process = start("--log-format", "json")
    address_of(process)
    assert "choose another --data-dir" in messages(ended(start("--log-format", "json"))[2])[-1]
    process.terminate()
    assert messages(ended(process)[2])[-1] == "stopped"


def test_an_exception_is_part_of_its_line() -> None:
    """Programs that read lines get the complete stack trace."""
    try:
        raise ValueError("two\nlines")
    except ValueError:
        record = logging.LogRecord("a", logging.ERROR, "", 0, "%s failed", ("it",), sys.exc_info())
    entry = json.loads(LineFormatter("json").format(record))
    assert entry["message"] == "it failed"
    assert entry["exception"].endswith("ValueError: two\nlines")


def test_a_log_file_is_opened_again_after_sighup(start: Start, tmp_path: Path) -> None:
    """As logrotate requires: the old file gets no more lines, and no line is lost."""
    file, old = tmp_path / "server.log", tmp_path / "server.log.1"
    process = start("--log-file", str(file))
    address_of(process)
    file.rename(old)
    process.send_signal(signal.SIGHUP)
    eventually(lambda: file.exists() and "SIGHUP: the log continues" in file.read_text(), "the new file is written")
    before = old.read_text()
    assert "serving at" in before
    process.terminate()
    assert ended(process) == (0, "", "")
    assert old.read_text() == before
    assert file.read_text().endswith(": stopped\n")


def test_a_failed_start_is_reported_in_the_file_and_on_standard_error(start: Start, tmp_path: Path) -> None:
    """The reason is written to the log file, and to standard error for a start by hand."""
    file = tmp_path / "server.log"
    address_of(start())
    _, _, err = ended(start("--log-file", str(file)))
    assert err.startswith("lh server start: ")
    assert "choose another --data-dir" in err
    assert "choose another --data-dir" in file.read_text()


def test_an_unwritable_log_file_is_reported(start: Start, tmp_path: Path) -> None:
    """It is reported before anything is opened, with the exit code for permanent errors."""
    code, _, err = ended(start("--log-file", str(tmp_path)))
    assert code == 78
    assert err == f"lh server start: The log cannot be written: {tmp_path}: Is a directory.\n"
