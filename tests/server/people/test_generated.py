"""Mixes assignments, claims, absences, deadlines and restarts. `LH_PEOPLE_SEEDS=100:200` plays other stories.

The oracle knows no rule of the jobs. It reads the e-mails, and asks the machine who may answer.
"""

from __future__ import annotations

import contextlib
import os
import random

import grpc
import pytest

from littlehorse._connection.admin.people_pb2 import Absence, PersonName
from littlehorse.client import Conflict, NotAllowed
from littlehorse.model import ASSIGNED, UNASSIGNED, SearchUserTaskRunRequest
from tests.server.people.bank import Bank
from tests.server.people.loans import both, loan, pair, question
from tests.server.security.callers import ADMIN

GROUPS = ("credit", "legal", "spare")
ROUNDS = 12
_FIRST, _, _END = os.environ.get("LH_PEOPLE_SEEDS", "0:2").partition(":")


class Story:
    """Five people at a bank."""

    def __init__(self, bank: Bank, seed: int) -> None:
        self.bank, self.random = bank, random.Random(seed)
        self.people = [bank.sign_in(name, *self.random.sample(GROUPS, self.random.randrange(3))) for name in "abcde"]

    def open_forms(self) -> list[str]:
        """Returns the open forms, the oldest first, once the workers are idle."""
        self.bank.site.skip(seconds=1)
        requests = (SearchUserTaskRunRequest(status=status, limit=1000) for status in (ASSIGNED, UNASSIGNED))
        ids = (id for request in requests for id in self.bank.call(ADMIN, "SearchUserTaskRun", request).results)
        return [f"{id.wf_run_id.id}/{id.user_task_guid}" for id in ids]

    def act(self) -> None:
        """Does one thing, which the server may refuse."""
        bank, choose, forms = self.bank, self.random.choice, self.open_forms()
        person, other = self.random.sample(self.people, 2)
        holder = choose([person, "typo", *(f"group:{group}" for group in GROUPS)])
        actions = [
            lambda: bank.start(loan, holder, "Acme", choose([2, 8, 100])),
            lambda: bank.start(question, person, "Acme"),
            lambda: bank.start(pair, person, other),
            lambda: bank.client.start(both, choose(GROUPS), choose(GROUPS)),
            lambda: bank.leave(person, choose([other, other, ""]), choose([1, 5, 50]), choose([0, 0, 2])),
            lambda: bank.leave(person, other, 30),
            lambda: bank.put(person, absence=Absence()),
            lambda: bank.site.skip(hours=choose([1, 3])),
        ]
        if forms:
            actions += [
                lambda: bank.change(person, choose(bank.inbox(person) or forms), choose(["CLAIM", "COMPLETE"])),
                lambda: bank.change(person, choose(bank.inbox(person) or forms), "COMPLETE"),
                lambda: bank.change(person, choose(bank.inbox(person) or forms), "HAND_OVER", colleague=other),
                lambda: bank.change(person, choose(forms), "RELEASE"),
                lambda: bank.client.user_task(choose(forms)).assign(person, choose([None, *GROUPS])),
            ]
        with contextlib.suppress(Conflict, NotAllowed):
            try:
                choose(actions)()
            except grpc.RpcError as error:
                if error.code() not in (grpc.StatusCode.PERMISSION_DENIED, grpc.StatusCode.FAILED_PRECONDITION):
                    raise

    def may_answer(self, person: str, form: str) -> bool:
        """Sends an answer without its required field, which the machine refuses only after all other checks."""
        absence = self.bank.call(person, "GetPerson", PersonName()).absence
        try:
            self.bank.change(person, form, results={})
        except grpc.RpcError as error:
            is_absent = absence.from_ms <= self.bank.now_ms < absence.until_ms
            return error.code() is grpc.StatusCode.INVALID_ARGUMENT and not is_absent
        raise AssertionError("an empty answer was accepted")

    def check(self) -> None:
        """Lets the jobs work, and compares their messages with the open forms."""
        bank, mails = self.bank, []
        for _ in range(2):
            bank.site.skip(minutes=2)
            forms, before = self.open_forms(), len(bank.post.mails)
            bank.site.deliver()
            mails = [mail for mail in bank.post.mails[before:] if bank.operators not in mail.to]
            assert {form for mail in mails for form in mail.forms} <= set(forms), "no message names a closed form"
        reports = "\n".join(mail.text for mail in bank.post.to(bank.operators))
        for form in forms:
            informed = [it for it in self.people if any(form in mail.forms for mail in bank.post.to(it))]
            holder = bank.get(ADMIN, form).task
            is_reported = form in reports or self._is_reported_for_all(holder.user_id, holder.user_group, reports)
            assert is_reported or any(self.may_answer(it, form) for it in informed), (form, holder, reports)

    @staticmethod
    def _is_reported_for_all(user: str, group: str, reports: str) -> bool:
        """A missing address or right is reported once for all forms of its holder."""
        return f"put {user or f'group:{group}'} --address" in reports or (bool(user) and f"{user} lacks the" in reports)


@pytest.mark.timeout(300)
@pytest.mark.parametrize("seed", range(int(_FIRST), int(_END)))
def test_each_open_form_has_an_informed_person_or_is_reported(bank: Bank, seed: int) -> None:
    """06/E-9110, E-9112, E-9114, E-9130."""
    story = Story(bank, seed)
    for number in range(ROUNDS):
        for _ in range(4):
            story.act()
        if number % 5 == 2:
            bank.restart()
        story.check()
    assert sum(len(bank.post.to(person)) for person in story.people) >= ROUNDS // 2
