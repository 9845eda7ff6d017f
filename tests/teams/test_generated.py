"""Edits, deploys and rolls back three applications in any order, with open runs and old workers.

`LH_TEAMS_SEEDS=1000 pytest tests/teams/test_generated.py` tries the seeds 0 to 999, and `500:1000` the second half.
"""

import os
from dataclasses import replace
from random import Random

import pytest

from littlehorse.client import Client, Run
from littlehorse.connection.reads import Call, find
from littlehorse.model import (
    RUNNING,
    TASK_SCHEDULED,
    GetLatestWfSpecRequest,
    SearchTaskRunRequest,
    TaskDefId,
    WfRunId,
)
from littlehorse.text.run_ids import run_name
from tests.support.driver import eventually
from tests.teams.company import Command, Company
from tests.teams.generated import CALLEES, COMPATIBLE_EDITS, EDITS, Field, Program

SEEDS = range(*map(int, os.environ.get("LH_TEAMS_SEEDS", "4").split(":")))
STEPS = 8


class History:
    """The releases of one seed. Odd seeds force some of the deployments that the check refuses."""

    def __init__(self, seed: int, company: Company, client: Client, call: Call) -> None:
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
        for name, callees in CALLEES.items():
            inputs, outputs = ((Field(f"{name}_{side}", f"{name}_{side}"),) for side in "ab")
            copies = tuple(self._in_force[callee] for callee in callees)
            self._deploy(Program(name, inputs, outputs, copies, self._random.random() < 0.5), must_succeed=True)

    def step(self, number: int) -> None:
        random = self._random
        if random.random() < 0.6:
            self.start_run()
        name = random.choice(list(CALLEES))
        program = self._in_force[name]
        move = random.choice(["roll back", *["upgrade"] * 2 * len(program.copies), *EDITS * (name != "orders")])
        if move == "roll back":
            program = random.choice(self._written[name])
        elif move == "upgrade":
            copies = (random.choice([self._in_force[it.name], *self._written[it.name][-2:]]) for it in program.copies)
            program = replace(program, copies=tuple(copies), declares=random.random() < 0.5)
        else:
            program = program.edited(move, f"field_{number}", random)
        is_compatible = move in COMPATIBLE_EDITS or program == self._in_force[name]
        self._deploy(program, must_succeed=is_compatible and not self._has_forced)
        self.finish(random.randint(0, 2))

    def start_run(self) -> None:
        self._open_runs.append(self._client.start("checkout"))

    def _stored(self) -> dict[str, object]:
        return {
            "payments": find(self._call, "GetTaskDefSchema", TaskDefId(name="do-payments")),
            "shipping": find(self._call, "GetLatestWfSpec", GetLatestWfSpecRequest(name="do-shipping")),
            "orders": find(self._call, "GetLatestWfSpec", GetLatestWfSpecRequest(name="checkout")),
        }

    def _deploy(self, program: Program, must_succeed: bool) -> None:
        self._written[program.name].append(program)
        release = self._company.release(**program.modules())
        key = {"LHC_CODE_KEY": program.name * 8}
        before = self._stored()
        command = self._company.start(f"deploy {release.source}", release.folder, key)
        if command.wait() != 0:
            assert not must_succeed, command.text
            assert self._stored() == before
            if "differs on the server" in command.text:
                return
            assert "would harm" in command.text
            if not self._may_force:
                return
            release.deploy("--force", **key)
            self._has_forced = True
        assert self._stored() | {program.name: None} == before | {program.name: None}
        self._in_force[program.name] = program
        workers = self._workers[program.name]
        while workers and self._random.random() < 0.5:
            workers.pop(0).stop()
        workers.append(release.work(**key))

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
            return True
        if not self._has_forced:
            return False
        waiting = self._call("SearchTaskRun", SearchTaskRunRequest(task_def_name="do-payments", status=TASK_SCHEDULED))
        own = [self._call("GetTaskRun", id) for id in waiting.results if run_name(id.wf_run_id).startswith(run.id)]
        return any("needs a worker that fits" in task.attempts[-1].error.message for task in own)


@pytest.mark.parametrize("seed", SEEDS)
def test_values_arrive_as_meant(company: Company, client: Client, call: Call, seed: int) -> None:
    """02/E-4204, E-4205, E-4208."""
    company.reuses_processes = True
    history = History(seed, company, client, call)
    for number in range(STEPS):
        history.step(number)
    history.start_run()
    history.finish(STEPS + 1)
    company.stop_all()
