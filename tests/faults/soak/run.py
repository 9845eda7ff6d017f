"""Runs a soak: kills under load, a calm phase, final reads, a new process on a copy, and a replay of the whole log."""

import random
import shutil
import subprocess
import sys
import threading
import time
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import IO

import grpc

from littlehorse.model.service_pb2_grpc import LittleHorseStub
from tests.faults.soak import specs
from tests.faults.soak.history import Recorder, merge
from tests.faults.soak.keys import KeyCallers, KeyHistory
from tests.faults.soak.operator import SERVE_SECONDS, Operator, doctor, recounted_runs
from tests.support.driver import ROOT

SETTLE_SECONDS = 300.0
# Longest time without an acknowledged write.
STUCK_SECONDS = 120.0


@dataclass(frozen=True)
class Plan:
    """Size of a soak."""

    seed: int
    kills: int
    operations: int
    load_processes: int = 3
    runs: int = 150
    workers: int = 40
    shards: int = 2
    # Number of shards that are added one after the other, each at a restart.
    added_shards: int = 0
    # Number of kills between two checks of the files.
    doctor_every: int = 10
    serve_seconds: float = SERVE_SECONDS


@dataclass
class Outcome:
    """Results of a soak, except the verdict on the history."""

    history: Path
    lines: int
    acknowledged: int
    kills: int
    early_kills: int
    doctors: int
    # Number of runs in the last check, which compares the counters with a recount.
    recounted: int
    seconds: float
    replay: str
    keys: KeyHistory


class LoadProcess:
    """A process of clients and workers."""

    def __init__(self, plan: Plan, number: int, address: str, folder: Path) -> None:
        self.history = folder / f"load-{number}.jsonl"
        self._log = folder / f"load-{number}.log"
        command = [sys.executable, "-m", "tests.faults.soak.load_generator", "--address", address]
        command += ["--history", str(self.history), "--number", str(number), "--seed", str(plan.seed * 100 + number)]
        command += ["--runs", str(plan.runs), "--workers", str(plan.workers)]
        with self._log.open("w") as log:
            self._process = subprocess.Popen(
                command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, text=True, cwd=ROOT
            )
        self.acknowledged = 0
        self._received: set[str] = set()
        self._changed = threading.Condition()
        self._output_reader = threading.Thread(target=self._read_output, daemon=True)
        self._output_reader.start()

    def _read_output(self) -> None:
        output = self._process.stdout
        assert output is not None
        with output:
            for line in output:
                with self._changed:
                    word, _, number = line.strip().partition(" ")
                    if word == "acknowledged":
                        self.acknowledged = int(number)
                    else:
                        self._received.add(word)
                    self._changed.notify_all()

    def check(self) -> None:
        """Fails if the process has exited."""
        assert self._process.poll() is None, f"a load process failed: {self._log.read_text()[-3_000:]}"

    def send(self, line: str) -> None:
        """Sends a command."""
        stdin: IO[str] | None = self._process.stdin
        assert stdin is not None
        stdin.write(line + "\n")
        stdin.flush()

    def wait_for(self, word: str, seconds: float) -> None:
        """Waits for a reply."""
        until = time.monotonic() + seconds
        with self._changed:
            while word not in self._received:
                assert time.monotonic() < until, f"not {word} after {seconds} s: {self._log.read_text()[-3_000:]}"
                self._changed.wait(0.5)
                self.check()
            self._received.remove(word)

    def end(self) -> None:
        """Ends the process and completes its history."""
        self.send("end")
        assert self._process.wait(30) == 0, self._log.read_text()[-3_000:]

    def close(self) -> None:
        """Kills the process if it is running."""
        if self._process.poll() is None:
            self._process.kill()
            self._process.wait()
        self._output_reader.join()
        if self._process.stdin is not None:
            self._process.stdin.close()


def define(address: str, recorder: Recorder) -> None:
    """Registers the definitions that all clients use, before the first kill."""
    with grpc.insecure_channel(address) as channel:
        stub = LittleHorseStub(channel)
        for name in specs.TASK_DEFS:
            stub.PutTaskDef(specs.task_def(name))
        stub.PutExternalEventDef(specs.event_def())
        stub.PutUserTaskDef(specs.form())
        for name, entrypoint in specs.SPECS.items():
            call = recorder.sent("define", spec=name, once=True)
            stub.PutWfSpec(specs.wf_spec(name, entrypoint))
            recorder.answered(call, "ok")


class Soak:
    """One soak in a folder of its own."""

    def __init__(self, plan: Plan, folder: Path) -> None:
        self._plan = plan
        self._folder = folder
        self._recorder = Recorder(folder / "operator.jsonl", 0)
        self._operator = Operator(folder, self._recorder, random.Random(plan.seed), plan.shards)
        self._load_processes: list[LoadProcess] = []
        self._doctors = 0
        self._recounted = 0

    def run(self) -> Outcome:
        """Runs the whole soak; raises AssertionError if a server misbehaves or files are damaged."""
        started = time.monotonic()
        try:
            self._operator.start()
            define(self._operator.address, self._recorder)
            for number in range(1, self._plan.load_processes + 1):
                self._load_processes.append(LoadProcess(self._plan, number, self._operator.address, self._folder))
            with closing(KeyCallers(self._operator.address, self._plan.seed)) as callers:
                self._kill_under_load()
                keys = callers.finish()
            self._settle()
            replay = self._recover_copy()
        finally:
            for process in self._load_processes:
                process.close()
            self._operator.close()
        self._recorder.record("over")
        self._recorder.close()
        history = self._folder / "history.jsonl"
        lines = merge(
            [self._folder / "operator.jsonl", *(process.history for process in self._load_processes)], history
        )
        return Outcome(
            history=history,
            lines=lines,
            acknowledged=self._acknowledged(),
            kills=self._operator.kills,
            early_kills=self._operator.early_kills,
            doctors=self._doctors,
            recounted=self._recounted,
            seconds=time.monotonic() - started,
            replay=replay,
            keys=keys,
        )

    def _acknowledged(self) -> int:
        return self._recorder.acknowledged + sum(process.acknowledged for process in self._load_processes)

    def _kill_under_load(self) -> None:
        """Kills the server repeatedly, at evenly spaced numbers of acknowledged writes. The last kill comes later."""
        operator, plan, result = self._operator, self._plan, 0
        while operator.kills < plan.kills - 1:
            goal = plan.operations * operator.kills // plan.kills
            self._until_acknowledged(goal)
            operator.serve(plan.serve_seconds)
            operator.kill()
            if operator.shards < plan.shards + plan.added_shards:
                operator.shards += 1
            if operator.kills - result >= plan.doctor_every:
                result = operator.kills
                self._check_files(operator.data_dir)
            operator.restart(plan.kills - 1)
            print(f"kill {operator.kills}: {self._acknowledged()} acknowledged", file=sys.stderr, flush=True)
        self._until_acknowledged(plan.operations)

    def _until_acknowledged(self, goal: int) -> None:
        until, before = time.monotonic() + STUCK_SECONDS, -1
        while (now := self._acknowledged()) < goal:
            for process in self._load_processes:
                process.check()
            if now != before:
                until, before = time.monotonic() + STUCK_SECONDS, now
            assert time.monotonic() < until, f"nothing is acknowledged any more: {now} of {goal}"
            time.sleep(0.05)

    def _settle(self) -> None:
        """Waits without faults until every run has ended, then reads everything."""
        self._recorder.record("calm")
        self._run_phase("calm", "settled")
        self._run_phase("look", "looked")

    def _run_phase(self, what: str, answer: str) -> None:
        for process in self._load_processes:
            process.send(what)
        for process in self._load_processes:
            process.wait_for(answer, SETTLE_SECONDS)

    def _recover_copy(self) -> str:
        """Kills the server for the last time. A replay of the complete log must produce the contents of the store; a
        new process on a copy of the files must return the same data."""
        operator = self._operator
        operator.kill()
        copy = self._folder / "copy"
        shutil.copytree(operator.data_dir, copy)
        whole = self._folder / "whole-log"
        shutil.copytree(operator.archive, whole)
        for segment in (operator.data_dir / "log").glob("*.seg"):
            shutil.copy(segment, whole)
        replay = self._check_files(operator.data_dir, whole)
        assert operator.start(data_dir=copy)
        self._run_phase("look", "looked")
        for process in self._load_processes:
            process.end()
        operator.stop()
        self._check_files(copy)
        return replay

    def _check_files(self, data_dir: Path, whole_log: Path | None = None) -> str:
        """Checks files, indexes and counters of a server that does not run."""
        report = doctor(data_dir, whole_log)
        self._doctors += 1
        self._recounted = recounted_runs(report)
        return report
