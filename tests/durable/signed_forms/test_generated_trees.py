"""Takes signed trees through random operations, and compares the export of their period with a model after each one.

`LH_SIGNATURE_SEEDS=500` runs the full number.
"""

import os
import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any

import pytest

from littlehorse._cli.main import main
from littlehorse.client import Client, Conflict, Run, RunFailed
from littlehorse.durable import deploy
from littlehorse.model import GetLatestWfSpecRequest, RunWfRequest, VariableValue
from littlehorse.testing import Server
from tests.durable.background_workers import served
from tests.durable.signed_forms import deals
from tests.durable.signed_forms.forms import asked_again, exported
from tests.server.security.callers import Callers
from tests.support.driver import DEADLINE_SECONDS, eventually

SEEDS = int(os.environ.get("LH_SIGNATURE_SEEDS", "4"))
ACTIONS = ("sign", "child", "grandchild", "renew", "book")


@pytest.fixture(scope="module")
def client(lh_server_of_session: Server) -> Iterator[Client]:
    with served(lh_server_of_session, deals.second_deal, prepare=lambda: deploy(deals.first_deal)) as client:
        yield client


@dataclass
class Change:
    """An accepted change. A new version of the child takes effect only once a child starts on it."""

    kind: str
    has_effect: bool = True


@dataclass
class Expected:
    """A signature as the model has it: what its signer saw, and the changes that were accepted since."""

    run: str
    values: dict[str, object]
    later_changes: list[Change] = field(default_factory=list)


class Scenario:
    """One tree of runs, with the model of its signatures."""

    def __init__(self, seed: int, client: Client, server: Server) -> None:
        self.random, self.client, self.server = random.Random(seed), client, server
        self.customer, self.euros = f"customer-{seed}", 900
        self.script = [self.random.choice(ACTIONS) for _ in range(self.random.randint(2, 5))]
        self.signatures: dict[str, Expected] = {}
        self.is_protected = self.is_signed = self.has_latest_version = False
        self.child_deployment = Change("deployment")
        server.skip(timedelta(seconds=1))
        self.began = server.now().isoformat()
        self.run = self._start_first_version(f"deal-{seed}")

    def _start_first_version(self, id: str) -> Run[Any]:
        variables = {
            "customer": VariableValue(str=self.customer),
            "euros": VariableValue(int=self.euros),
            "note": VariableValue(str="first"),
            "script": VariableValue(json_arr=str(self.script).replace("'", '"')),
        }
        with Callers(self.server.address) as callers:
            request = RunWfRequest(wf_spec_name="deal", major_version=0, revision=0, id=id, variables=variables)
            callers.call("anonymous", "RunWf", request)
        return self.client.run_by_id(id)

    def check(self) -> None:
        """Compares the export of the period with the model. Reruns repeat signatures, and are left out."""
        found = [it for it in exported("--earliest", self.began) if it["rerun_of"] is None]
        assert [it["signer"] for it in found] == list(self.signatures)
        for signature in found:
            later = (it["kind"] for it in signature["changes"] if it["is_after_signature"])
            expected = self.signatures[signature["signer"]]
            assert (signature["run"], signature["values"]) == (expected.run, expected.values)
            kinds = [change.kind for change in expected.later_changes if change.has_effect]
            assert list(later) == kinds
            assert signature["is_changed_after_signature"] or set(kinds) <= {"uncovered_correction"}

    def accepted(self, kind: str, has_effect: bool = True) -> Change:
        change = Change(kind, has_effect)
        for expected in self.signatures.values():
            expected.later_changes.append(change)
        return change

    def change(self, kind: str, needs_override: bool, attempt: Callable[[bool], object]) -> bool:
        """Tries a change, which must be refused if it needs an override. Returns whether it was made in the end."""
        if needs_override:
            with pytest.raises(Conflict, match="A signed form covers"):
                attempt(False)
            if self.random.random() < 0.3:
                return False
        attempt(needs_override)
        self.accepted(kind)
        return True

    def correct_amount(self) -> None:
        euros = self.euros + 1
        if self.change("correction", self.is_protected, lambda it: self.run.set_variable("euros", euros, force=it)):
            self.euros = euros

    def correct_note(self) -> None:
        """No form shows the note, but the server knows that only in some trees."""
        try:
            self.run.set_variable("note", f"note {self.random.random()}")
        except Conflict:
            assert self.is_protected
        else:
            self.accepted("uncovered_correction")

    def migrate(self) -> None:
        def attempt(overrides: bool) -> None:
            assert self.run.migrate(override_signatures=overrides)

        if not self.has_latest_version:
            self.has_latest_version = self.change("migration", self.is_signed, attempt)

    def latest_version(self, workflow: str) -> str:
        with Callers(self.server.address) as callers:
            id = callers.call("anonymous", "GetLatestWfSpec", GetLatestWfSpecRequest(name=workflow)).id
        return f"{id.major_version}.{id.revision}"

    def release(self) -> None:
        """Deploys without a migration. A deal brings the first version of its child along."""
        deal, review = self.latest_version("deal"), self.latest_version("review")
        deploy(self.random.choice([deals.first_deal, deals.second_deal, deals.review, deals.second_review]))
        if self.latest_version("deal") != deal:
            self.has_latest_version = False
        if self.latest_version("review") != review:
            self.child_deployment = self.accepted("deployment", has_effect=False)

    def await_renewal(self) -> None:
        self.server.skip(timedelta(seconds=1))
        self.await_pause()
        if not self.has_latest_version:
            self.accepted("deployment")
        self.has_latest_version = True

    def outlast_children(self) -> None:
        self.server.skip(3 * deals.CHILD_RETENTION)

    def delete_child(self) -> None:
        children = [it for it in self.signatures.values() if it.run != self.run.id]
        if children:
            self.client.run_by_id(self.random.choice(children).run).delete()

    def delete_child_with_override(self) -> None:
        children = [it.run for it in self.signatures.values() if it.run != self.run.id]
        if children:
            child = self.random.choice(children)
            assert main(["runs", "delete", child, "--override-signatures"]) == 0
            self.signatures = {signer: it for signer, it in self.signatures.items() if it.run != child}

    def disturb(self) -> None:
        operations = [self.correct_amount, self.correct_note, self.migrate, self.outlast_children, self.delete_child]
        operations += [self.delete_child_with_override, self.release, self.release, self.release]
        for operation in self.random.choices(operations, k=self.random.randint(0, 3)):
            operation()
            self.check()

    def await_pause(self) -> None:
        eventually(lambda: self.run.waits_for("go"), "the run waits for its event")

    def sign(self) -> None:
        [form] = eventually(
            lambda: [it for it in self.client.user_tasks(group=self.customer) if it.is_open], "it opens"
        )
        self.is_protected = True
        values: dict[str, object] = {"customer": self.customer, "euros": self.euros}
        if self.random.random() < 0.3:
            self.correct_amount()
            if form.id.startswith(f"{self.run.id}/") and values["euros"] != self.euros:
                form, values["euros"] = asked_again(self.run, form), self.euros
        signer = f"signer-{self.random.getrandbits(32)}"
        self.server.skip(timedelta(seconds=1))  # a change in the same millisecond would count as a later one
        form.complete(signer, deals.Verdict(True))
        self.signatures[signer] = Expected(form.id.partition("/")[0], values)
        self.is_signed = True

    def supply_result(self) -> None:
        with pytest.raises(RunFailed):
            self.run.result(timeout=DEADLINE_SECONDS)
        while not self.change("supplied_result", self.is_protected, self._rescue):
            self.check()

    def _rescue(self, overrides: bool) -> None:
        self.run.rescue(result=1, override_signatures=overrides)

    def play(self) -> None:
        """Follows the script, and leaves the run before its payment."""
        for action in self.script:
            self.await_pause()
            self.disturb()
            self.run.send_event("go", wait=0 if action == "renew" else DEADLINE_SECONDS)
            if action == "renew":
                self.await_renewal()
            elif action == "book":
                self.supply_result()
            else:
                self.child_deployment.has_effect |= action != "sign"
                self.sign()
            self.check()
        self.await_pause()
        self.disturb()

    def complete_and_rerun(self) -> None:
        self.run.send_event("go")
        assert self.run.result(timeout=DEADLINE_SECONDS) in (self.euros, self.euros + deals.SURCHARGE)

        def attempt(overrides: bool) -> None:
            rerun = self.run.rerun("transfer", variables={"euros": 5}, override_signatures=overrides)
            rerun.result(timeout=DEADLINE_SECONDS)

        if self.change("rerun", self.is_protected, attempt):
            self.accepted("repetition")

    def end(self) -> None:
        """Ends the tree in one way, and then lets its retention pass or erases its customer."""
        if self.random.random() < 0.6:
            self.complete_and_rerun()
            self.check()
        if self.run.status() != "COMPLETED" or self.random.random() < 0.5:
            self.run.delete()
            self.check()
        self.server.skip(deals.RETENTION - 10 * deals.CHILD_RETENTION)
        self.check()
        if self.random.random() < 0.5:
            assert main(["erase", "--where", f"customer={self.customer}", "--override-signatures"]) == 0
        else:
            self.server.skip(20 * deals.CHILD_RETENTION)
        assert exported("--earliest", self.began) == []


@pytest.mark.parametrize("seed", range(SEEDS))
def test_each_signature_is_exported_and_each_later_change_is_refused_or_listed(
    client: Client, lh_server_of_session: Server, seed: int
) -> None:
    """06/E-6510, E-6511, E-6512, E-6520, E-6521, E-6522, E-6514."""
    scenario = Scenario(seed, client, lh_server_of_session)
    scenario.play()
    scenario.end()
