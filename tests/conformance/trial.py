"""Plays one row, and returns its faults.

A row has two runs. The *early* one is open when the disturbance strikes, and the *late* one starts afterwards. The
row's interface performs the operation on both, always in the words of the latest release. A *spare* run gets the
mistakes, which have to be refused.
"""

from __future__ import annotations

import contextlib
import os
import subprocess
from contextlib import ExitStack
from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from unittest.mock import patch

from littlehorse._text.keys import id_of_key
from littlehorse.client import ClientError, Conflict
from tests.conformance import checks
from tests.conformance.disturbances import DISTURBANCES, OUTAGE_TASK_SECONDS, Disturbance, Moment, Server
from tests.conformance.interfaces import INTERFACES
from tests.conformance.operations import OPERATIONS
from tests.conformance.oracle import ORACLE_MODULES, Outcome, direct_call
from tests.conformance.other_language import serving_externally
from tests.conformance.program import ledger
from tests.conformance.releases import NEW_FIELD, Release, forget_releases
from tests.conformance.rows import Row
from tests.conformance.runs import TIMER_SECONDS, Case, Driver, Stopped
from tests.conformance.samples import EARLY, LATE, SPARE, Fields, Sample, amended
from tests.conformance.scenes import SCENES
from tests.conformance.sites import Site
from tests.conformance.stage import Stage
from tests.conformance.ways.clients import TypedClient
from tests.conformance.ways.command_line import lh
from tests.conformance.ways.interface import USER, YEARLY, Access, Address, Interface, Refused
from tests.durable.teams.company import Company

_TASK_SECONDS = 300
_STARTS = ("start", "schedule")
_TYPED_INTERFACES = ("typed client", "released client", "outbox")
_BY_OPERATORS = ("correct", "supply")


def play(
    row: Row, site: Site, forker: subprocess.Popen[str], folder: Path, disturbance: Disturbance | None = None
) -> list[str]:
    """Returns the faults of a row, each as a sentence. `disturbance` replaces the one that the row names."""
    with ExitStack() as stack:
        company = Company(forker, folder, site.server.address)
        trial = Trial(row, disturbance or DISTURBANCES[row.disturbance], site, company, stack)
        try:
            trial.play()
        except Stopped as error:
            trial.faults.append(str(error))
        except (Refused, ClientError) as refusal:
            trial.faults.append(f"a valid operation is refused: {refusal}")
    return trial.faults


class Trial:
    """A row with its program, its tenant and its interface."""

    def __init__(self, row: Row, disturbance: Disturbance, site: Site, company: Company, stack: ExitStack) -> None:
        self.faults: list[str] = []
        self.row = row
        self.scene = SCENES[row.scene]
        self.operation = OPERATIONS[row.operation]
        self.disturbance = disturbance
        access = site.new_tenant()
        variables = self._variables(site, company.folder)
        stack.enter_context(patch.dict(os.environ, variables))
        stack.callback(forget_releases)
        company.environment |= variables | access.settings()
        self.stage = Stage(site, access, company, self._write_program(company.folder), self.disturbance.edit)
        self.stage.has_worker = not (self.scene.is_external and self.scene.target.is_job)
        self.stage.close_with(stack)
        if self.scene.is_external:
            fails_once = self.scene.target.is_job and self._has_timer()
            stack.enter_context(serving_externally(access, company.folder, fails_once))
        self.driver = Driver(self.stage, self.scene, self.operation.wait, self.faults.append)
        self.typed = TypedClient(access, self.scene.target, company.folder, stack)
        self.interface = INTERFACES[row.interface](self._actor(access), self.scene.target, company.folder, stack)

    def _has_timer(self) -> bool:
        """The timer of an external job is its retry, which only a caller with the declaration asks for.

        A schedule cannot ask for it (09/E-4235).
        """
        is_by_name = self.operation.method in _STARTS and self.row.interface not in _TYPED_INTERFACES
        has_no_retry = is_by_name or self.operation.method == "schedule"
        return not (self.scene.is_external and self.scene.target.is_job and has_no_retry)

    def _variables(self, site: Site, folder: Path) -> dict[str, str]:
        has_outage = self.disturbance.moment is Moment.EFFECT
        return {
            "CONFORMANCE_FOLDER": str(folder),
            "CONFORMANCE_WAIT": self.operation.wait,
            "CONFORMANCE_TASK_SECONDS": str(OUTAGE_TASK_SECONDS if has_outage else _TASK_SECONDS),
            "CONFORMANCE_TIMER_SECONDS": str(TIMER_SECONDS if site.has_movable_clock else 1),
        }

    def _write_program(self, folder: Path) -> Release:
        modules = {
            "app": f"scenes/{self.scene.source}",
            "effects": "external_effects.py" if self.scene.is_external else "effects.py",
            "waits": f"waits/{self.operation.wait}.py",
        }
        entry = "from app import *\n"
        if self.row.interface == "another workflow":
            modules["courier"] = "courier.py"
            entry += "from courier import send_to_key, send_to_run\n"
            entry += "from courier import start_scene\n" if self.scene.is_python_workflow else ""
        return Release.write(folder / "release", modules, entry)

    def _actor(self, admin: Access) -> Access:
        """Returns the access of the row's interface."""
        if self.disturbance.server is not Server.SECURED:
            return admin
        rights = self.operation.rights.format(workflow=self.scene.target.workflow)
        if self.row.interface == "another workflow":
            rights = OPERATIONS["start"].rights
        lh(admin, "principals", "put", USER, "--overwrite", f"--acl={rights}")
        return replace(admin, principal=USER)

    def play(self) -> None:
        """Plays the row. Raises Stopped and Refused."""
        stage = self.stage
        self.disturbance.before(stage)
        stage.deploy()
        stage.start_worker()
        self._register_jobs()
        late_fields = {**LATE, "priority": "high"} if self._has_priority() else LATE
        is_sent_early = self._send_before_release(late_fields)
        early = self._disturb_early_run()
        if self.operation.method == "send_early_event" and not is_sent_early:
            self._send_early(late_fields, stage.release)
        late = self._start("late", late_fields)
        # A start by name has no class, and the TaskDef of another language has no schema (03/E-6307).
        is_unchecked = self.scene.is_external and self.scene.target.is_job and self.operation.method in _STARTS
        if self.interface.checks_mistakes and self.scene.has_class and not is_unchecked:
            self._make_mistakes()
        for case in (early, late):
            self._operate(case)
            self.driver.reach_end(case)
        self.disturbance.after(stage)
        self._check([early, late])

    def _register_jobs(self) -> None:
        """Creates the workflow of a task's jobs, which the web and tools know only after its first use."""
        if self.scene.target.is_job and self.row.interface in ("HTTP", "dashboard", "assistant", "webhook"):
            inputs = self.scene.target.inputs(self._sample(SPARE).python())
            task = self.stage.release.module("app").main
            if self.scene.is_external:  # a schedule would not get the options of its declaration
                self.stage.client.task(task, delay=timedelta(days=365))(**inputs).delete(force=True)
            else:
                self.stage.client.schedule(task, YEARLY, inputs=inputs).delete()

    def _has_priority(self) -> bool:
        return self.disturbance.edit.has_priority and self.scene.has_class

    def _sample(self, fields: Fields, release: Release | None = None) -> Sample:
        return Sample(fields, release or self.stage.release, self.scene.has_class)

    def _performer(self, method: str) -> Interface:
        return self.interface if self.operation.method == method else self.typed

    def _send_early(self, fields: Fields, release: Release) -> None:
        key = str(fields["number"])
        self.interface.send_early_event(Address(id_of_key(key), key), self._sample(amended(fields), release))

    def _send_before_release(self, fields: Fields) -> bool:
        """Sends the late run's event from a program that has been upgraded first. That may be refused."""
        if self.operation.method != "send_early_event":
            return False
        try:
            self._send_early(fields, self.stage.next_release)
        except Refused:
            if self.stage.next_release is self.stage.release:
                raise
            return False
        return True

    def _start(self, name: str, fields: Fields) -> Case:
        if self.operation.method == "schedule":
            address = self.interface.schedule(name, self._sample(fields))
        else:
            address = self._performer("start").start(str(fields["number"]), self._sample(fields))
        return Case(name, fields, address, has_given_key=self._performer("start").sends_keys)

    def _disturb_early_run(self) -> Case:
        stage, moment = self.stage, self.disturbance.moment
        if moment is Moment.TIMER and not self._has_timer():
            moment = Moment.WAIT
        must_fail = self.scene.target.is_job and self.operation.method == "supply"
        is_queued = self.scene.target.is_job and moment is Moment.WAIT and not must_fail
        if must_fail:
            (stage.folder / ledger.FAILING).touch()
        if moment is Moment.EFFECT:
            (stage.folder / ledger.HOLD).touch()
        if is_queued:
            stage.client.queue(self.scene.target.name).pause()
        early = self._start("early", EARLY)
        if moment is Moment.EFFECT:
            self.driver.reach_effect(early)
        elif moment is Moment.TIMER:
            self.driver.reach_timer(early)
        elif self.scene.reviewers:
            self.driver.reach_review(early)
        else:
            self.driver.reach_wait(early)
        self.disturbance.strike(stage)
        if is_queued:
            stage.client.queue(self.scene.target.name).resume()
        return early

    def _amend(self, case: Case, claim: Sample, interface: Interface) -> None:
        """Gives a claim to a run that waits for it."""
        method = self.operation.method.replace("send_early_event", "send_event")
        if method == "send_keyed_event":
            interface.send_keyed_event(str(case.fields["number"]), claim)
        elif method == "answer":
            interface.answer(self.driver.open_form(case, "office").id, claim)
        else:
            waiting = self.driver.waiting_run(case).id
            getattr(interface, method)(case.address if waiting == case.address.id else Address(waiting), claim)

    def _operate(self, case: Case) -> None:
        if self.operation.method == "send_early_event" and case.name == "late":
            case.amendment = amended(case.fields)
            return
        self.driver.reach_wait(case)
        if self.scene.is_agent:
            self._performer("answer").answer(self.driver.open_form(case, "office").id, None)
            return
        if self.operation.is_amendment:
            case.amendment = amended(case.fields)
            if self.scene.signers and self.operation.method in _BY_OPERATORS:
                # A signed run stays on its version, and so keeps its words.
                release = self.stage.first_release if case.name == "early" else self.stage.release
                self._override_signature(case, self._sample(case.amendment, release))
            else:
                self._amend_across_releases(case, case.amendment)
        if self.operation.needs_signal and not self.scene.target.is_job:
            self.driver.waiting_run(case).send_event("proceed", {"is_blocked": False})

    def _amend_across_releases(self, case: Case, amendment: Fields) -> None:
        """Uses the latest words. A run of the first release may refuse them, and then gets its own."""
        stage = self.stage
        is_older = case.name == "early" and stage.release.edit.broker != "broker"
        own_words = self._sample(amendment, stage.first_release)
        if is_older and stage.is_forced:
            self._amend(case, own_words, self.interface)
            return
        try:
            self._amend(case, self._sample(amendment), self.interface)
        except Refused as refusal:
            if not (is_older and stage.release.edit.broker in str(refusal)):
                raise
            self._amend(case, own_words, self.interface)

    def _override_signature(self, case: Case, claim: Sample) -> None:
        """An operator's value is refused in a signed run, unless it is forced (06/E-5710)."""
        try:
            self._amend(case, claim, self.interface)
        except Refused as refusal:
            if "signed" not in str(refusal):
                raise
        else:
            self.faults.append(f"the signed {case.name} run takes another claim without force")
            return
        if self.operation.method == "correct":
            self.driver.run(case).set_variable("claim", claim.python(), force=True)
        else:
            self.driver.run(case).rescue(result=claim.python(), force=True)

    def _make_mistakes(self) -> None:
        method, key = self.operation.method, "spare"
        if not self.operation.mistakes or (self.scene.is_agent and method == "answer"):
            return
        spare = None
        if method not in _STARTS:
            spare = Case("spare", SPARE, self.typed.start(key, self._sample(SPARE)))
            self.driver.reach_wait(spare)
        for mistake in self.operation.mistakes:
            claim = self._sample(SPARE).with_mistake(mistake)
            try:
                if spare is None:
                    spare = Case("spare", SPARE, getattr(self.interface, method)(key, claim))
                else:
                    self._amend(spare, claim, self.interface)
            except Refused:
                continue
            self.faults.append(f"a claim with {mistake.value} is accepted")
            break
        if spare is not None:
            self._discard(spare)

    def _discard(self, case: Case) -> None:
        run = self.driver.run(case)
        with contextlib.suppress(Conflict):  # it has ended
            run.cancel(force=True)
        run.delete()

    def _expected(self, oracle: Release, case: Case) -> Outcome:
        # The jobs that 0.4.0 has begun keep its text for files, because programs decode that themselves (03/E-6317).
        is_begun_by_release = self.row.interface == "released client" and self.operation.method in _STARTS
        keeps_text = is_begun_by_release and self.scene.is_external and self.scene.target.is_job
        outcome = direct_call(oracle, case.fields, case.amendment, keeps_text=keeps_text)
        if not self.scene.target.is_job:
            return outcome
        # A job has only the second effect, and none if its result was supplied.
        return replace(outcome, effects=[] if case.amendment else outcome.effects[1:])

    def _check(self, cases: list[Case]) -> None:
        stage, scene = self.stage, self.scene
        oracle = Release.write(stage.folder / "oracle", ORACLE_MODULES, "").edited(NEW_FIELD)
        for case in cases:
            expected = self._expected(oracle, case)
            self.faults += checks.check_effects(stage, case, expected.effects)
            try:
                result = ledger.facts_of(self._performer("read").read(case.address, stage.release))
            except Refused as refusal:
                self.faults.append(f"reading the {case.name} run is refused: {refusal}")
            else:
                self.faults += checks.differences(f"the result of the {case.name} run", result, expected.result)
        self.faults += checks.check_rows(stage, scene, cases)
        self.faults += checks.check_searches(stage, scene, cases, self._performer("search"))
        if scene.signers:
            self.faults += checks.check_signatures(stage, cases)
