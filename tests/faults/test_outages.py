"""A full disk and a wrong clock cost no run of a Python workflow, and the manual's commands cure a full disk."""

from __future__ import annotations

import contextlib
import os
import random
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from littlehorse.client import Client, ClientError
from littlehorse.config import LHConfig
from littlehorse.model import ListNodeRunsRequest, WfRunId
from tests.faults.data_dirs import doctor
from tests.faults.disks import MIB, fill, free_bytes, mount, unmount
from tests.support.driver import LH, ServerProcess, eventually

HOURS_S = 3 * 60 * 60
TIMEOUT_S = 8
PATIENCE_S = 120

PROGRAM = f"""
import asyncio
from pathlib import Path

from littlehorse.durable import task, workflow

@task(timeout={TIMEOUT_S})
async def pay(name: str, is_refused: bool) -> str:
    with open("calls", "a") as calls:
        print(name, file=calls)
    while not Path("go").exists():
        await asyncio.sleep(0.05)
    if is_refused:
        raise LookupError("no card")
    return "paid"

@workflow
async def payment(name: str, is_refused: bool = False) -> str:
    try:
        return await pay(name, is_refused)
    except Exception as error:
        return type(error).__name__

@workflow
async def slow_payment(name: str) -> str:
    try:
        return await pay.with_options(timeout={HOURS_S})(name, False)
    except Exception as error:
        return type(error).__name__


@workflow
async def order(document: str = "") -> None:
    pass

@workflow
async def nap() -> str:
    await asyncio.sleep(60)
    return "awake"

@workflow
async def impatient() -> str:
    try:
        async with asyncio.timeout(60):
            await asyncio.Event().wait()
    except TimeoutError:
        return "given up"
    return "unreachable"

@workflow
async def two_timers() -> str:
    early = asyncio.create_task(asyncio.sleep(60))
    await pay("two-timers", False)
    late = asyncio.create_task(asyncio.sleep(3600))
    await early
    await asyncio.sleep(0)
    return "both" if late.done() else "only the first"
"""


class Shop:
    """The program with a worker, in a folder of its own."""

    def __init__(self, server: ServerProcess, folder: Path, stack: contextlib.ExitStack) -> None:
        self.folder = folder
        (folder / "shop.py").write_text(PROGRAM)
        host, _, port = server.address.rpartition(":")
        patch = stack.enter_context(pytest.MonkeyPatch.context())
        for name, value in {"LHC_API_HOST": host, "LHC_API_PORT": port, "HOME": str(folder)}.items():
            patch.setenv(name, value)
        self.run("lh deploy shop.py")
        self.worker = self.start_worker(stack)
        self.client = stack.enter_context(Client())

    def start_worker(self, stack: contextlib.ExitStack) -> subprocess.Popen[bytes]:
        """Starts a worker, which ends with the stack."""
        worker = stack.enter_context(subprocess.Popen([LH, "work", "shop.py"], cwd=self.folder))
        stack.callback(worker.kill)
        return worker

    def run(self, command: str) -> None:
        """Runs a line of the manual."""
        done = subprocess.run([LH, *command.split()[1:]], cwd=self.folder, capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr

    def calls(self) -> list[str]:
        """Returns the names of the payments that have begun."""
        path = self.folder / "calls"
        return sorted(path.read_text().split()) if path.exists() else []

    def refusal(self, document: str = "") -> str:
        """Starts an order; returns the error about the disk, or an empty text."""
        try:
            self.client.start("order", inputs={"document": document})
        except ClientError as error:
            if "disk" not in str(error):
                raise
            return str(error)
        return ""


@pytest.fixture
def stack() -> Iterator[contextlib.ExitStack]:
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def server(tmp_path: Path) -> Iterator[ServerProcess]:
    """A started server on a disk of 320 MiB, whose log file is on another disk."""
    disk = tmp_path / "disk"
    disk.mkdir()
    if os.geteuid() != 0 or mount(disk, f"size={320 * MIB}").returncode != 0:
        pytest.skip("a small disk cannot be mounted here")
    process = ServerProcess(tmp_path / "data", "--shards", "1", "--memory-limit", "256MiB")
    process.data_dir = disk / "data"
    try:
        process.start()
        yield process
    finally:
        process.kill()
        unmount(disk)


def command_of_manual(repository: Path, page: str, beginning: str) -> str:
    """Returns a command without its comment."""
    [command] = re.findall(rf"^({beginning}[^#\n]*)", (repository / "docs" / page).read_text(), re.MULTILINE)
    return str(command)


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.parametrize("is_restarted", [False, True])
def test_tasks_that_end_on_a_full_disk_keep_their_outcomes(
    server: ServerProcess, tmp_path: Path, stack: contextlib.ExitStack, is_restarted: bool
) -> None:
    """04/E-6700. After a deletion, the log no longer tells a restarted server when the outage began."""
    shop, disk = Shop(server, tmp_path, stack), server.data_dir.parent
    old = shop.client.start("order")
    old.result(timeout=PATIENCE_S)
    runs = [shop.client.start("payment", inputs={"name": name, "is_refused": name == "b"}) for name in "ab"]
    eventually(lambda: shop.calls() == ["a", "b"], "both payments have begun", PATIENCE_S)
    began = time.monotonic()
    filler = fill(disk, 24 * MIB)
    eventually(lambda: "is full" in shop.refusal(), "the server refuses reports")
    (tmp_path / "go").touch()
    eventually(lambda: time.monotonic() > began + TIMEOUT_S + 1, "the timeouts have passed")
    if is_restarted:
        shop.run(f"lh runs delete {old.id}")
        server.kill()
    filler.unlink()
    if is_restarted:
        server.start()
    assert [run.result(timeout=PATIENCE_S) for run in runs] == ["paid", "LookupError"]
    assert shop.calls() == ["a", "b"]


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_the_tasks_of_a_worker_that_dies_on_a_full_disk_fail_afterwards(
    server: ServerProcess, tmp_path: Path, stack: contextlib.ExitStack
) -> None:
    """04/E-6700. One task has a short timeout, and the other fails only because its connection was closed."""
    shop, disk = Shop(server, tmp_path, stack), server.data_dir.parent
    runs = [shop.client.start(name, inputs={"name": name}) for name in ("payment", "slow_payment")]
    eventually(lambda: len(shop.calls()) == len(runs), "both payments have begun", PATIENCE_S)
    filler = fill(disk, 24 * MIB)
    eventually(lambda: "is full" in shop.refusal(), "the server refuses reports")
    shop.worker.kill()
    eventually(lambda: "cannot be marked" in server.log(), "the server has noticed the death")
    filler.unlink()
    shop.start_worker(stack)
    assert "paid" not in [run.result(timeout=PATIENCE_S / 2) for run in runs]
    assert shop.calls() == ["payment", "slow_payment"]


@pytest.mark.slow
@pytest.mark.timeout(900)
@pytest.mark.parametrize("is_restarted", [False, True])
def test_the_manual_leads_from_a_full_disk_to_normal_work(
    server: ServerProcess, tmp_path: Path, stack: contextlib.ExitStack, repository: Path, is_restarted: bool
) -> None:
    """08/E-6710, E-6711. Runs fill most of the disk and another program the rest, to the last byte and for good."""
    shop, disk = Shop(server, tmp_path, stack), server.data_dir.parent
    documents = random.Random(1)
    eventually(lambda: shop.refusal(documents.randbytes(400_000).hex()), "runs have filled the disk", PATIENCE_S)
    eventually(lambda: not shop.client.count_runs("order", status="RUNNING"), "all have ended", PATIENCE_S, 0.5)
    shop.run("lh principals put leaver --admin")
    if is_restarted:
        server.kill()
    fill(disk, 0)
    assert free_bytes(disk) == 0
    if is_restarted:
        server.start()
    shop.run("lh principals put leaver --overwrite")
    shop.run(command_of_manual(repository, "repair/many-runs.md", "lh bulk-jobs delete").replace("30d", "0s"))
    store_log = server.data_dir / "shards/0/LOG"

    def is_blocked() -> bool:
        """Returns whether RocksDB wants room for a whole compaction, because the disk has filled up during one."""
        return b"Compaction too large" in store_log.read_bytes()

    eventually(lambda: not shop.refusal() or is_blocked(), "the store has tried to compact", PATIENCE_S, 0.5)
    if shop.refusal():
        assert server.terminate() == 0
        server.start()
    eventually(lambda: not shop.refusal(), "the server takes runs again", PATIENCE_S, 0.5)
    (tmp_path / "go").touch()
    assert shop.client.start("payment", inputs={"name": "a"}).result(timeout=PATIENCE_S) == "paid"
    assert server.terminate() == 0
    assert doctor(server.data_dir).returncode == 0


def test_a_clock_that_jumps_times_out_no_task(
    fresh_server: ServerProcess, set_clock: Callable[[int], None], tmp_path: Path, stack: contextlib.ExitStack
) -> None:
    """04/E-6700: neither the server nor the worker ends the attempt."""
    shop = Shop(fresh_server, tmp_path, stack)
    run = shop.client.start("payment", inputs={"name": "a"})
    eventually(shop.calls, "the payment has begun", PATIENCE_S)
    set_clock(HOURS_S)
    eventually(lambda: "the clock has jumped forward" in fresh_server.log(), "the timers have seen the jump")
    (tmp_path / "go").touch()
    assert run.result(timeout=PATIENCE_S) == "paid"
    assert shop.calls() == ["a"]


def test_timers_start_over_when_the_clock_is_corrected(
    fresh_server: ServerProcess, set_clock: Callable[[int], None], tmp_path: Path, stack: contextlib.ExitStack
) -> None:
    """03/E-6720. A timer that begins after the correction does not end with one that began before it."""
    set_clock(HOURS_S)
    shop = Shop(fresh_server, tmp_path, stack)
    runs = [shop.client.start(name) for name in ("nap", "impatient", "two_timers")]
    eventually(shop.calls, "the last run has its first timer", PATIENCE_S)

    def timers() -> list[int]:
        return [len(sleep_ends(run.id)) for run in runs]

    eventually(lambda: timers() == [1, 1, 1], "all timers have begun", pause=0.1)
    set_clock(0)
    corrected = lambda: all(sleep_ends(run.id)[0] < time.time() + 61 for run in runs)  # noqa: E731
    eventually(corrected, "the timers have started over", pause=0.1)
    (tmp_path / "go").touch()
    eventually(lambda: timers() == [1, 1, 2], "the later timer has begun", pause=0.1)
    set_clock(90)
    assert [run.result(timeout=30) for run in runs] == ["awake", "given up", "only the first"]


def sleep_ends(run_id: str) -> list[int]:
    """Returns when the timers of a run end, in seconds since the epoch."""
    with LHConfig() as config:
        nodes = config.stub().ListNodeRuns(ListNodeRunsRequest(wf_run_id=WfRunId(id=run_id))).results
    return [node.sleep.maturation_time.seconds for node in nodes if node.HasField("sleep")]
