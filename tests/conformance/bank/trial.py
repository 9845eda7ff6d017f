"""Disturbs a program, and compares the bank's ledger with that of plain Python.

The ledgers must be equal, unless the run has failed and waits for a person. Then the bank must have booked nothing that
plain Python does not. To try another release, use its Python:

    OLD/.venv/bin/python -m tests.conformance.bank.trial          the trials of WITNESSES
    OLD/.venv/bin/python -m tests.conformance.bank.trial 7 8      generated trials with these seeds
"""

from __future__ import annotations

import contextlib
import random
import sys
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import timedelta
from pathlib import Path
from typing import Any, Self

from littlehorse.client import ClientError, InvalidRequest, Run
from tests.conformance.bank.branch import Branch, until
from tests.conformance.bank.programs import PARTS, Program

_ENDS = ("COMPLETED", "ERROR", "EXCEPTION")


class Play:
    """One execution of a program. Each disturbance is a function that takes it from its start to its end."""

    def __init__(self, branch: Branch, program: Program) -> None:
        self.branch = branch
        self.program = program
        self.expected = program.plain_ledger()
        self.may_stop_early = False
        """Whether the disturbance may leave a run that a person must look at."""
        self.faults: list[str] = []
        self.run_ids = [branch.client.start("main", key="order", inputs={"tip": 1}).id]
        for answer in program.confirmations:
            branch.client.send_event("confirmed", "customer", answer)
        until(lambda: self.run.waits_for("go"), "the run waits")

    @property
    def run(self) -> Run[Any]:
        """The latest run."""
        return self.branch.client.run_by_id(self.run_ids[-1])

    def go(self) -> None:
        """Lets the run make its payments."""
        self.branch.client.send_event("go", "start", True)

    def wait(self) -> str:
        """Returns the status with which the run has ended. It rescues the failures that the program has staged."""

        def has_ended() -> str | None:
            status = self.run.status()
            if status == "ERROR" and "the mail server is down" in self.run.explain():
                self.run.rescue()
                return None
            return status if status in _ENDS else None

        return until(has_ended, "the run has ended")

    @contextlib.contextmanager
    def during_a_payment(self) -> Iterator[None]:
        """Executes a block while a task waits for the answer of the bank, if the program has such a task."""
        hold, waiting = self.branch.bank / "hold", self.branch.bank / "waiting"
        hold.touch()
        self.go()
        until(lambda: waiting.exists() or self.run.status() in _ENDS, "a task waits for the bank")
        yield
        hold.unlink()

    def is_bank_called(self) -> bool:
        """Returns whether a task has asked the bank for its answer since the last call."""
        waiting = self.branch.bank / "waiting"
        was_called = waiting.exists()
        waiting.unlink(missing_ok=True)
        return was_called


def undisturbed(play: Play) -> None:
    play.go()


def stop_and_resume(play: Play) -> None:
    with play.during_a_payment():
        if play.run.status() in _ENDS:
            return
        play.run.stop()
        # A worker that cancels the task does so long before the task has asked the bank this often.
        calls = iter(range(30))
        until(
            lambda: play.run.status() == "HALTED" or (play.is_bank_called() and next(calls, None) is None), "it knows"
        )
    play.run.resume()


def cancel(play: Play) -> None:
    play.may_stop_early = True
    with play.during_a_payment():
        if play.run.status() not in _ENDS:
            play.run.cancel()


def kill_worker(play: Play) -> None:
    play.may_stop_early = True
    with play.during_a_payment():
        play.branch.kill("worker")
    play.branch.start_worker()


def kill_server(play: Play) -> None:
    with play.during_a_payment():
        play.branch.kill("server")
    play.branch.start_server()


@contextlib.contextmanager
def _undone_by_restore(branch: Branch) -> Iterator[None]:
    branch.lh("backups", "create", str(branch.folder / "backup"))
    yield
    branch.kill("worker")
    branch.kill("server")
    branch.lh("backups", "restore", str(branch.folder / "backup"), str(branch.folder / "restored"))
    branch.start_server("restored")
    branch.start_worker()


def restore(play: Play) -> None:
    with _undone_by_restore(play.branch):
        play.go()
        play.wait()
    play.go()


def repeat_start_after_restore(play: Play) -> None:
    def order(request_id: str) -> None:
        starter = play.branch.client.workflow("pay-in-child", key="cart", if_ended="start", request_id=request_id)
        starter(entry="cart").result()

    with _undone_by_restore(play.branch):
        order("first")
    order("first")
    order("second")
    play.expected += ["cart", "cart"]
    play.go()


def rerun(play: Play) -> None:
    first = play.run
    play.run_ids.append(first.rerun("announce").id)
    until(lambda: play.run.waits_for("go"), "the rerun waits")
    play.go()
    until(lambda: first.status() in _ENDS, "the first run has ended")


def reuse_key_of_start(play: Play) -> None:
    client = play.branch.client
    assert client.start("main", key="order", inputs={"tip": 1}).id == play.run.id
    with contextlib.suppress(InvalidRequest):
        client.start("main", key="order", inputs={"tip": 2})
        play.faults.append("a start with other inputs has got the first run")
    play.go()


def reuse_key_of_request(play: Play) -> None:
    assert [play.run.request("double", 2, key="once") for _ in range(2)] == [4, 4]
    with contextlib.suppress(InvalidRequest):
        play.faults.append(f"twice 3 is {play.run.request('double', 3, key='once')}")
    play.go()


def schedule_beside(play: Play) -> None:
    client, hold = play.branch.client, play.branch.bank / "hold"
    hold.touch()
    schedule = client.schedule("pay-open-invoice", every=timedelta(seconds=1))
    until(lambda: play.is_bank_called() and len(schedule.status().starts) >= 4, "further starts are due")
    schedule.pause()
    hold.unlink()
    for start in schedule.status().starts:
        if start.outcome == "started" and start.run_id:
            with contextlib.suppress(ClientError):
                client.run_by_id(start.run_id).wait()
    play.expected.append("invoice")
    play.go()


DISTURBANCES: dict[str, Callable[[Play], None]] = {
    each.__name__: each
    for each in (
        undisturbed, stop_and_resume, cancel, kill_worker, kill_server, restore, rerun, reuse_key_of_start,
        reuse_key_of_request, schedule_beside, repeat_start_after_restore,
    )
}  # fmt: skip


@dataclass(frozen=True)
class Trial:
    """A program with a disturbance."""

    program: Program
    disturbance: str

    @classmethod
    def draw(cls, seed: int) -> Self:
        """Returns the trial of a seed. Consecutive seeds go through all disturbances."""
        disturbance = list(DISTURBANCES)[seed % len(DISTURBANCES)]
        # No engine can keep a restored run from repeating a payment that has no key.
        parts = [part for part in PARTS if (part, disturbance) != ("pay_without_key", "restore")]
        return cls(Program.draw(random.Random(seed), parts), disturbance)

    def faults(self, folder: Path) -> list[str]:
        """Plays the trial in an empty folder, and returns what is wrong."""
        with contextlib.closing(Branch(folder, self.program.source)) as branch:
            branch.start_server()
            branch.lh("deploy", "app.py")
            branch.start_worker()
            play = Play(branch, self.program)
            DISTURBANCES[self.disturbance](play)
            status = play.wait()
            booked, expected = Counter(branch.entries()), Counter(play.expected)
            if status != "COMPLETED" and not play.may_stop_early:
                play.faults.append(f"the run has ended with {status}: {play.run.explain()}")
            if booked - expected or (status == "COMPLETED" and expected - booked):
                play.faults.append(f"the bank has {sorted(booked.elements())}, and Python {sorted(play.expected)}")
            return play.faults


# Release 0.5.0 fails each of these.
WITNESSES = {
    "stop and resume": Trial(Program.of("pay_without_key"), "stop_and_resume"),
    "restore": Trial(Program.of("pay", "pay", "pay_in_child", "cashier", "pay_in_job"), "restore"),
    "start after a restore": Trial(Program.of("pay"), "repeat_start_after_restore"),
    "task in a task": Trial(Program.of("pay_in_task"), "undisturbed"),
    "job in a task": Trial(Program.of("pay_in_job", "pay_in_started_run"), "undisturbed"),
    "agent in a task": Trial(Program.of("pay_in_agent_in_task"), "undisturbed"),
    "checkpoints": Trial(Program.of("pay_in_checkpoints"), "undisturbed"),
    "timeout of a thread": Trial(Program.of("pay_slowly"), "undisturbed"),
    "compensation of a thread": Trial(Program.of("pay_and_compensate"), "undisturbed"),
    "schedule": Trial(Program.of("pay"), "schedule_beside"),
    "rerun": Trial(Program.of("pay"), "rerun"),
    "used event": Trial(Program.of("pay_if_confirmed", "pay_if_confirmed"), "undisturbed"),
    "key of a start": Trial(Program.of("pay"), "reuse_key_of_start"),
    "key of a request": Trial(Program.of("pay"), "reuse_key_of_request"),
}


if __name__ == "__main__":
    trials = {seed: Trial.draw(int(seed)) for seed in sys.argv[1:]} or WITNESSES
    for name, trial in trials.items():
        with tempfile.TemporaryDirectory() as folder:
            print(f"{name}: {'; '.join(trial.faults(Path(folder))) or 'right'}", flush=True)
