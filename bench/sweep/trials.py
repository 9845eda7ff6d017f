"""Starts the server and the worker of a row, either as users do or under callgrind, and measures their work."""

import contextlib
import os
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from bench.cases.following import config_of
from bench.clusters.workers import address_settings, running_workers
from bench.cost import callgrind
from bench.peers.servers import run
from bench.process import wait_until_idle
from bench.server import Server, running_server
from bench.sweep.costs import Costs, costs_of
from bench.sweep.rows import Trial, Work
from littlehorse.client import Client

PROGRAM = "bench.sweep.programs"
SERVER_FLAGS = ("--dashboard=off", "--health=127.0.0.1:0", "--scrub=off")
COUNTED_TIMEOUT_SECONDS = 600
"""The limit for a start, and for the flushes after some work. Callgrind makes a program some 40 times slower."""
COUNTED_IDLE_SHARE = 0.3
"""Share of a core below which a server under callgrind counts as idle. Its timers alone need about a tenth."""


class MeasuredTrial(NamedTuple):
    """A trial, with the function that returns the costs of some work in it."""

    trial: Trial
    costs_of: Callable[[Work], Costs]


@contextlib.contextmanager
def plain_trial(lh: Path, folder: Path) -> Iterator[MeasuredTrial]:
    """Measures all costs except for the instructions. Raises BenchError."""
    with (
        running_server(folder / "data", 1, folder / "server.log", lh, flags=SERVER_FLAGS) as server,
        running_workers(lh, PROGRAM, _settings(server, folder), folder) as worker_ids,
        _trial_at(server, lh, folder) as trial,
    ):
        yield MeasuredTrial(trial, partial(costs_of, server=server, worker_ids=worker_ids))


@contextlib.contextmanager
def counted_trial(lh: Path, folder: Path) -> Iterator[MeasuredTrial]:
    """Counts the instructions of all threads of the server, the worker and `lh deploy`. Raises BenchError."""
    python = str(lh.with_name("python"))
    counter = _InstructionCounter(folder)
    with (
        running_server(
            folder / "data",
            1,
            folder / "server.log",
            lh,
            flags=SERVER_FLAGS,
            launcher=[*counter.launcher, python],
            ready_timeout_s=COUNTED_TIMEOUT_SECONDS,
            ends_by_kill=True,
        ) as server,
        running_workers(
            lh,
            PROGRAM,
            _settings(server, folder),
            folder,
            worker_lh=[*counter.launcher, python, "-m", "bench.sweep.patient_worker"],
            ready_timeout_s=COUNTED_TIMEOUT_SECONDS,
        ) as worker_ids,
        _trial_at(server, lh, folder) as trial,
    ):
        counter.attach(server.process_id, worker_ids)
        trial.uncounted = counter.paused
        trial.measured_lh = [*counter.launcher, "--instr-atstart=yes", python, str(lh)]
        yield MeasuredTrial(trial, counter.costs_of)


def _settings(server: Server, folder: Path) -> dict[str, str]:
    return address_settings([server.address]) | {"XDG_CONFIG_HOME": str(folder)}


@contextlib.contextmanager
def _trial_at(server: Server, lh: Path, folder: Path) -> Iterator[Trial]:
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("LHC_")}
    with config_of(server.address) as config:
        yield Trial(Client(config), [str(lh)], [str(lh)], folder, inherited | _settings(server, folder))


class _InstructionCounter:
    """Adds up the profiles of the processes that `launcher` has started."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._pipes = f"--vgdb-prefix={folder / 'vgdb'}"
        self.launcher = callgrind.launcher(folder / "%p.callgrind", self._pipes, "--fair-sched=yes", "--dump-line=no")
        self._process_ids: list[int] = []
        """The server, and then the workers."""

    def attach(self, server_id: int, worker_ids: Sequence[int]) -> None:
        """Begins to count in the processes that stay."""
        self._process_ids = [server_id, *worker_ids]
        self._send("instrumentation", "on")

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Lets the processes run faster during the block."""
        self._send("instrumentation", "off")
        yield
        self._await_idle_server()
        self._send("instrumentation", "on")

    def costs_of(self, work: Work) -> Costs:
        """Returns the instructions of some work, with the flushes that follow it."""
        self._await_idle_server()
        for earlier in self._profiles():
            earlier.unlink()
        self._send("zero")
        work()
        self._await_idle_server()
        self._send("dump")
        # Callgrind creates the last profile of a process at its start, and fills it at its end.
        written = (profile for profile in self._profiles() if profile.stat().st_size)
        return Costs(instructions=sum(map(callgrind.instructions_in, written)))

    def _profiles(self) -> list[Path]:
        return list(self._folder.glob("*.callgrind*"))

    def _await_idle_server(self) -> None:
        wait_until_idle(self._process_ids[0], COUNTED_TIMEOUT_SECONDS, interval_s=1, share=COUNTED_IDLE_SHARE)

    def _send(self, *words: str) -> None:
        for process_id in self._process_ids:
            run(["vgdb", self._pipes, f"--pid={process_id}", "--max-invoke-ms=0", *words])
