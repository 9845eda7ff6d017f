"""Starts the server of a soak, and kills it at random moments: while it serves, starts or recovers."""

import os
import random
import re
import signal
import subprocess
import threading
import time
from pathlib import Path

from tests.faults.soak.history import Recorder
from tests.support.driver import ANY_PORTS, LH
from tests.support.ports import free_port

# Small segments, so that the log is compacted and its segments are recycled many times.
SEGMENT_BYTES = 2 << 20
# Percentage of kills before the server is ready.
EARLY_PERCENT = 25
# Longest time until a ready server is killed, and longest time for a start.
SERVE_SECONDS = 3.0
START_SECONDS = 60.0


class Operator:
    """Runs `lh server start` on one data directory repeatedly."""

    def __init__(self, folder: Path, recorder: Recorder, rng: random.Random, shards: int) -> None:
        self.data_dir = folder / "data"
        self.archive = folder / "archive"
        self.archive.mkdir()
        self.address = f"127.0.0.1:{free_port()}"
        self.log = folder / "server.log"
        self._recorder = recorder
        self._rng = rng
        self.shards = shards
        self._process: subprocess.Popen[str] | None = None
        self._reader = threading.Thread()
        self._start_seconds = 0.5
        self.kills = 0
        self.early_kills = 0

    def start(self, data_dir: Path | None = None, kill_after: float | None = None) -> bool:
        """Starts the server; returns True when it is ready, False if it was killed before, after `kill_after` s."""
        command = [LH, "server", "start", "--data-dir", data_dir or self.data_dir]
        command += ["--listen", self.address, "--shards", str(self.shards), "--memory-limit", "256MiB"]
        environment = os.environ | ANY_PORTS | {"LH_TEST_LOG_SEGMENT_BYTES": str(SEGMENT_BYTES)}
        if data_dir is None:
            environment["LH_TEST_LOG_ARCHIVE"] = str(self.archive)
        started = time.monotonic()
        with self.log.open("a") as log:
            process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True, env=environment)
        self._process = process
        ready = threading.Event()

        def read() -> None:
            assert process.stdout is not None
            with process.stdout:
                for line in process.stdout:
                    if re.fullmatch(r"ready \S+:\d+", line.strip()):
                        ready.set()

        self._reader = threading.Thread(target=read, daemon=True)
        self._reader.start()
        while not ready.wait(0.01):
            lived = time.monotonic() - started
            if kill_after is not None and lived > kill_after:
                self.kill("while it started")
                self.early_kills += 1
                return False
            assert process.poll() is None, f"the server ended by itself with {process.returncode}: {self.log_tail()}"
            assert lived < START_SECONDS, f"the server is not ready after {lived:.0f} s: {self.log_tail()}"
        self._start_seconds = time.monotonic() - started
        self._recorder.record("serving")
        return True

    def kill(self, how: str = "killed") -> None:
        """Sends SIGKILL."""
        assert self._process is not None
        assert self._process.poll() is None, f"the server ended by itself: {self.log_tail()}"
        self._process.send_signal(signal.SIGKILL)
        self._process.wait()
        self._reader.join()
        self.kills += 1
        self._recorder.record("ended", how=how)

    def restart(self, most_kills: int) -> None:
        """Starts the server until it is ready; some starts are killed earlier, as the seed determines."""
        while True:
            early = self._rng.randrange(100) < EARLY_PERCENT and self.kills < most_kills
            kill_after = self._rng.random() * self._start_seconds * 1.1 if early else None
            if self.start(kill_after=kill_after):
                return

    def serve(self, most: float = SERVE_SECONDS) -> None:
        """Lets the server run for a random time."""
        time.sleep(self._rng.random() * most)
        assert self._process is not None
        assert self._process.poll() is None, f"the server ended by itself: {self.log_tail()}"

    def stop(self) -> None:
        """Sends SIGTERM; the server must exit without an error."""
        assert self._process is not None
        self._process.send_signal(signal.SIGTERM)
        code = self._process.wait(START_SECONDS)
        self._reader.join()
        assert code == 0, f"the server ended with {code}: {self.log_tail()}"

    def close(self) -> None:
        """Kills the server if it is running."""
        if self._process is not None and self._process.poll() is None:
            self._process.kill()
            self._process.wait()
            self._reader.join()

    def log_tail(self) -> str:
        """Returns the last output of the servers to standard error."""
        return self.log.read_text(errors="replace")[-2_000:]


def doctor(data_dir: Path, whole_log: Path | None = None) -> str:
    """Returns the output of `lh doctor` for a stopped server's directory, which must be sound."""
    command: list[str | Path] = [LH, "doctor", data_dir]
    command += ["--whole-log", whole_log] if whole_log else []
    result = subprocess.run(command, capture_output=True, text=True, timeout=600)
    assert result.returncode == 0, f"lh doctor: {result.stdout}{result.stderr}"
    return result.stdout


def recounted_runs(output: str) -> int:
    """Returns how many runs `lh doctor` has counted; the server's counters must equal this recount (07/C-1)."""
    # The last line of a shard is about the state after a start.
    of_shards = dict(re.findall(r"shard (\d+) .* (\d+) runs \(\d+ live\), counters that equal a recount", output))
    assert of_shards, output
    return sum(map(int, of_shards.values()))
