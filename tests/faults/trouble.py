"""Tests a server with random faults, kills, restores, clock changes and log rotations; then checks its data and log.

`python -m tests.faults.trouble --minutes 10`. The log alone must show everything that happened. Needs root.
"""

from __future__ import annotations

import argparse
import json
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path

from tests.faults.backups import run_lh
from tests.faults.script import Script
from tests.faults.test_full_disk import (
    DISK_BYTES,
    FULL_BYTES,
    RESERVE_BYTES,
    ROOM_SECONDS,
    check_data_dir,
    fill,
    is_refused,
    mount,
    start_padded,
)
from tests.faults.wrong_clock import WrongClock
from tests.support.driver import ServerProcess, eventually

HOURS_S = 3 * 60 * 60
# Size of the disk while it has a backup and the restored data, too; both leave 256 MiB free.
ROOMY_BYTES = 1 << 30


@dataclass
class ProcessRecord:
    """Events during one process of the server: those that happened, or those that the log shows."""

    was_restored: bool = False
    backups: int = 0
    was_full: bool = False
    jumps: int = 0
    hang_ups: int = 0
    end: str = "stopped"


def read_log(log: str) -> list[ProcessRecord]:
    """Returns the records of all processes, read only from the server's log of JSON lines."""
    processes: list[ProcessRecord] = []
    origin = ""
    for line in log.splitlines():
        message = json.loads(line)["message"]
        if message.startswith("process ") and " is starting; " in message:
            processes.append(ProcessRecord(end="unknown"))
        elif message.endswith("was killed or crashed"):
            processes[-2].end = "killed"
        elif message.startswith("this server was restored from a backup or recovered at"):
            # The message is repeated at each later start.
            processes[-1].was_restored = message != origin
            if processes[-1].was_restored and processes[-2].end == "unknown":
                processes[-2].end = "lost"
            origin = message
        elif message.startswith("saved a backup of"):
            processes[-1].backups += 1
        elif message.startswith("the disk is nearly full"):
            processes[-1].was_full = True
        elif message.startswith("SIGHUP"):
            processes[-1].hang_ups += 1
        elif message.startswith(("the clock has jumped forward", "the clock was set back")):
            processes[-1].jumps += 1
        elif message == "stopped":
            processes[-1].end = "stopped"
    return processes


class FaultRunner:
    """Runs a server on a small disk, and causes faults."""

    def __init__(self, disk: Path, seed: int) -> None:
        self.server = ServerProcess(disk / "data", "--shards", "1", "--memory-limit", "64MiB", "--log-format", "json")
        compiler = WrongClock.compiler()
        self._clock = None if compiler is None else WrongClock(self.server, disk, compiler)
        self.processes: list[ProcessRecord] = []
        self.script = Script()
        self._disk = disk
        self._is_restored = False
        self._random = random.Random(seed)

    def run_random_process(self) -> None:
        """Runs one process with random faults and a random end."""
        faults = [self._random.choice(["run", "fill", "hang_up", "jump"]) for _ in range(3)]
        self.run_process(faults, self._random.choice(["killed", "stopped", "lost"]))

    def run_process(self, faults: list[str], end: str) -> None:
        """Runs one process with these faults and this end; `lost`: killed, and its data are restored from a backup."""
        self.start()
        self.script.define()
        for fault in faults:
            getattr(self, fault)()
        self.run()
        self.processes[-1].end = end
        if end == "lost":
            self.lose()
        elif end == "stopped":
            assert self.server.terminate() == 0
        else:
            self.server.kill()

    def start(self) -> None:
        """Starts another process."""
        self.script.connect(self.server.start())
        self.processes.append(ProcessRecord(was_restored=self._is_restored))
        self._is_restored = False

    def lose(self) -> None:
        """Loses the data right after a backup, and restores it."""
        backup = self._disk / "backup"
        self.resize(ROOMY_BYTES)
        run_lh("backups", "create", backup, address=self.server.address)
        self.processes[-1].backups += 1
        self.server.kill()
        shutil.rmtree(self.server.data_dir)
        run_lh("backups", "restore", backup, self.server.data_dir)
        self._is_restored = True
        shutil.rmtree(backup)
        self.resize(DISK_BYTES)

    def resize(self, disk_bytes: int) -> None:
        """Changes the size of the disk."""
        mounted = mount(self._disk, "remount", f"size={disk_bytes}")
        assert mounted.returncode == 0, mounted.stderr

    def run(self) -> None:
        """Starts some runs and completes tasks."""
        for _ in range(self._random.randrange(1, 10)):
            self.script.start("count")
            self.script.work()

    def hang_up(self) -> None:
        """Sends SIGHUP, as logrotate does."""
        before = self.server.log().count("SIGHUP")
        self.server.process.send_signal(signal.SIGHUP)
        eventually(lambda: self.server.log().count("SIGHUP") > before, "the log goes on")
        self.processes[-1].hang_ups += 1

    def jump(self) -> None:
        """Sets the clock ahead for a moment."""
        if self._clock is not None:
            self._clock.set_ahead(HOURS_S)
            eventually(lambda: read_log(self.server.log())[-1].jumps > self.processes[-1].jumps, "the jump is logged")
            self._clock.set_ahead(0)
            eventually(
                lambda: read_log(self.server.log())[-1].jumps > self.processes[-1].jumps + 1, "the correction is logged"
            )
            self.processes[-1].jumps += 2

    def fill(self) -> None:
        """Leaves no space for new runs until the log reports it, then frees space."""
        fill(self._disk, (RESERVE_BYTES + FULL_BYTES) // 2)
        eventually(lambda: is_refused(lambda: start_padded(self.script, "")), "new runs are refused")
        eventually(lambda: read_log(self.server.log())[-1].was_full, "the log tells of it")
        (self._disk / "filler").unlink()
        eventually(lambda: not is_refused(lambda: start_padded(self.script, "")), "there is room again", ROOM_SECONDS)
        self.processes[-1].was_full = True

    def verify(self) -> None:
        """Checks that nothing acknowledged is lost, the files are sound, and the log has all events."""
        self.start()
        self.script.check()
        assert self.server.terminate() == 0
        check_data_dir(self.server)
        assert read_log(self.server.log()) == self.processes


def main() -> int:
    """Causes random faults for some minutes; returns the exit code."""
    parser = argparse.ArgumentParser(prog="tests.faults.trouble", description=__doc__)
    parser.add_argument("--minutes", type=float, default=10)
    parser.add_argument("--seed", type=int, default=1)
    chosen = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="lh-trouble-") as folder:
        mounted = mount(Path(folder), f"size={DISK_BYTES}")
        if mounted.returncode != 0:
            print(f"a small disk cannot be mounted here: {mounted.stderr.strip()}", file=sys.stderr)
            return 2
        runner = FaultRunner(Path(folder), chosen.seed)
        try:
            until = time.monotonic() + chosen.minutes * 60
            while time.monotonic() < until:
                runner.run_random_process()
            runner.verify()
        finally:
            runner.server.kill()
            runner.script.close()
            subprocess.run(["umount", "--lazy", folder], check=True)
    processes = runner.processes
    happened = {
        "kills": [process.end for process in processes].count("killed"),
        "losses of the data": [process.end for process in processes].count("lost"),
        "restores": sum(process.was_restored for process in processes),
        "stops": [process.end for process in processes].count("stopped"),
        "processes with a full disk": sum(process.was_full for process in processes),
        "jumps of the clock": sum(process.jumps for process in processes),
        "hang-ups": sum(process.hang_ups for process in processes),
        "runs": len(runner.script.started),
    }
    print(f"seed {chosen.seed}: {', '.join(f'{count} {what}' for what, count in happened.items())}: all in the log")
    return 0


if __name__ == "__main__":
    sys.exit(main())
