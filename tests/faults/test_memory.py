"""Processes need bounded memory, while thousands of runs with large values are in flight and for large stores."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from bench.driver import driver_path
from bench.process import resident_peak_bytes
from littlehorse._server.storage.stored_state import read_applied, write_applied
from littlehorse.shard.store import Store, StoreMemory
from tests import programs
from tests.support.driver import DEADLINE_SECONDS, LH, Client, EventLoopThread, ServerProcess

MIB = 1 << 20
LIMIT_MIB = 256
# Permitted growth between two measurements of the process.
RESIDENT_BYTES_MAX = LIMIT_MIB * 11 // 10 * MIB
IN_FLIGHT = 3_000
VALUE_BYTES = 8_000
# Each task has the value as input and output. Without a memory limit, 480 MiB are used.
TASKS = 4_000

STORED_RUNS = 250
STORED_VALUE_BYTES = 900_000
# Code, caches and the log take up to 210 MiB. The values of one scan take twice their size, in Python and in Rust, so
# a process that reads them at once needs more than 500 MiB.
READER_BYTES_MAX = 350 * MIB
FLAGS = ("--shards", "1", "--memory-limit", "64MiB", "--dashboard", "off")
# The peak of a process includes that of its parent before `exec`, so a small process starts the command.
PRINT_PEAK_KIB = (
    "import resource, subprocess, sys; subprocess.run(sys.argv[1:], stdout=sys.stderr, check=True); "
    "print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)"
)


@pytest.mark.slow
@pytest.mark.new_processes
@pytest.mark.timeout(900)
def test_runs_with_large_values_keep_to_the_limit(tmp_path: Path) -> None:
    """Runs that do not fit into memory are kept in the store only, and new ones are rejected temporarily."""
    programs.build("lh_load")
    server = ServerProcess(tmp_path / "data", "--shards", "1", "--memory-limit", f"{LIMIT_MIB}MiB")
    load = ["--in-flight", IN_FLIGHT, "--payload", VALUE_BYTES, "--warmup", 0, "--tasks", TASKS, "--seconds", 600]
    words = [driver_path("debug"), "chain", "--server", server.start(), *load, "--drain", 0, "--verify", 0]
    try:
        # The exit code is 1, as runs are left unfinished.
        driver = subprocess.run([str(word) for word in words], capture_output=True, text=True)
        assert json.loads(driver.stdout)["total"]["tasks_reported"] >= TASKS
        peak = resident_peak_bytes(server.process.pid)
        assert peak <= RESIDENT_BYTES_MAX, f"{peak / MIB:.0f} MiB"
    finally:
        server.kill()


@pytest.fixture(scope="module")
def data_dir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory of a stopped server whose runs have large values."""
    server, loop = ServerProcess(tmp_path_factory.mktemp("large") / "data", *FLAGS), EventLoopThread()
    try:
        with Client(server.start(), loop, "large") as client:
            wf_spec = client.deploy("keep", lambda thread: thread.declare_str("text") and None)
            for number in range(STORED_RUNS):
                client.start(wf_spec, text=str(number).ljust(STORED_VALUE_BYTES))
        assert server.terminate() == 0, server.log()
    finally:
        server.kill()
        loop.close()
    return server.data_dir


@pytest.mark.slow
@pytest.mark.new_processes
def test_the_doctor_reads_a_store_in_pieces(data_dir: Path) -> None:
    """It also checks each backup, within the memory limit of the server's container."""
    command = [sys.executable, "-c", PRINT_PEAK_KIB, LH, "doctor", str(data_dir)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=3 * DEADLINE_SECONDS)
    assert done.returncode == 0, done.stderr
    assert f"{STORED_RUNS} runs" in done.stderr
    assert int(done.stdout) << 10 < READER_BYTES_MAX


@pytest.mark.slow
@pytest.mark.new_processes
def test_the_first_start_after_an_upgrade_reads_a_store_in_pieces(data_dir: Path) -> None:
    """The first stored format has no counts of runs, so the start reads all runs."""
    store = Store(data_dir / "shards/0", StoreMemory.share(16 * MIB, 1))
    with store.view() as view:
        applied = read_applied(view)
    applied.counts_runs = False
    write_applied(store, applied)
    store.close()
    server = ServerProcess(data_dir, *FLAGS)
    try:
        server.start()
        assert resident_peak_bytes(server.process.pid) < READER_BYTES_MAX
    finally:
        server.kill()
