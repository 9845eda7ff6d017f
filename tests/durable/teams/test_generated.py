"""Edits, deploys and rolls back three applications in any order, with open runs and old workers.

Jobs finish late or twice, hotfixes have no number, retention changes, and a laptop tries to serve payments.

`LH_TEAMS_SEEDS=1000 pytest tests/durable/teams/test_generated.py` tries the seeds 0 to 999, and `500:1000` the
second half.
"""

import os
from dataclasses import replace
from random import Random

import pytest

from littlehorse._connection.admin.owners import Owners
from littlehorse._connection.reads import Call, find
from littlehorse._text.run_ids import run_name
from littlehorse.client import Client, Run
from littlehorse.model import (
    RUNNING,
    TASK_SCHEDULED,
    GetLatestWfSpecRequest,
    SearchTaskRunRequest,
    TaskDefId,
    WfRunId,
)
from littlehorse.testing import Server
from tests.durable.teams.company import Command, Company
from tests.durable.teams.generated import CALLEES, COMPATIBLE_EDITS, EDITS, Field, Program
from tests.support.driver import eventually

SEEDS = range(*map(int, os.environ.get("LH_TEAMS_SEEDS", "3").split(":")))
STEPS = 10
RELEASE_MOVES = {"payments": ("rename the exception", "stray worker"), "shipping": (), "orders": ("retention",) * 2}


class History:
    """The releases of one seed. Odd seeds force some of the deployments that the check refuses."""

    def __init__(self, seed: int, company: Company, client: Client, call: Call, server: Server) -> None:
        self._server = server
        self._random = Random(seed)
        self._may_force = seed % 2 == 1
        self._has_forced = False
        self._company = company
        self._client = client
        self._call = call
        self._in_force: dict[str, Program] = {}
        self._written: dict[str, list[Program]] = {name: [] for name in CALLEES}
        self._workers: dict[str, list[Command]] = {name: [] for name in CALLEES}
        self._open_runs: list[Run] = []
        self._highest = dict.fromkeys(CALLEES, 0)
        self._jobs: dict[str, list[Program]] = {}
        """The programs that were deployed with the highest number."""
        self._retention_days: dict[str, int] = {}
        """That of its own version, for each run."""
        self._ages: dict[str, int] = {}
        """The days since their end, for the runs that must still exist."""
        for name, callees in CALLEES.items():
            inputs, outputs = ((Field(f"{name}_{side}", f"{name}_{side}"),) for side in "ab")
            copies = tuple(self._in_force[callee] for callee in callees)
            self._deploy(Program(name, inputs, outputs, copies, self._random.random() < 0.5), must_succeed=True)
        company.lh("applications close payments")

    def step(self, number: int) -> None:
        random = self._random
        if random.random() < 0.6:
            self.start_run()
        name = random.choice(list(CALLEES))
        program = self._in_force[name]
        moves = ["roll back", *["upgrade"] * 2 * len(program.copies), *EDITS * (name != "orders")]
        move = random.choice([*moves, "repeat", "spare task", *RELEASE_MOVES[name]])
        if move == "stray worker":
            self._start_stray_worker()
        elif move == "rename the exception":
            program = replace(program, errors=(f"Refused{number}", *program.errors))
        elif move == "retention":
            program = replace(program, retention_days=random.choice([1, 3, 9, 365]))
        elif move == "spare task":
            program = replace(program, has_spare_task=not program.has_spare_task)
        elif move == "roll back":
            program = random.choice(self._written[name])
        elif move == "upgrade":
            copies = (random.choice([self._in_force[it.name], *self._written[it.name][-2:]]) for it in program.copies)
            program = replace(program, copies=tuple(copies), declares=random.random() < 0.5)
        elif move in EDITS:
            program = program.edited(move, f"field_{number}", random)
        is_compatible = (
            move in (*COMPATIBLE_EDITS, "spare task", *RELEASE_MOVES[name]) or program == self._in_force[name]
        )
        self._deploy(program, must_succeed=is_compatible and not self._has_forced)
        if random.random() < 0.4:
            self._finish_late_job(random.choice(self._written[name]))
        self.finish(random.randint(0, 2))
        if random.random() < 0.5:
            self._pass_days(random.choice([2, 4]))

    def _start_stray_worker(self) -> None:
        laptop = self._company.release(**replace(self._in_force["payments"], is_mock=True).modules())
        worker = self._company.start("work payments.py", laptop.folder, {})
        eventually(lambda: "payments is closed" in worker.text, "the laptop is refused")

    def _finish_late_job(self, program: Program) -> None:
        """Deploys an earlier release, which may never have been seen, because only even numbers are in time."""
        number = str(self._highest[program.name] - self._random.choice([1, 2]))
        self._require_no_effect(program, number)

    def _require_no_effect(self, program: Program, number: str) -> None:
        release = self._company.release(**program.modules())
        before = self._stored(), Owners(self._call).by_definition
        assert "Nothing was deployed" in release.deploy(
            "--prune --force", LHC_CODE_KEY=program.name * 8, LHC_WORKFLOW_RELEASE=number
        )
        assert (self._stored(), Owners(self._call).by_definition) == before

    def _pass_days(self, days: int) -> None:
        """Requires each run that is younger than its own retention or the latest. Ages are even, and retentions odd."""
        if self._has_forced:  # the clock would wait for the tasks that no worker fits
            return
        self._server.skip(days=days)
        latest = self._in_force["orders"].retention_days
        ages = {id: age + days for id, age in self._ages.items()}
        self._ages = {id: age for id, age in ages.items() if age < max(self._retention_days[id], latest)}
        assert all(find(self._call, "GetWfRun", WfRunId(id=id)) for id in self._ages)

    def start_run(self) -> None:
        self._open_runs.append(self._client.start("checkout"))
        self._retention_days[self._open_runs[-1].id] = self._in_force["orders"].retention_days

    def _stored(self) -> dict[str, object]:
        return {
            "payments": find(self._call, "GetTaskDefSchema", TaskDefId(name="do-payments")),
            "shipping": find(self._call, "GetLatestWfSpec", GetLatestWfSpecRequest(name="do-shipping")),
            "orders": find(self._call, "GetLatestWfSpec", GetLatestWfSpecRequest(name="checkout")),
        }

    def _deploy(self, program: Program, must_succeed: bool) -> None:
        self._written[program.name].append(program)
        release = self._company.release(**program.modules())
        highest = self._highest[program.name]
        number = self._random.choice([highest + 2, highest + 2, highest, None]) if highest else 2
        settings = {"LHC_CODE_KEY": program.name * 8, "LHC_WORKFLOW_RELEASE": str(number or "")}
        before = self._stored()
        command = self._company.start(f"deploy {release.source} --prune", release.folder, settings)
        if command.wait() != 0:
            assert not must_succeed, command.text
            assert self._stored() == before
            if "differs on the server" in command.text:
                return
            assert "would break" in command.text
            if not self._may_force or "exception" in command.text:  # no worker can tell that a handler is missed
                return
            release.deploy("--force --prune", **settings)
            self._has_forced = True
        elif "Nothing was deployed" in command.text:
            assert number in (highest, None)
            assert program.outline in [earlier.outline for earlier in self._written[program.name][:-1]]
            assert program != self._in_force[program.name]
            assert self._stored() == before
            return
        assert self._stored() | {program.name: None} == before | {program.name: None}
        self._in_force[program.name] = program
        self._record_job(program, number)
        assert bool(Owners(self._call).of("task", f"spare-{program.name}")) == program.has_spare_task
        workers = self._workers[program.name]
        while workers and self._random.random() < 0.5:
            workers.pop(0).stop()
        workers.append(release.work(**settings))

    def _record_job(self, program: Program, number: int | None) -> None:
        """After a hotfix, it repeats the last numbered job."""
        name = program.name
        if number is None:
            if self._jobs[name][-1].outline != program.outline:
                self._require_no_effect(self._jobs[name][-1], str(self._highest[name]))
        elif number == self._highest[name]:
            self._jobs[name].append(program)
        else:
            self._highest[name] = number
            self._jobs[name] = [program]

    def finish(self, count: int) -> None:
        """Lets some runs continue. Each ends with all its values right, or waits because of a forced deployment."""
        self._random.shuffle(self._open_runs)
        for run in self._open_runs[:count]:
            run.send_event("go", True)
            eventually(lambda run=run: self._is_settled(run), "the run has ended, or waits with a reason", pause=0.05)
        del self._open_runs[:count]

    def _is_settled(self, run: Run) -> bool:
        if self._call("GetWfRun", WfRunId(id=run.id)).status != RUNNING:
            assert run.result() == []
            self._ages[run.id] = 0
            return True
        if not self._has_forced:
            return False
        waiting = self._call("SearchTaskRun", SearchTaskRunRequest(task_def_name="do-payments", status=TASK_SCHEDULED))
        own = [self._call("GetTaskRun", id) for id in waiting.results if run_name(id.wf_run_id).startswith(run.id)]
        return any("needs a worker that fits" in task.attempts[-1].error.message for task in own)


@pytest.mark.parametrize("seed", SEEDS)
def test_values_arrive_as_meant(company: Company, client: Client, call: Call, lh_server: Server, seed: int) -> None:
    """02/E-4204, E-4205, E-4208, E-5400, E-5401, E-5404, E-5440, 03/E-5430, 04/E-5450, 08/E-5411."""
    company.reuses_processes = True
    history = History(seed, company, client, call, lh_server)
    for number in range(STEPS):
        history.step(number)
    history.start_run()
    history.finish(STEPS + 1)
    company.stop_all()
