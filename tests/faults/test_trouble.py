"""The server's log alone shows an operator what happened."""

from pathlib import Path

import pytest

from tests.faults.test_full_disk import disk as disk
from tests.faults.trouble import FaultRunner, ProcessRecord, read_log


@pytest.mark.slow
@pytest.mark.timeout(300)
def test_the_log_shows_what_happened(disk: Path) -> None:
    """A killed process logs nothing, so the next start reports the kill."""
    runner = FaultRunner(disk, seed=1)
    try:
        runner.run_process(["fill", "hang_up", "jump"], "killed")
        runner.run_process(["run"], "lost")
        runner.run_process(["run"], "stopped")
        runner.verify()
    finally:
        runner.server.kill()
        runner.script.close()


def test_process_records_are_read_from_the_log() -> None:
    """Each record contains only events that are in the log."""
    lines = [
        "process 1 is starting; settings: x",
        "the disk is nearly full: new runs are refused",
        "saved a backup of 1 MiB in x",
    ]
    for number in (2, 3):
        lines += [
            f"process {number} is starting; settings: x",
            "this server was restored from a backup or recovered at noon",
        ]
    lines += ["the previous process 2 was killed or crashed", "SIGHUP: the log continues", "stopped"]
    assert read_log("\n".join(f'{{"message": "{line}"}}' for line in lines)) == [
        ProcessRecord(was_full=True, backups=1, end="lost"),
        ProcessRecord(was_restored=True, end="killed"),
        ProcessRecord(hang_ups=1, end="stopped"),
    ]
